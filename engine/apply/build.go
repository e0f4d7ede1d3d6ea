package apply

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/images"
)

// Build builds an image, and returns it by its digest, so that new code changes the job. A dry run only looks for one that is up to date.
func (s *Set) Build(ctx context.Context, p *remote.Project, repository string, o remote.Options) (convert.Built, error) {
	o.Request.Name = repository + images.AppTag
	if spread := s.o.Spread; spread != nil {
		o.Log = spread.Log
		o.Say = func(format string, args ...any) {
			fmt.Fprintln(spread.Log, " ", alert.Line(fmt.Sprintf(format, args...), alert.MaxText))
		}
		return spread.build(repository, func() (convert.Built, error) { return s.build(ctx, p, repository, o) })
	}
	o.Log = cmp.Or(s.o.Log, io.Discard)
	o.Say = func(format string, args ...any) { s.o.note("  "+format, args...) }
	return s.build(ctx, p, repository, o)
}

func (s *Set) build(ctx context.Context, p *remote.Project, repository string, o remote.Options) (convert.Built, error) {
	build := p.Build
	if s.options.DryRun {
		build = p.Find
	}
	b, err := build(ctx, s.o.Client, o)
	if err != nil || b == nil {
		return convert.Built{Image: o.Request.Name}, err
	}
	built := convert.Built{Image: repository + "@" + b.Digest, Arch: b.Arch}
	image, err := s.o.Client.Images().Inspect(ctx, built.Image, !s.options.DryRun)
	if image != nil {
		built.Ports = convert.TCPPorts(image.Ports)
	}
	if err != nil && !s.options.DryRun {
		return built, fmt.Errorf("the ports and volumes of %s cannot be read: %w", b.Name, err)
	}
	if p.App == nil || p.Detected != nil || s.options.DryRun { // only a deploy asks how an image starts, unless a recipe has made it
		return built, nil
	}
	built.Config, err = remote.Config(ctx, s.o.Client, built.Image)
	if err != nil {
		return built, fmt.Errorf("the configuration of %s cannot be read: %w", b.Name, err)
	}
	return built, nil
}

// buildService builds the image of a Compose service, unless the user has loaded one.
func (s *Set) buildService(ctx context.Context, b convert.Build) (none convert.Built, err error) {
	if own, _ := s.o.Client.Images().Inspect(ctx, b.Image, false); own != nil { // the build reports a missing node or permission
		s.o.warn("%s is not built, because the cluster has an image of that name. To have it built: steppe image delete %[1]s", b.Image)
		return none, nil
	}
	p := &remote.Project{Dir: b.Context, Dockerfile: []byte(b.Inline)}
	if b.Inline == "" {
		if p, err = remote.Open(b.Context, b.Dockerfile); err != nil {
			return none, model.Errorf(model.CodeInvalid, "%w; or load an image named %s", err, b.Image)
		}
	}
	o := s.options.Build
	maps.Copy(b.Args, o.Input.Args)
	maps.Copy(b.Secrets, o.Input.Secrets)
	o.Input.Args, o.Input.Secrets, o.Input.Target = b.Args, b.Secrets, b.Target
	o.SecretFiles = slices.Concat(o.SecretFiles, b.SecretFiles)
	o.Input.NoCache = o.Input.NoCache || b.NoCache
	o.Request.Arch = cmp.Or(b.Arch, o.Request.Arch)
	if len(b.Bases) > 0 { // their digests become part of the text, so a new base makes a new build
		if p.Dockerfile, err = dockerfile.Rebase(p.Dockerfile, b.Target, b.Args, b.Bases); err != nil {
			return none, model.Errorf(model.CodeInvalid, "%w", err)
		}
	}
	repository, _, _ := strings.Cut(b.Image, ":")
	return s.Build(ctx, p, repository, o)
}

// SetOrigin replaces the places that errors name for the jobs, if those come from a file that the user has never seen.
func (b *Bundle) SetOrigin(name string) {
	for _, l := range b.jobs {
		l.from = name
	}
}

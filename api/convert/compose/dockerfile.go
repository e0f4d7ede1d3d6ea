package compose

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

var commentLine = lazy.Regexp(`(?m)^\s*#.*\n`)

// buildImages has the services' images built. Services with the same build section share one.
func (p *project) buildImages(services []*service) error {
	done := map[string]convert.Built{}
	secretFiles := slices.Clone(p.options.EnvFiles)
	for _, secret := range p.Secrets {
		secretFiles = append(secretFiles, secret.File)
	}
	for _, s := range p.AllServices() {
		secretFiles = append(secretFiles, seq.Map(s.EnvFiles, func(f types.EnvFile) string { return f.Path })...)
	}
	for _, s := range services {
		if p.options.Build == nil || s.Build == nil || !filepath.IsAbs(s.Build.Context) { // or it is a repository
			continue
		}
		b := s.buildRequest()
		key := fmt.Sprintf("%#v", b)
		if done[key].Image == "" {
			b.Image, b.SecretFiles = s.image(), secretFiles
			built, err := p.options.Build(b)
			if err != nil {
				return fmt.Errorf("%s: %w", s.at("build"), err)
			}
			done[key] = built
		}
		s.builtImage = done[key].Image
		if arch := done[key].Arch; arch != "" {
			s.Platform = "linux/" + arch
		}
	}
	return nil
}

func (s *service) buildRequest() convert.Build {
	c := s.Build
	b := convert.Build{
		Context: s.p.shown(c.Context), Inline: c.DockerfileInline, Target: c.Target, NoCache: c.NoCache,
		Args: c.Args.ToMapping(), Secrets: map[string][]byte{}, Arch: archNames.Replace(strings.Split(s.Platform+"/", "/")[1]),
	}
	if c.Dockerfile != "Dockerfile" {
		b.Dockerfile = s.p.shown(dockerfileOf(c))
	}
	for _, ref := range c.Secrets {
		id, secret := cmp.Or(ref.Target, ref.Source), s.p.Secrets[ref.Source]
		if value, set := s.p.env[secret.Environment]; set {
			b.Secrets[id] = []byte(value)
		} else if data, err := readFile(secret.File, maxCarried); err == nil {
			b.Secrets[id] = data
		} else {
			s.note("build.secrets", differs, "the build does without %s: its variable is not set, or its file cannot be read", ref.Source)
		}
	}
	return b
}

func dockerfileOf(b *types.BuildConfig) string {
	if filepath.IsAbs(b.Dockerfile) {
		return b.Dockerfile
	}
	return filepath.Join(b.Context, cmp.Or(b.Dockerfile, "Dockerfile"))
}

// stage holds the facts that a Dockerfile gives about an image, which may not have been built yet.
type stage struct {
	copies [][2]string // a local path, and its place in the image
	health *types.HealthCheckConfig
}

// readDockerfile describes a build's target, without its base images. A faulty file yields an empty stage, and the build reports it.
func readDockerfile(b *types.BuildConfig) *stage {
	s := &stage{}
	if b == nil {
		return s
	}
	data, _ := readFile(dockerfileOf(b), maxCarried)
	plan, err := dockerfile.New([]byte(cmp.Or(b.DockerfileInline, string(data))), dockerfile.Options{
		Target: b.Target, Args: b.Args.ToMapping(), Outline: true, Image: func(string) (*v1.ConfigFile, error) { return &v1.ConfigFile{}, nil },
	})
	if err != nil {
		return s
	}
	for i := len(plan.Stages) - 1; i != dockerfile.NoStage; i = plan.Stages[i].Base {
		for _, step := range plan.Stages[i].Steps {
			if c := step.Copy; c != nil && c.From == dockerfile.NoStage {
				for _, source := range c.Sources {
					s.copies = append(s.copies, [2]string{filepath.Join(b.Context, source), c.Dest})
				}
			}
		}
	}
	if h := plan.Config.Config.Healthcheck; h != nil && len(h.Test) > 1 {
		s.health = &types.HealthCheckConfig{
			Test: h.Test, Interval: new(types.Duration(h.Interval)), Timeout: new(types.Duration(h.Timeout)),
			StartPeriod: new(types.Duration(h.StartPeriod)), Retries: new(uint64(max(0, h.Retries))),
		}
	}
	return s
}

// inheritHealth fills in the service's unset health check settings from its Dockerfile.
func (s *service) inheritHealth() {
	own, h := cmp.Or(s.HealthCheck, &types.HealthCheckConfig{}), s.stage.health
	if h != nil && !own.Disable && len(own.Test) == 0 {
		h.Interval, h.Timeout = cmp.Or(own.Interval, h.Interval), cmp.Or(own.Timeout, h.Timeout)
		h.StartPeriod, h.Retries = cmp.Or(own.StartPeriod, h.StartPeriod), cmp.Or(own.Retries, h.Retries)
		s.HealthCheck = h
		s.note("build", mapped, "the Dockerfile's HEALTHCHECK is the health check")
	}
}

// imageHas reports whether the build puts a mount's source at its target.
func (s *service) imageHas(v types.ServiceVolumeConfig) bool {
	return slices.ContainsFunc(s.stage.copies, func(c [2]string) bool {
		return within(v.Source, c[0]) && path.Join(c[1], strings.TrimPrefix(v.Source, c[0])) == path.Clean(v.Target) &&
			(v.Source == c[0] || !s.ignores(v.Source))
	})
}

// ignores reports whether .dockerignore may keep a directory out of the image.
func (s *service) ignores(dir string) bool {
	data, _ := readFile(filepath.Join(s.Build.Context, ".dockerignore"), maxCarried)
	for pattern := range strings.FieldsSeq(commentLine().ReplaceAllString(string(data), "")) {
		pattern = path.Base(strings.TrimSuffix(strings.TrimSuffix(pattern, "/**"), "/*"))
		for name := range strings.SplitSeq(strings.TrimPrefix(dir, s.Build.Context), "/") {
			if ok, _ := path.Match(pattern, name); ok {
				return true
			}
		}
	}
	return false
}

// Package remote builds a local directory on the cluster. It knows no terminal, so that commands and apply can share it.
//
//	p, err := remote.Open(dir, "")
//	b, err := p.Build(ctx, client, remote.Options{Request: builds.Request{Name: "web"}, Say: say, Log: os.Stderr})
package remote

import (
	"bytes"
	"cmp"
	"context"
	"crypto/pbkdf2"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
)

const (
	// cancelTimeout fits into the time that an interrupted command has left.
	cancelTimeout = 600 * time.Millisecond
	// reasonTimeout is how long a build may take to record why its upload has failed.
	reasonTimeout = 3 * time.Second
	maxWithheld   = 100
	keyRounds     = 200_000
)

// Options are the settings of a build. The project fills in the Key of the request, and the Dockerfile and File of the input.
type Options struct {
	Request builds.Request
	Input   builds.Input
	// SecretFiles and SettingFiles are kept out of the upload, as in source.Options.
	SecretFiles, SettingFiles []string
	// Say gets lines about the progress, and Log what the build prints. Both are required.
	Say func(format string, args ...any)
	Log io.Writer
}

// Build returns once the cluster holds the image. If ctx ends first, it cancels the build. After a failure it also returns the
// build, if there is one.
func (p *Project) Build(ctx context.Context, c *api.Client, o Options) (*builds.Build, error) {
	input, files, err := p.prepare(ctx, &o)
	if err != nil {
		return nil, err
	}
	if len(files.Withheld) > 0 {
		o.Say("Not published: %s. To publish a file, add the line !NAME to .dockerignore", strings.Join(seq.Abridge(files.Withheld, maxWithheld), ", "))
	}
	b, err := c.Builds().Start(ctx, &o.Request)
	if err != nil {
		return nil, err
	}
	if b.Status == builds.Complete {
		o.Say("%s is up to date", b.Name)
		return b, nil
	}
	var causes causeFinder
	f := &follower{client: c, build: b, say: o.Say, log: io.MultiWriter(o.Log, &causes), input: &o.Input}
	if err := f.drive(ctx, input, files); err != nil {
		soon, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
		defer cancel()
		if failure := c.Builds().Cancel(soon, b.ID); failure != nil && model.CodeOf(failure) != model.CodeConflict {
			o.Say("The build may still run. To end it: steppe build cancel %s", b.ID)
		} else if failure == nil {
			o.Say("Cancelled build %s", b.ID)
		}
		return f.build, err
	}
	if f.unread != nil {
		o.Say("Warning: %v", f.unread)
	}
	if p.File == "" && p.Detected != nil && causes.mayBeVersion(f.build) {
		for _, version := range p.Detected.Versions {
			if strings.HasSuffix(version, detect.ByDefault) {
				o.Say("The build used %s. If the error is about that version, name another in a file .tool-versions.", version)
			}
		}
	}
	return f.build, f.outcome()
}

// Find returns the name's last complete build if that had the same files and options, or else nil. It starts nothing.
func (p *Project) Find(ctx context.Context, c *api.Client, o Options) (*builds.Build, error) {
	if _, _, err := p.prepare(ctx, &o); err != nil {
		return nil, err
	}
	all, _, err := c.Builds().List(ctx, nil)
	last := seq.Find(slices.Values(all), func(b *builds.Build) bool { return b.Name == o.Request.Name && b.Status == builds.Complete })
	if last == nil || last.Key == "" || last.Key != o.Request.Key {
		return nil, err
	}
	return last, nil
}

// prepare finds the mistakes that need no cluster, and returns the input as JSON.
func (p *Project) prepare(ctx context.Context, o *Options) ([]byte, *source.Context, error) {
	in := &o.Input
	in.Dockerfile = p.Dockerfile
	in.File = cmp.Or(p.File, "Dockerfile")
	scan := source.Options{Dockerfile: p.File, CacheDir: source.CacheDir(), Secrets: o.SecretFiles, Settings: o.SettingFiles, Site: p.Site}
	if p.Detected != nil && detect.IsMarked(p.Dockerfile) {
		in.File = cmp.Or(p.File, "the Dockerfile of steppe build -print")
		scan.Ignore = p.Detected.Ignore
	}
	if d := p.Buildpacks; d != nil {
		in.Buildpacks = &d.Buildpacks
		p.selectFiles(&scan)
	} else if p.unused != nil {
		scan.Selection = source.Select(p.unused.Include, p.unused.Exclude)
	}
	if err := check(in); err != nil {
		return nil, nil, err
	}
	input, err := json.Marshal(in)
	if err != nil || len(input) > builds.MaxInputBytes {
		return nil, nil, errors.Join(err, model.Errorf(model.CodeInvalid, "the secrets and arguments of a build must stay below %d MB",
			builds.MaxInputBytes>>21))
	}
	files, err := source.Scan(ctx, p.Dir, scan)
	if err != nil {
		return nil, nil, err
	}
	if !in.NoCache {
		o.Request.Key = fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", files.Digest, in.Dockerfile, in.Target, in.Args)))
	}
	if !in.NoCache && in.Buildpacks != nil {
		asked, _ := json.Marshal(in.Buildpacks) // it is a part of the input
		o.Request.Key = fmt.Sprintf("%x", sha256.Sum256(append(asked, o.Request.Key...)))
	}
	if !in.NoCache && len(in.Variables) > 0 { // whoever may list builds sees the key, so guessing a secret must be slow
		key, err := pbkdf2.Key(sha256.New, fmt.Sprintf("%#v", in.Variables), []byte(o.Request.Key), keyRounds, sha256.Size)
		if err != nil {
			return nil, nil, err
		}
		o.Request.Key = fmt.Sprintf("%x", key)
	}
	return input, files, nil
}

func check(in *builds.Input) error {
	switch {
	case in.Buildpacks == nil:
		return dockerfile.Check(in.Dockerfile, dockerfile.Options{Name: in.File, Target: in.Target, Args: in.Args})
	case in.Target != "" || len(in.Secrets) > 0:
		return model.Errorf(model.CodeInvalid, "-target and -secret are for a Dockerfile: give buildpacks a secret with steppe env set -build")
	}
	return nil
}

// drive takes a build from its start to its end.
func (f *follower) drive(ctx context.Context, input []byte, files *source.Context) error {
	if err := f.await(ctx, placed); err != nil || f.build.Ended() {
		return err
	}
	f.say("Build %s runs on %s, with %d MB of memory", f.build.ID, f.build.NodeName, f.build.MemoryMB)
	err := f.upload(ctx, input, files)
	if err == nil {
		return f.follow(ctx)
	}
	// A node that refuses an upload may break the connection, and the build then has the reason.
	soon, cancel := context.WithTimeout(ctx, reasonTimeout)
	defer cancel()
	if errors.As(err, new(*model.Error)) && f.await(soon, (*builds.Build).Ended) == nil {
		return nil
	}
	return err
}

func (f *follower) upload(ctx context.Context, input []byte, files *source.Context) error {
	receipt, err := f.client.Builds().Upload(ctx, f.build.AllocID, io.MultiReader(bytes.NewReader(input), bytes.NewReader(files.Manifest)))
	if err != nil {
		return err
	}
	count, size := files.Size(receipt.Wanted)
	leftOut := ""
	if len(files.LeftOut) > 0 {
		leftOut = "; left out: " + strings.Join(files.LeftOut, ", ")
	}
	f.say("Uploading %d of %s, %s%s", count, english.Plural(files.Files, "file", ""), humanize.IBytes(uint64(size)), leftOut)
	r, w := io.Pipe()
	sent := make(chan error)
	go func() {
		err := files.Send(w, receipt.Wanted)
		w.CloseWithError(err)
		sent <- err
	}()
	_, err = f.client.Builds().Upload(ctx, f.build.AllocID, r)
	r.Close()
	if unread := <-sent; unread != nil && !errors.Is(unread, io.ErrClosedPipe) {
		return unread
	}
	return err
}

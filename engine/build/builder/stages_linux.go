package builder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/engine/build/files"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// keyVersion changes whenever the same step would give another layer.
	keyVersion = "1"
	// maxLayers leaves room for the builder's own layers within overlayfs's limit of 500.
	maxLayers = 490
)

// stage is a root file system.
type stage struct {
	// id stands for its content in the keys of later steps. A step that runs again gets a new one.
	id string
	// dirs are the directories of all its layers, the topmost first.
	dirs []string
	// base has the layers of the image below it, and layers are those of the steps, both the lowest first.
	base   []blob
	layers []*cache.Entry
	// view is where it is mounted for reading, once that has been needed.
	view string
}

// execute plans the Dockerfile, and builds its stages in order.
func (b *build) execute(ctx context.Context) (*dockerfile.Plan, error) {
	file := cmp.Or(b.input.File, "Dockerfile")
	plan, err := dockerfile.New(b.input.Dockerfile, dockerfile.Options{
		Name: file, Target: b.input.Target, Args: b.input.Args, Variables: b.variables(),
		Image: func(name string) (*v1.ConfigFile, error) {
			config, err := b.fetchBase(ctx, name, b.input.NoCache)
			return config, b.explain(ctx, err)
		},
	})
	if err != nil {
		return nil, err
	}
	var all []dockerfile.Step
	for _, s := range plan.Stages {
		all = append(all, s.Steps...)
	}
	for _, warning := range append(plan.Warnings, b.unusedSecrets(all)...) {
		fmt.Println("Warning:", warning)
	}
	done := 0
	for _, planned := range plan.Stages {
		s := b.bases[planned.Image]
		if planned.Base != dockerfile.NoStage {
			s = b.stages[planned.Base]
			s.view = ""
		}
		for _, step := range planned.Steps {
			done++
			if err := b.step(ctx, &s, step, fmt.Sprintf("[%d/%d] %.200s", done, len(all), step.Text)); err != nil {
				return nil, &dockerfile.Error{Name: file, Line: step.Line, Err: fmt.Errorf("%.200s: %w", step.Text, b.explain(ctx, err))}
			}
		}
		b.stages = append(b.stages, s)
	}
	return plan, nil
}

func (b *build) unusedSecrets(steps []dockerfile.Step) (warnings []string) {
	for _, id := range seq.SortedKeys(b.input.Secrets) {
		mounts := func(m dockerfile.Mount) bool { return m.Type == dockerfile.MountSecret && m.ID == id }
		if !slices.ContainsFunc(steps, func(s dockerfile.Step) bool { return s.Run != nil && slices.ContainsFunc(s.Run.Mounts, mounts) }) {
			warnings = append(warnings, fmt.Sprintf("the secret %s is not used: a step needs RUN --mount=type=secret,id=%[1]s", id))
		}
	}
	return warnings
}

// fetchBase gets an image from the agent, which applies the namespace's rules. With fresh, it asks the registry for a newer one.
func (b *build) fetchBase(ctx context.Context, name string, fresh bool) (*v1.ConfigFile, error) {
	fmt.Println("FROM", name)
	e, err := b.cache.Take(ctx, cache.Key(b.Tenant, "base", name))
	if err != nil {
		return nil, err
	}
	defer e.Close()
	dir := filepath.Join(e.Dir, "blobs")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := b.agent.Encode(Call{Base: &BaseCall{Name: name, Dir: dir, Fresh: fresh}}); err != nil {
		return nil, err
	}
	select {
	case answer := <-b.answers:
		if answer.Error != "" {
			return nil, errors.New(answer.Error)
		}
		return b.readBase(name, dir)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// readBase records the image in a directory as a stage, and removes the blobs of the images that had its name before.
func (b *build) readBase(name, dir string) (*v1.ConfigFile, error) {
	var img image.Image
	var manifest v1.Manifest
	var config v1.ConfigFile
	if err := readJSON(filepath.Join(dir, container.BaseFile), &img); err != nil {
		return nil, err
	}
	if err := readJSON(filepath.Join(dir, cmp.Or(img.Manifest, img.Digest)[len("sha256:"):]), &manifest); err != nil {
		return nil, err
	}
	if err := readJSON(filepath.Join(dir, manifest.Config.Digest.Hex), &config); err != nil {
		return nil, err
	}
	s := stage{id: img.Digest, dirs: img.Layers}
	needed := []string{img.Digest, img.Manifest, manifest.Config.Digest.String()}
	for i, l := range manifest.Layers {
		own := blob{Digest: l.Digest, DiffID: config.RootFS.DiffIDs[i], Created: config.Created.Time, file: filepath.Join(b.scratch, l.Digest.Hex)}
		if err := link(filepath.Join(dir, l.Digest.Hex), own.file); err != nil {
			return nil, err
		}
		s.base = append(s.base, own)
		needed = append(needed, l.Digest.String())
	}
	b.bases[name] = s
	all, err := os.ReadDir(dir)
	for _, f := range all {
		if !slices.Contains(needed, "sha256:"+f.Name()) {
			failed := os.Remove(filepath.Join(dir, f.Name()))
			err = cmp.Or(err, failed)
		}
	}
	return &config, err
}

// step adds a layer to a stage, from the cache if it can.
func (b *build) step(ctx context.Context, s *stage, step dockerfile.Step, title string) error {
	if len(s.base)+len(s.layers) >= maxLayers {
		return fmt.Errorf("a stage can have at most %d layers: join some steps", maxLayers)
	}
	key, fill, err := b.prepare(ctx, s, step)
	if err != nil {
		return err
	}
	key = cache.Key(keyVersion, b.Tenant, s.id, key)
	var layer *cache.Entry
	if !b.input.NoCache {
		layer = b.cache.Find(key)
	}
	if layer != nil {
		fmt.Println(title, "(cached)")
	} else {
		fmt.Println(title)
		if layer, err = b.makeLayer(ctx, key, fill); err != nil {
			return err
		}
	}
	b.entries = append(b.entries, layer)
	s.id = filepath.Base(layer.Dir)
	changes, err := os.ReadDir(upper(layer.Dir))
	if len(changes) > 0 {
		s.dirs = slices.Concat([]string{upper(layer.Dir)}, s.dirs)
		s.layers = append(slices.Clip(s.layers), layer)
	}
	return err
}

func (b *build) makeLayer(ctx context.Context, key string, fill func(dir string) error) (*cache.Entry, error) {
	layer, err := b.cache.New(ctx)
	if err != nil {
		return nil, err
	}
	b.entries = append(b.entries, layer)
	if err := fill(layer.Dir); err != nil {
		return nil, err
	}
	if b.diskIsFull() { // the step may have ignored a write that failed
		return nil, errDiskFull
	}
	return layer, b.cache.Put(key, layer)
}

// prepare returns a step's part of its key, and a function that carries it out in the directory of a new layer.
func (b *build) prepare(ctx context.Context, s *stage, step dockerfile.Step) (key string, fill func(dir string) error, err error) {
	switch {
	case step.Run != nil:
		key, err = b.runKey(ctx, step.Run)
		return key, func(dir string) error { return b.runStep(ctx, s, step.Run, dir) }, err
	case step.Mkdir != nil:
		return cache.Key("mkdir", step.Mkdir.Path, step.Mkdir.User), b.changing(s, func(root string) error { return files.Mkdir(step.Mkdir, root) }), nil
	}
	from, err := b.sourceOf(ctx, step.Copy)
	if err != nil {
		return "", nil, err
	}
	key, err = files.Hash(ctx, from, step.Copy)
	return key, b.changing(s, func(root string) error { return files.Copy(ctx, from, step.Copy, root) }), err
}

// changing returns a function that applies a change to a stage's files, and leaves the result in a directory.
func (b *build) changing(s *stage, change func(root string) error) func(dir string) error {
	return func(dir string) error {
		root, err := b.mount(s.dirs, dir)
		if err != nil {
			return err
		}
		return errors.Join(change(root), unix.Unmount(root, unix.MNT_DETACH))
	}
}

func upper(dir string) string { return filepath.Join(dir, entry.Upper) }

// emptyLayer lies below all others, because an overlay needs at least one.
func (b *build) emptyLayer() string { return filepath.Join(b.scratch, "empty") }

// mount mounts layers, and returns their root. Changes go to dir, or are discarded if that is empty.
func (b *build) mount(layers []string, dir string) (root string, err error) {
	if dir == "" {
		if dir, err = os.MkdirTemp(b.scratch, ""); err != nil {
			return "", err
		}
	}
	root = filepath.Join(dir, "root")
	return root, (&entry.Image{Layers: append(slices.Clip(layers), b.emptyLayer()), Dir: dir, Kept: true}).Mount(root)
}

// source returns the files of a finished stage, or of the context.
func (b *build) source(from int) (_ files.Source, err error) {
	if from == dockerfile.NoStage {
		return files.Source{Dir: b.context.Dir, Context: true, Sum: b.context.Sum}, nil
	}
	s := &b.stages[from]
	if s.view == "" {
		s.view, err = b.mount(s.dirs, "")
	}
	return files.Source{Dir: s.view}, err
}

func (b *build) sourceOf(ctx context.Context, c *dockerfile.Copy) (files.Source, error) {
	if c.URL == "" {
		return b.source(c.From)
	}
	b.downloaded = b.downloaded || c.Checksum == ""
	dir, err := os.MkdirTemp(b.scratch, "")
	if err != nil {
		return files.Source{}, err
	}
	const downloadTimeout = 30 * time.Minute
	return files.Download(ctx, &http.Client{Timeout: downloadTimeout}, c, dir)
}

package builder

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/engine/build/buildpack"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/model/builds"
)

// buildWithBuildpacks runs a builder's lifecycle, and takes over the image that it has exported.
func (b *build) buildWithBuildpacks(ctx context.Context) (_ *Result, err error) {
	defer func() { err = b.explain(ctx, err) }()
	name := b.input.Buildpacks.Builder
	config, err := b.fetchBase(ctx, name)
	if err != nil {
		return nil, err
	}
	builder, err := buildpack.ReadBuilder(name, config)
	if err != nil {
		return nil, err
	}
	key := cache.Key(b.Tenant, "buildpacks", b.name.Host, b.name.Repository, name)
	// Buildpacks reuse a layer only if the previous image has it, so that image is a part of their cache.
	kept, err := b.cache.Take(ctx, key)
	if err != nil {
		return nil, err
	}
	defer kept.Close()
	previous := filepath.Join(kept.Dir, "previous")
	request := b.buildpackRequest(ctx, key)
	base, err := b.addRunImage(ctx, builder.RunImages, &request)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(previous, indexFile)); err == nil && !b.input.NoCache {
		request.PreviousStage = b.addStage(stage{dirs: []string{previous}})
	}
	plan, err := builder.Plan(request)
	if err != nil {
		return nil, err
	}
	output, err := b.runLifecycle(ctx, b.bases[name], plan)
	if err != nil {
		return nil, err
	}
	return b.takeExport(ctx, output, base, previous)
}

func (b *build) addStage(s stage) int {
	b.stages = append(b.stages, s)
	return len(b.stages) - 1
}

func (b *build) buildpackRequest(ctx context.Context, cacheID string) buildpack.Request {
	variables := map[string]string{}
	maps.Copy(variables, b.input.Buildpacks.Env)
	for _, v := range b.input.Variables {
		variables[v.Name] = v.Value
	}
	maps.Copy(variables, b.input.Args)
	return buildpack.Request{
		Buildpacks: b.input.Buildpacks, Variables: variables, PreviousStage: dockerfile.NoStage, CacheID: cacheID, NoCache: b.input.NoCache,
		Package: func(image string) (int, *v1.ConfigFile, error) {
			config, err := b.fetchBase(ctx, image)
			return b.addStage(b.bases[image]), config, err
		},
	}
}

// addRunImage fetches the first of an image's names that can be had, and returns its layers. Its layout has none, since the lifecycle
// would only copy them.
func (b *build) addRunImage(ctx context.Context, names []string, r *buildpack.Request) (layers []blob, failures error) {
	for _, name := range names {
		config, err := b.fetchBase(ctx, name)
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		layers = b.bases[name].base
		if len(layers) == 0 {
			return nil, fmt.Errorf("the builder's run image %s has no files", name)
		}
		written, err := b.writeImage(*config, layers)
		if err != nil {
			return nil, err
		}
		layout := filepath.Join(b.scratch, "run-image")
		r.RunStage = b.addStage(stage{dirs: []string{layout}})
		return layers, writeLayout(layout, written, layers)
	}
	return nil, fmt.Errorf("the builder's run image: %w", failures)
}

// runLifecycle returns the directory that has the container's changes.
func (b *build) runLifecycle(ctx context.Context, s stage, plan *buildpack.Plan) (string, error) {
	for _, step := range plan.Steps {
		if err := b.step(ctx, &s, step, step.Text); err != nil {
			return "", err
		}
	}
	dir, err := os.MkdirTemp(b.scratch, "")
	if err != nil {
		return "", err
	}
	err = b.runStep(ctx, &s, plan.Lifecycle, dir)
	if code, failed := errors.AsType[exitError](err); failed {
		return "", errors.New(buildpack.Explain(int(code)))
	}
	if err == nil && b.diskIsFull() { // a buildpack may have ignored a write that failed
		err = errDiskFull
	}
	return upper(dir), err
}

// takeExport makes the lifecycle's image the build's result, and the previous image of the next build.
func (b *build) takeExport(ctx context.Context, changes string, base []blob, previous string) (*Result, error) {
	config, layers, err := b.readLayout(ctx, changes, base, previous)
	if err != nil {
		return nil, fmt.Errorf("the image that the lifecycle has exported: %w", err)
	}
	config.Config.Env = append(slices.Clip(config.Config.Env), builds.EnvLauncher+"="+builds.Launcher)
	result, err := b.writeImage(*config, layers)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(previous); err != nil {
		return nil, err
	}
	return result, writeLayout(previous, result, base)
}

package builder

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	securejoin "github.com/cyphar/filepath-securejoin"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/engine/build/buildpack"
	"github.com/steppe-project/steppe/engine/build/cache"
	"github.com/steppe-project/steppe/engine/build/files"
	"github.com/steppe-project/steppe/internal/cnb"
	"github.com/steppe-project/steppe/internal/dockerfile"
)

// The files of an app's entry in the cache.
const (
	previousImage = "previous"
	cacheName     = "cache-id"
)

// buildWithBuildpacks runs a builder's lifecycle, and takes over the image that it has exported.
func (b *build) buildWithBuildpacks(ctx context.Context) (_ *Result, err error) {
	defer func() { err = b.explain(ctx, err) }()
	name := b.input.Buildpacks.Builder
	config, err := b.fetchNewest(ctx, name)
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
	result, err := b.runBuilder(ctx, builder, kept.Dir)
	if code, failed := errors.AsType[exitError](err); failed && buildpack.IsCacheFault(int(code)) {
		fmt.Println("The cache cannot be read, so the build begins again without it")
		if err := errors.Join(os.RemoveAll(filepath.Join(kept.Dir, previousImage)), os.Remove(filepath.Join(kept.Dir, cacheName))); err != nil {
			return nil, err
		}
		result, err = b.runBuilder(ctx, builder, kept.Dir)
	}
	if code, failed := errors.AsType[exitError](err); failed {
		return nil, errors.New(buildpack.Explain(int(code)))
	}
	return result, err
}

// cacheID returns the name of the lifecycle's cache mount. A new name gives an empty cache, and the old one expires.
func cacheID(kept string) (string, error) {
	file := filepath.Join(kept, cacheName)
	if id, err := os.ReadFile(file); err == nil && len(id) > 0 {
		return string(id), nil
	}
	id := rand.Text()
	return id, os.WriteFile(file, []byte(id), 0o600)
}

// runBuilder builds with what a directory has kept of the app's previous build.
func (b *build) runBuilder(ctx context.Context, builder *buildpack.Builder, kept string) (*Result, error) {
	id, err := cacheID(kept)
	if err != nil {
		return nil, err
	}
	previous := filepath.Join(kept, previousImage)
	request := b.buildpackRequest(ctx, id)
	run, err := b.addRunImage(ctx, builder.RunImages, &request)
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
	output, err := b.runLifecycle(ctx, b.bases[b.input.Buildpacks.Builder], plan)
	if err != nil {
		return nil, err
	}
	return b.takeExport(ctx, output, run, previous)
}

// fetchNewest asks the registry at each build, as pack does, because security updates come under the same tag. If that does not
// answer, the node's copy is used.
func (b *build) fetchNewest(ctx context.Context, name string) (*v1.ConfigFile, error) {
	config, failure := b.fetchBase(ctx, name, true)
	if failure == nil || b.input.NoCache {
		return config, failure
	}
	config, err := b.fetchBase(ctx, name, false)
	if err == nil {
		fmt.Println("Warning: the node's copy may be outdated:", failure)
	}
	return config, err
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
			config, err := b.fetchNewest(ctx, image)
			return b.addStage(b.bases[image]), config, err
		},
	}
}

// addRunImage fetches the first of an image's names that can be had. Its layout has no layers, which the lifecycle would only copy.
func (b *build) addRunImage(ctx context.Context, names []string, r *buildpack.Request) (run stage, failures error) {
	for _, name := range names {
		config, err := b.fetchNewest(ctx, name)
		if err != nil {
			failures = errors.Join(failures, err)
			continue
		}
		run = b.bases[name]
		if len(run.base) == 0 {
			return run, fmt.Errorf("the builder's run image %s has no files", name)
		}
		written, err := b.writeImage(*config, run.base)
		if err != nil {
			return run, err
		}
		layout := written.Dir + ".layout"
		r.RunStage = b.addStage(stage{dirs: []string{layout}})
		return run, writeLayout(layout, written, run.base)
	}
	return run, fmt.Errorf("the builder's run image: %w", failures)
}

// launchMode returns the value of cnb.EnvLauncher for a run image.
func (b *build) launchMode(run stage) (string, error) {
	root, err := b.mount(run.dirs, "")
	if err != nil {
		return "", err
	}
	for _, shell := range []string{cnb.LaunchInBash, cnb.LaunchInSh} {
		file, _ := securejoin.SecureJoin(root, "/bin/"+shell) // "" for a loop of links
		if _, err := os.Stat(file); err == nil {
			return shell, nil
		}
	}
	return cnb.LaunchDirectly, nil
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
	// The source code goes among the container's own changes, because a directory of a lower layer cannot be renamed.
	if err := os.Mkdir(upper(dir), 0o755); err != nil {
		return "", err
	}
	from, err := b.source(dockerfile.NoStage)
	if err != nil {
		return "", err
	}
	if err := files.Copy(ctx, from, plan.Source, upper(dir)); err != nil {
		return "", err
	}
	err = b.runStep(ctx, &s, plan.Lifecycle, dir)
	if err == nil && b.diskIsFull() { // a buildpack may have ignored a write that failed
		err = errDiskFull
	}
	return upper(dir), err
}

// takeExport makes the lifecycle's image the build's result, and the previous image of the next build.
func (b *build) takeExport(ctx context.Context, changes string, run stage, previous string) (*Result, error) {
	config, layers, err := b.readLayout(ctx, changes, run.base, previous)
	if err != nil {
		return nil, fmt.Errorf("the image that the lifecycle has exported: %w", err)
	}
	mode, err := b.launchMode(run)
	if err != nil {
		return nil, err
	}
	config.Config.Env = append(slices.Clip(config.Config.Env), cnb.EnvLauncher+"="+mode)
	result, err := b.writeImage(*config, layers)
	if err != nil {
		return nil, err
	}
	if err := os.RemoveAll(previous); err != nil {
		return nil, err
	}
	return result, writeLayout(previous, result, run.base)
}

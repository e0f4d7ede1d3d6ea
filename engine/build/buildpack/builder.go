// Package buildpack is Steppe's side of the platform interface of Cloud Native Buildpacks. It reads the labels of builders,
// packaged buildpacks and finished images, and turns a build into steps of the same kind as a Dockerfile's. It runs nothing.
//
// The lifecycle's creator does all phases in one container. It reads the run image and the previous image from OCI layouts, and
// writes the new one to a third, so that it needs no registry and no login.
package buildpack

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/builds"
)

// platformAPIs are the versions that can export to a layout, the preferred one first.
var platformAPIs = []string{"0.15", "0.14", "0.13", "0.12"}

// Builder is what a builder's image says about itself.
type Builder struct {
	// RunImages has the base of the app's image, and then its mirrors.
	RunImages []string

	name, api string
	uid, gid  uint32
	env       []string
	// versions has those of each buildpack.
	versions map[string][]string
	order    []group
}

// group and member are written as in the label of the order and in order.toml.
type group struct {
	Members []member `json:"group" toml:"group"`
}

type member struct {
	ID       string `json:"id" toml:"id"`
	Version  string `json:"version" toml:"version"`
	Optional bool   `json:"optional" toml:"optional,omitempty"`
}

type runImage struct {
	Image   string
	Mirrors []string
}

// readLabel decodes a label, which need not exist.
func readLabel(image string, config *v1.ConfigFile, label string, into any) error {
	text := cmp.Or(config.Config.Labels[label], "null")
	if err := json.Unmarshal([]byte(text), into); err != nil {
		return fmt.Errorf("the label %s of %s: %w", label, image, err)
	}
	return nil
}

// ReadBuilder refuses an image that is no builder, or one that Steppe cannot run.
func ReadBuilder(name string, config *v1.ConfigFile) (*Builder, error) {
	var label *struct {
		Stack      struct{ RunImage runImage }
		Images     []runImage
		Buildpacks []member
		Lifecycle  struct {
			APIs struct{ Platform struct{ Supported []string } }
		}
	}
	b := &Builder{name: name, env: config.Config.Env, versions: map[string][]string{}}
	var extensions []group
	err := errors.Join(readLabel(name, config, "io.buildpacks.builder.metadata", &label), readLabel(name, config, "io.buildpacks.buildpack.order", &b.order),
		readLabel(name, config, "io.buildpacks.buildpack.order-extensions", &extensions))
	switch {
	case err != nil:
		return nil, err
	case label == nil:
		return nil, fmt.Errorf("%s is no builder, because it lacks the label io.buildpacks.builder.metadata: name one such as heroku/builder:24", name)
	case len(extensions) > 0:
		return nil, fmt.Errorf("%s uses image extensions, which Steppe cannot run: choose another builder", name)
	}
	shared := seq.Select(platformAPIs, func(api string) bool { return slices.Contains(label.Lifecycle.APIs.Platform.Supported, api) })
	if len(shared) == 0 {
		return nil, fmt.Errorf("the lifecycle of %s supports none of the platform APIs %s: choose a builder with lifecycle 0.17 or later",
			name, strings.Join(platformAPIs, ", "))
	}
	b.api = shared[0]
	run := append(label.Images, label.Stack.RunImage)[0]
	if run.Image == "" {
		return nil, fmt.Errorf("%s names no run image: choose another builder", name)
	}
	b.RunImages = append([]string{run.Image}, run.Mirrors...)
	for _, m := range label.Buildpacks {
		b.addVersion(m.ID, m.Version)
	}
	if b.uid, err = b.number("CNB_USER_ID"); err != nil {
		return nil, err
	}
	b.gid, err = b.number("CNB_GROUP_ID")
	return b, err
}

func (b *Builder) addVersion(id, version string) {
	if !slices.Contains(b.versions[id], version) {
		b.versions[id] = append(b.versions[id], version)
	}
}

func (b *Builder) number(variable string) (uint32, error) {
	for _, pair := range slices.Backward(b.env) {
		if text, found := strings.CutPrefix(pair, variable+"="); found {
			if n, err := strconv.ParseUint(text, 10, 31); err == nil {
				return uint32(n), nil
			}
		}
	}
	return 0, fmt.Errorf("%s is no builder, because its variable %s is not a number", b.name, variable)
}

// withVersion completes a member of the builder's order, whose label may leave out a buildpack's only version.
func (b *Builder) withVersion(m member) member {
	if has := b.versions[m.ID]; m.Version == "" && len(has) > 0 {
		m.Version = has[0]
	}
	return m
}

// version returns that of one of the builder's buildpacks.
func (b *Builder) version(want builds.Buildpack) (string, error) {
	switch has := b.versions[want.ID]; {
	case len(has) == 0:
		return "", fmt.Errorf("%s has no buildpack %.100q. Name another builder, or the buildpack's image, as in uri = \"docker://IMAGE\". It has: %s",
			b.name, want.ID, strings.Join(seq.Abridge(seq.SortedKeys(b.versions), 20), ", "))
	case slices.Contains(has, want.Version):
		return want.Version, nil
	case want.Version == "" && len(has) == 1:
		return has[0], nil
	default:
		return "", fmt.Errorf("%s has %s as version %s: write that in project.toml", b.name, want.ID, strings.Join(has, " or "))
	}
}

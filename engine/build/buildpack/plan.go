package buildpack

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/BurntSushi/toml"
	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/builds"
)

// Directories in the lifecycle's container. It finds the layout of an image below layoutDir by the parts of its name, and its versions
// split some real names differently.
const (
	// AppDir has the source code, in the app's image too.
	AppDir = "/workspace"
	// OutputDir gets the layout of the new image.
	OutputDir = layoutDir + "/steppe.invalid/app/new"

	layoutDir     = "/steppe/layout"
	runDir        = layoutDir + "/steppe.invalid/app/run"
	previousDir   = layoutDir + "/steppe.invalid/app/previous"
	cacheDir      = "/steppe/cache"
	orderFile     = "/steppe/order.toml"
	buildpacksDir = "/cnb/buildpacks"
)

var (
	// pathElement matches an ID, a version or a variable's name that can safely name a file.
	pathElement = lazy.Regexp(`^\w[\w.+-]{0,200}$`)

	// exitCodes explains those of the lifecycle that a project causes.
	exitCodes = map[int]string{
		20: "no buildpack recognizes this project: deploy the directory that has the app's files, or choose another builder",
		21: "no buildpack recognizes this project, and one failed while it looked: see the log",
		51: "a buildpack has failed: see the log",
	}
)

// Explain returns the meaning of the lifecycle's exit code.
func Explain(code int) string {
	return cmp.Or(exitCodes[code], fmt.Sprintf("the lifecycle has failed with exit code %d: see the log", code))
}

// IsCacheFault reports whether an exit code comes from the phases that read the previous image and the cache.
func IsCacheFault(code int) bool { return code >= 30 && code < 50 }

// Request has the inputs of a plan. Its stages are indexes, as in dockerfile.Mount.
type Request struct {
	*builds.Buildpacks
	// Variables are all that the buildpacks get. They are mounted from memory.
	Variables map[string]string
	// RunStage has the layout of the run image, and PreviousStage that of the previous image, unless it is dockerfile.NoStage.
	RunStage, PreviousStage int
	CacheID                 string
	NoCache                 bool
	// Package fetches a packaged buildpack.
	Package func(image string) (stage int, config *v1.ConfigFile, err error)
}

// Plan has the steps that go on top of the builder's image. Lifecycle runs after them on a copy of Source, and leaves its result in OutputDir.
type Plan struct {
	Steps     []dockerfile.Step
	Source    *dockerfile.Copy
	Lifecycle *dockerfile.Run
}

type planner struct {
	*Builder
	Request
	run   *dockerfile.Run
	steps []dockerfile.Step
	// excluded has the directories of buildpacks that are no part of the app.
	excluded []string
}

// Plan returns the steps of a build.
func (b *Builder) Plan(r Request) (*Plan, error) {
	user := fmt.Sprintf("%d:%d", b.uid, b.gid)
	p := &planner{Builder: b, Request: r, run: &dockerfile.Run{
		Args: []string{
			"/cnb/lifecycle/creator", "-app", AppDir, "-cache-dir", cacheDir, "-layout", "-layout-dir", layoutDir, "-no-color",
			"-run-image", "steppe.invalid/app:run", "-previous-image", "steppe.invalid/app:previous", fmt.Sprint("-skip-restore=", r.NoCache),
		},
		// The lifecycle calls layouts experimental, although pack has used them since platform API 0.12.
		Env: append(slices.Clip(b.env), "CNB_PLATFORM_API="+b.api, "CNB_EXPERIMENTAL_MODE=quiet"), Dir: AppDir, User: user,
		Mounts: []dockerfile.Mount{{Type: dockerfile.MountCache, Target: cacheDir, ID: r.CacheID, Mode: 0o755, UID: b.uid, GID: b.gid}},
	}}
	p.bind(r.RunStage, "/", runDir)
	if r.PreviousStage != dockerfile.NoStage {
		p.bind(r.PreviousStage, "/", previousDir)
	}
	for _, variable := range seq.SortedKeys(r.Variables) {
		if !pathElement().MatchString(variable) {
			return nil, fmt.Errorf("%.40q cannot be the name of a variable for buildpacks", variable)
		}
		p.file("/platform/env/"+variable, r.Variables[variable])
	}
	if err := p.addOrder(); err != nil {
		return nil, err
	}
	p.run.Args = append(p.run.Args, "steppe.invalid/app:new")
	for _, dir := range []string{"/layers", OutputDir} {
		p.steps = append(p.steps, dockerfile.Step{Text: "Making " + dir, Mkdir: &dockerfile.Mkdir{Path: dir, User: user}})
	}
	source := &dockerfile.Copy{From: dockerfile.NoStage, Sources: []string{"."}, Dest: AppDir + "/", Chown: user, Exclude: p.excluded}
	return &Plan{Steps: p.steps, Source: source, Lifecycle: p.run}, nil
}

func (p *planner) bind(stage int, source, target string) {
	if !slices.ContainsFunc(p.run.Mounts, func(m dockerfile.Mount) bool { return m.Target == target }) { // packages may share a buildpack
		p.run.Mounts = append(p.run.Mounts, dockerfile.Mount{Type: dockerfile.MountBind, From: stage, Source: source, Target: target, ReadOnly: true})
	}
}

func (p *planner) file(target, text string) {
	p.run.Mounts = append(p.run.Mounts, dockerfile.Mount{Type: dockerfile.MountScript, Target: target, Data: text, Mode: 0o555, ReadOnly: true})
}

// addOrder replaces the builder's order if the project names buildpacks.
func (p *planner) addOrder() error {
	listed := slices.Concat(p.Pre, p.Group, p.Post)
	if len(listed) == 0 {
		return nil
	}
	members := make([]member, len(listed))
	for i, b := range listed {
		var err error
		if members[i], err = p.addBuildpack(b); err != nil {
			return err
		}
	}
	order := []group{{members}}
	if len(p.Group) == 0 {
		order = seq.Map(p.order, func(g group) group {
			return group{slices.Concat(members[:len(p.Pre)], seq.Map(g.Members, p.withVersion), members[len(p.Pre):])}
		})
	}
	text, err := toml.Marshal(map[string]any{"order": order})
	p.file(orderFile, string(text))
	p.run.Args = append(p.run.Args, "-order", orderFile)
	return err
}

// addBuildpack mounts a buildpack that the builder lacks.
func (p *planner) addBuildpack(b builds.Buildpack) (m member, err error) {
	if b.Image != "" {
		return p.addPackage(b.Image)
	}
	if b.Dir == "" && b.Script == nil {
		m = member{ID: b.ID}
		m.Version, err = p.version(b)
		return m, err
	}
	m = member{ID: b.ID, Version: cmp.Or(b.Version, "0.0.0")}
	dir, err := directoryOf(m)
	if err != nil {
		return m, err
	}
	if b.Script == nil {
		// Its scripts may have lost their mode, as in a checkout on Windows.
		files := &dockerfile.Copy{From: dockerfile.NoStage, Sources: []string{b.Dir}, Dest: dir + "/", Chmod: "755"}
		p.steps = append(p.steps, dockerfile.Step{Text: "Copying the buildpack " + m.ID, Copy: files})
		if b.Excluded {
			p.excluded = append(p.excluded, b.Dir)
		}
		return m, nil
	}
	text, err := toml.Marshal(map[string]any{"api": b.Script.API, "buildpack": m, "stacks": []map[string]string{{"id": "*"}}})
	firstLine := "#!" + cmp.Or(b.Script.Shell, "/bin/sh") + "\n"
	p.file(dir+"/buildpack.toml", string(text))
	p.file(dir+"/bin/detect", firstLine)
	p.file(dir+"/bin/build", firstLine+b.Script.Inline+"\n")
	return m, err
}

// addPackage mounts all buildpacks of an image, and returns its main one.
func (p *planner) addPackage(image string) (main member, err error) {
	stage, config, err := p.Package(image)
	if err != nil {
		return main, err
	}
	var all map[string]map[string]struct{}
	if err := errors.Join(readLabel(image, config, "io.buildpacks.buildpackage.metadata", &main),
		readLabel(image, config, "io.buildpacks.buildpack.layers", &all)); err != nil {
		return main, err
	}
	if _, found := all[main.ID][main.Version]; !found {
		return main, fmt.Errorf("%s is no packaged buildpack: name an image that pack buildpack package has made", image)
	}
	for _, id := range seq.SortedKeys(all) {
		for _, version := range seq.SortedKeys(all[id]) {
			dir, err := directoryOf(member{ID: id, Version: version})
			if err != nil {
				return main, fmt.Errorf("%s: %w", image, err)
			}
			p.bind(stage, dir, dir)
			p.addVersion(id, version)
		}
	}
	return main, nil
}

// directoryOf returns where the lifecycle looks for a buildpack.
func directoryOf(m member) (string, error) {
	id := strings.ReplaceAll(m.ID, "/", "_")
	if !pathElement().MatchString(id) || !pathElement().MatchString(m.Version) {
		return "", fmt.Errorf("%.60q cannot be a buildpack's ID and version: use letters, digits, dots, hyphens and slashes", m.ID+"@"+m.Version)
	}
	return path.Join(buildpacksDir, id, m.Version), nil
}

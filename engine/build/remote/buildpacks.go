package remote

import (
	"cmp"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/platform"
	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/builds"
)

// NoBuilder is the choice of a builder that passes over a project.toml.
const NoBuilder = "none"

// chooseBuildpacks sets p.Buildpacks if the user asks for them, or a project without a Dockerfile does.
func (p *Project) chooseBuildpacks(c Choices) error {
	given := c.Builder != "" && c.Builder != NoBuilder
	if !given && p.File != "" && !detect.IsMarked(p.Dockerfile) {
		return nil
	}
	if given && c.File != "" {
		return model.Errorf(model.CodeInvalid, "a build has either a Dockerfile or a builder: leave out -f, or give -builder %s", NoBuilder)
	}
	files := confine.DirFS(p.Dir)
	d, err := platform.ReadDescriptor(files)
	if err != nil || !given && (c.Builder == NoBuilder || p.File != "" || !d.AsksForBuildpacks()) {
		p.unused = d
		return err
	}
	if d.Builder = cmp.Or(c.Builder, d.Builder); d.Builder == "" {
		return model.Errorf(model.CodeInvalid, "%s names buildpacks, but no builder: give -builder IMAGE, or -builder %s to build without them",
			platform.DescriptorFile, NoBuilder)
	}
	if _, err := name.ParseReference(d.Builder); err != nil {
		return model.Errorf(model.CodeInvalid, "%.100q cannot be a builder: name an image, such as heroku/builder:24", d.Builder)
	}
	p.File, p.Dockerfile, p.Buildpacks = "", nil, d
	c.Buildpacks = true
	if p.App, err = detect.Describe(files, c.Options); err != nil {
		return err
	}
	said := p.App.Platform
	said.LeftOut = append(said.LeftOut, d.LeftOut...)
	if said.Build != "" {
		said.LeftOut = append(said.LeftOut, said.File+": its build command, with any migration in it, because the buildpacks build the app")
	}
	return nil
}

// selectFiles applies the lists of project.toml. The project's own buildpacks are uploaded despite them.
func (p *Project) selectFiles(scan *source.Options) {
	d := p.Buildpacks
	scan.Selection, scan.Buildpacks = source.Select(d.Include, d.Exclude), true
	if len(d.Include) == 0 {
		scan.Ignore = p.App.Ignore
	}
	for _, list := range [][]builds.Buildpack{d.Pre, d.Group, d.Post} {
		for i, b := range list {
			list[i].Excluded = b.Dir != "" && b.Dir != "." && scan.Selection.Keep(b.Dir)
		}
	}
}

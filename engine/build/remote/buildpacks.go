package remote

import (
	"cmp"
	"os"

	"github.com/google/go-containerregistry/pkg/name"

	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/platform"
	"github.com/steppe-project/steppe/model"
)

// NoBuilder is the choice of a builder that passes over a project.toml.
const NoBuilder = "none"

// chooseBuildpacks sets p.Buildpacks if the user asks for them, or a project without a Dockerfile does.
func (p *Project) chooseBuildpacks(c Choices) error {
	if c.Builder == NoBuilder || c.Builder == "" && p.File != "" {
		return nil
	}
	if c.File != "" {
		return model.Errorf(model.CodeInvalid, "a build has either a Dockerfile or a builder: leave out -f, or give -builder %s", NoBuilder)
	}
	files := os.DirFS(p.Dir)
	d, err := platform.ReadDescriptor(files)
	if err != nil || c.Builder == "" && !d.AsksForBuildpacks() {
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
	p.App, err = detect.Describe(files, c.Options)
	if err == nil {
		p.App.Platform.LeftOut = append(p.App.Platform.LeftOut, d.LeftOut...)
	}
	return err
}

package remote

import (
	"io"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/engine/build/detect"
	"github.com/steppe-project/steppe/engine/build/platform"
	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/confine"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/model"
)

// maxPackageDepth is how far below the top of its workspace a package may be.
const maxPackageDepth = 4

// Project is a directory and its Dockerfile.
type Project struct {
	// Dir is the context of the build. For a package of a workspace, that is the whole workspace.
	Dir string
	// File is the path of the Dockerfile, if that is a file.
	File       string
	Dockerfile []byte
	// Detected is set if the Dockerfile is one that Steppe has written, now or earlier.
	Detected *detect.Result
	// Buildpacks is set if those take the place of a Dockerfile.
	Buildpacks *platform.Descriptor
	// App says how the project runs. OpenApp always sets it.
	App *detect.Result
	// Site is set for a static site.
	Site *source.Site

	// unused is the project.toml of a project that a recipe builds. Its lists of files still count.
	unused *platform.Descriptor
}

// Choices are what a user has said about a project.
type Choices struct {
	detect.Options
	// File is the Dockerfile. Top, if set, is the highest directory that may be the top of a workspace.
	File, Top string
	// Builder is an image of Cloud Native Buildpacks, or NoBuilder.
	Builder string
}

// Open reads a Dockerfile. If file is empty, it takes the directory's Dockerfile or Containerfile, or else writes one.
func Open(dir, file string) (*Project, error) { return OpenWith(dir, Choices{File: file}) }

// OpenWith is Open with further choices.
func OpenWith(dir string, c Choices) (p *Project, err error) {
	if err := confine.Check(dir); err != nil {
		return nil, err
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return nil, model.Errorf(model.CodeInvalid, "%s is not a directory: give the one that has the files to build", dir)
	}
	p = &Project{Dir: dir, File: c.File}
	if err := p.readDockerfile(); err != nil {
		return nil, err
	}
	if err := p.chooseBuildpacks(c); err != nil {
		return nil, err
	}
	if p.Buildpacks == nil && p.passOverDockerfile(c) {
		return p, nil
	}
	if p.Buildpacks != nil || p.File != "" && !detect.IsWritten(p.Dockerfile) {
		return p, nil
	}
	if p.File == "" || detect.IsMarked(p.Dockerfile) {
		p.Dir, c.Package = findWorkspace(dir, c.Top)
	}
	if p.File != "" {
		p.Detected, err = detect.Saved(confine.DirFS(p.Dir), c.Options, p.Dockerfile)
	} else if p.Detected, err = detect.Project(confine.DirFS(p.Dir), c.Options); err == nil {
		p.Dockerfile = []byte(p.Detected.Dockerfile)
	}
	if err != nil {
		return nil, err
	}
	p.App, p.Site = p.Detected, p.Detected.Site
	if p.Dir != dir { // its patterns are not meant for the whole workspace
		p.unused = nil
	}
	if p.unused != nil && len(p.unused.Env) > 0 {
		p.App.Notes = append(p.App.Notes, "the variables in "+platform.DescriptorFile+" are for buildpacks, which need -builder IMAGE")
	}
	return p, nil
}

// OpenApp is OpenWith for a deploy, which also reads the Procfile and the file of another platform beside a Dockerfile.
func OpenApp(dir string, c Choices) (*Project, error) {
	if !c.IgnorePlatform {
		c.Said, _ = platform.Read(confine.DirFS(dir)) // an error is reported below
	}
	if c.Said != nil && c.File == "" && c.Said.Dockerfile != "" && (c.Builder == "" || c.Builder == NoBuilder) {
		c.File = filepath.Join(dir, c.Said.Dockerfile)
	}
	p, err := OpenWith(dir, c)
	if err == nil && p.App == nil {
		p.App, err = detect.Describe(confine.DirFS(dir), c.Options)
	}
	return p, err
}

// passOverDockerfile takes a recipe in the place of a Dockerfile that the project's platform does not build, if one fits.
func (p *Project) passOverDockerfile(c Choices) bool {
	userHasChosen := c.File != "" || c.IgnorePlatform
	hasOwnDockerfile := p.File != "" && !detect.IsWritten(p.Dockerfile)
	if userHasChosen || !hasOwnDockerfile || !platform.SkipsDockerfile(confine.DirFS(p.Dir)) {
		return false
	}
	found, err := detect.Project(confine.DirFS(p.Dir), c.Options)
	if err != nil {
		return false
	}
	found.Notes = append(found.Notes, "its Dockerfile is not used, because heroku.yml builds without it. To use it: -f "+filepath.Base(p.File))
	p.File, p.Dockerfile, p.Detected, p.App, p.Site = "", []byte(found.Dockerfile), found, found, found.Site
	return true
}

func (p *Project) readDockerfile() error {
	for _, name := range []string{"Dockerfile", "dockerfile", "Containerfile"} {
		if _, err := os.Lstat(filepath.Join(p.Dir, name)); err == nil && p.File == "" {
			p.File = filepath.Join(p.Dir, name)
		}
	}
	if p.File == "" {
		return nil
	}
	f, err := confine.Open(p.File)
	if err != nil {
		return err
	}
	defer f.Close()
	p.Dockerfile, err = io.ReadAll(io.LimitReader(f, dockerfile.MaxBytes+1)) // the parser names the limit
	return err
}

// findWorkspace returns the top of the workspace that lists a directory, and its path from there. It does not leave a git checkout.
func findWorkspace(dir, highest string) (top, member string) {
	own, err := filepath.Abs(dir)
	if err != nil {
		return dir, ""
	}
	top = own
	for range maxPackageDepth {
		if _, err := os.Lstat(filepath.Join(top, ".git")); err == nil || top == highest {
			break
		}
		member, top = filepath.Join(filepath.Base(top), member), filepath.Dir(top)
		if detect.InWorkspace(confine.DirFS(top), filepath.ToSlash(member)) {
			return top, filepath.ToSlash(member)
		}
	}
	return dir, ""
}

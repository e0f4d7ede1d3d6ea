package compose

import (
	"errors"
	"maps"
	"os"
	"path/filepath"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/tree"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/confine"
)

// compose-go opens the files of include and extends by itself, and finds them by rules of its own. A confined process therefore
// replaces each of these paths by an absolute one that it has checked, at the moment when the library interpolates it.

// rememberPaths adds the absolute forms of a document's paths to p.paths. One that has several gets "".
func (p *project) rememberPaths(root *yaml.Node, dir string) {
	_, include := child(root, "include")
	for _, n := range append(references(root), scalars(include)...) {
		written, _ := template.SubstituteWithOptions(n.Value, p.env.Resolve, template.WithoutLogging) // the library reports a bad one
		full := written
		if !filepath.IsAbs(full) {
			full, _ = filepath.Abs(filepath.Join(dir, written)) // a failure gives ""
		}
		if other, seen := p.paths[written]; seen && other != full {
			full = ""
		}
		p.paths[written] = full
	}
}

func (p *project) confinePaths(o *loader.Options) {
	o.Interpolate.TypeCastMapping = maps.Clone(o.Interpolate.TypeCastMapping)
	for _, field := range []tree.Path{"include.*", "include.*.*", "include.*.*.*", "services.*.extends.file"} {
		o.Interpolate.TypeCastMapping[field] = p.checkedPath
	}
}

func (p *project) checkedPath(written string) (any, error) {
	full := p.paths[written]
	if full == "" {
		return nil, errors.New("steppe mcp cannot tell which file this means: write a path without variables that means the same in all files")
	}
	info, err := confine.Stat(full)
	if err != nil || full == os.DevNull {
		return full, err
	}
	dir := full
	if !info.IsDir() {
		dir = filepath.Dir(full)
	}
	return full, confine.Check(filepath.Join(dir, ".env")) // an included project reads that too
}

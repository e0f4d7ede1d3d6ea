package detect

import (
	"io/fs"
	"path"
	"strings"

	"github.com/steppe-project/steppe/engine/build/source"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// savedOutput matches the directories from which a written Dockerfile takes a static site, after a build or as they are.
var savedOutput = lazy.Regexp(`(?m)^RUN for d in ([^;\n]+); do \[ ! -f \$d/index\.html|^COPY (?:--chmod=\d+ )?([^-\s]\S*) /site\s*$`)

// Saved describes a project whose Dockerfile began as one of this package. That file decides whether the result is a static site,
// and its private files stay out even if the recipe would now fail, or guess a server, as after a build -print with -output.
func Saved(files fs.FS, o Options, dockerfile []byte) (*Result, error) {
	result, err := Project(files, o)
	if err != nil {
		if result, err = Describe(files, o); err != nil {
			return nil, err
		}
	}
	if !strings.Contains(string(dockerfile), siteConfig) {
		result.Site = nil
		return result, nil
	}
	outputs := []string{"."} // which withholds the most
	if m := savedOutput().FindSubmatch(dockerfile); m != nil {
		outputs = strings.Fields(string(m[1]) + string(m[2]))
	}
	inPackage := func(name string) string { return path.Join(o.Package, name) }
	outputs = seq.Map(outputs, inPackage)
	if result.Site == nil {
		result.Site = &source.Site{Entry: path.Join(outputs[0], "index.html"), Served: []string{inPackage("public"), inPackage("static")}}
		result.Needs, result.Development = Needs{}, ""
	}
	if len(outputs) == 1 { // several are guesses of what a build makes
		seq.AddOnce(&result.Site.Served, outputs[0])
	}
	return result, nil
}

package layout

import (
	"fmt"
	"path"
	"slices"

	"github.com/steppe-project/steppe/api/convert/manifest"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/kinds"
)

var (
	isYAML    = lazy.Regexp(`\.ya?ml$`)
	isCompose = lazy.Regexp(`(?i)^(docker-)?compose(\.override)?\.ya?ml$`)
)

// isManifestPath reports whether apply reads a path as a Kubernetes file, on every file system.
func isManifestPath(name string) bool {
	return safeFolder().MatchString(name) && isYAML().MatchString(name) && !isCompose().MatchString(path.Base(name))
}

// addManifests adds the Kubernetes objects. Those of one name share a file, unless they have had another.
func addManifests(files map[string][]byte, exported *kinds.Export) error {
	isWritten := map[kinds.Key]bool{}
	for _, f := range exported.Files {
		if len(f.Objects) == 0 || !isManifestPath(f.Name) || files[f.Name] != nil {
			continue
		}
		files[f.Name] = []byte(f.Text)
		for _, key := range f.Objects {
			isWritten[key] = true
		}
	}
	for _, m := range exported.Manifests {
		if isWritten[m.Key] {
			continue
		}
		text, err := manifest.YAML(m.JSON)
		if err != nil {
			return fmt.Errorf("%s: %w", m.Key, err)
		}
		name := m.From
		if !isManifestPath(name) {
			name = path.Join(plainName(m.Namespace), plainName(m.Name)+".k8s.yaml")
		}
		if files[name] != nil {
			text = slices.Concat([]byte("---\n"), text)
		}
		files[name] = joined(files[name], text)
	}
	return nil
}

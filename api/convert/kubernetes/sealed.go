package kubernetes

import (
	"cmp"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/convert/manifest"
	"github.com/steppe-project/steppe/model"
	declared "github.com/steppe-project/steppe/model/kinds"
)

// open replaces the sealed values of a file's documents, and adds those to the result's sources.
func (c *converter) open(file convert.Source, roots []*yaml.Node) error {
	if c.options.Open == nil {
		return nil
	}
	var files []declared.File
	if len(file.Data) <= declared.MaxSourceBytes {
		files = []declared.File{{Text: string(file.Data)}}
	}
	for _, root := range roots {
		source := declared.Source{Key: manifest.Key(root, cmp.Or(c.options.Namespace, model.DefaultNamespace)), Path: file.Name, Files: files}
		line, err := manifest.Open(root, func(sealed string) (string, error) {
			source.Sealed = append(source.Sealed, sealed)
			return c.options.Open(source.Key, sealed)
		})
		if err != nil {
			return model.Errorf(model.CodeOf(err), "%s:%d: %w", file.Name, line, err)
		}
		if source.IsManifest() && source.Name != "" && source.Kind != "Namespace" {
			c.result.Sources, files = append(c.result.Sources, source), nil
		}
	}
	return nil
}

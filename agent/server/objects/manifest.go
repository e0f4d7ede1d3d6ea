package objects

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// plainName matches the object names that the manifest converter accepts.
var plainName = lazy.Regexp(`^[a-zA-Z0-9][\w.-]*$`)

// checkManifest validates an object sent by the CLI. It refuses a manifest that does not match the object's key, or has
// metadata that only the Kubernetes API may set.
func checkManifest(o *kube.Object) error {
	var head struct {
		Kind     string
		Metadata map[string]any
	}
	switch err := json.Unmarshal(o.Manifest, &head); {
	case err != nil:
		return errors.New("its manifest is not the JSON of an object")
	case !plainName().MatchString(o.Key.Name):
		return errors.New("a name has only letters, digits, dashes and dots")
	case head.Kind != o.Key.Kind || head.Metadata["name"] != o.Key.Name:
		return errors.New("its manifest has another kind or name")
	}
	for _, key := range seq.SortedKeys(head.Metadata) {
		if !slices.Contains(strings.Fields("name generateName namespace labels annotations"), key) {
			return fmt.Errorf("metadata.%s cannot be written here: remove it, or use kubectl", key)
		}
	}
	return nil
}

package image

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/drivers/container/image/registry"
)

func TestManifestIsCountedBeforeItIsDecoded(t *testing.T) {
	m := &registry.Manifest{Body: []byte(`{"schemaVersion":1,"layers":[` + strings.Repeat("{},", 100_000) + `{}]}`)}
	if err := new(content).readManifest(t.Context(), nil, m, nil); err == nil || !strings.Contains(err.Error(), "values") {
		t.Errorf("got %v", err)
	}
}

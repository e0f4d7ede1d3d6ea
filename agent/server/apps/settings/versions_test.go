package settings

import (
	"os"
	"testing"

	"go.yaml.in/yaml/v3"
)

// The table has the ends of life, and a weekly workflow warns before each.
func TestTheTableOfVersionsHasTheEngines(t *testing.T) {
	const file = "engine/build/detect/recipes/versions.yaml"
	text, err := os.ReadFile("../../../../" + file)
	if err != nil {
		t.Fatal(err)
	}
	var table map[string]struct{ Default string }
	if err := yaml.Unmarshal(text, &table); err != nil {
		t.Fatal(err)
	}
	for name, e := range engines {
		if listed := table[name].Default; listed != e.version {
			t.Errorf("%s has the default version %s, but %s lists %q: correct its row, with the end of life", name, e.version, file, listed)
		}
	}
}

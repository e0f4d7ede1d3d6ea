package jobcheck

//go:generate go test -vet=off -run ^TestGeneratedSchemas$ . -write-schemas

import (
	"encoding/json"
	"flag"
	"os"
	"reflect"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/plugins"
)

var writeSchemas = flag.Bool("write-schemas", false, "write the schemas for other systems than Linux")

// TestGeneratedSchemas: on macOS and Windows the command line checks what it checks on Linux.
func TestGeneratedSchemas(t *testing.T) {
	const file = "schemas_gen.json"
	want, err := schemas()
	if err != nil {
		t.Fatal(err)
	}
	if *writeSchemas {
		text, err := json.Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, append(text, '\n'), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var got map[string]*plugins.Spec
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s is out of date: run make generate", file)
	}
	if !slices.Equal(containerDrivers, append(slices.Clone(container.Names), "cri")) {
		t.Errorf("the container driver's names are %v, not %v", container.Names, containerDrivers)
	}
}

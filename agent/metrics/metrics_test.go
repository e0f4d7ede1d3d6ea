package metrics

import (
	"testing"

	armon "github.com/armon/go-metrics"
)

// memberlist's size of the local state is nonsense, and not passed on.
func TestNonsenseIsNotExported(t *testing.T) {
	reg, err := NewRegistry()
	if err != nil {
		t.Fatal(err)
	}
	armon.SetGauge([]string{"memberlist", "size", "local"}, 0x83A44A00)
	armon.SetGauge([]string{"memberlist", "health", "score"}, 0)
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}
	names := map[string]bool{}
	for _, f := range families {
		names[f.GetName()] = true
	}
	if names["nomad_memberlist_size_local"] || !names["nomad_memberlist_health_score"] {
		t.Error(names)
	}
}

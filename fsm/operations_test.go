package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/operation"
)

// operating draws the beginning or the progress of an operation, or a window for reboots.
func (d draw) operating() fsm.Body {
	switch d.of("operation", "operation", "operation", "window", "no window") {
	case "window":
		return &fsm.PutRebootWindow{Window: &operation.RebootWindow{From: d.count(8), Until: 60, Zone: "UTC"}}
	case "no window":
		return &fsm.PutRebootWindow{}
	}
	op := operation.Operation{ID: d.of("a", "b", "c"), Namespace: d.of("default", ""), Holds: []string{d.of("x", "y")}}
	if d.yes() {
		return &fsm.BeginOperation{Operation: op, Replaces: []string{d.of("a", "none")}}
	}
	op.Status, op.ModifyIndex = operation.Status(d.of("running", "undoing", "done")), uint64(d.count(8))
	return &fsm.UpdateOperation{Operation: op}
}

// A token may restore a snapshot, but only root may set the window.
func TestRewindKeepsTheRebootWindow(t *testing.T) {
	nightly := &operation.RebootWindow{From: 60, Until: 120, Zone: "UTC"}
	for _, live := range []*operation.RebootWindow{nil, nightly} {
		m := newMachine(t)
		m.found("ours")
		m.must(&fsm.FeatureLevel{Level: feature.Newest})
		m.must(&fsm.PutRebootWindow{Window: &operation.RebootWindow{From: 600, Until: 660, Zone: "UTC"}})
		saved := m.restored()
		m.must(&fsm.PutRebootWindow{Window: live})
		got, err := m.rewound(saved)
		if err != nil {
			t.Fatal(err)
		}
		if window := got.RebootWindow(); window.String() != live.String() {
			t.Errorf("the window is %s, want %s", window, live)
		}
	}
}

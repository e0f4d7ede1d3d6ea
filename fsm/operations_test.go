package fsm_test

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/operation"
)

// operating draws the beginning or the progress of an operation.
func (d draw) operating() fsm.Body {
	op := operation.Operation{ID: d.of("a", "b", "c"), Namespace: d.of("default", ""), Holds: []string{d.of("x", "y")}}
	if d.yes() {
		return &fsm.BeginOperation{Operation: op, Replaces: []string{d.of("a", "none")}}
	}
	op.Status, op.ModifyIndex = operation.Status(d.of("running", "undoing", "done")), uint64(d.count(8))
	return &fsm.UpdateOperation{Operation: op}
}

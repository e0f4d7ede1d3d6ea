package model_test

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

func TestCallsWithAndWithoutALevel(t *testing.T) {
	unknown := &model.Allocation{ClientStatus: model.ClientUnknown}
	pending := &model.AllocUpdate{ClientStatus: model.ClientPending}
	if unknown.Reconnects(pending) || !model.ClientStatusReportable(model.ClientUnknown, model.ClientRunning) {
		t.Error("without a level, want that an unknown allocation may become running, but not pending")
	}
	if !unknown.Reconnects(pending, feature.Pending) || !model.ClientStatusReportable(model.ClientUnknown, model.ClientPending, feature.Pending) {
		t.Error("at the level Pending, want that an unknown allocation may become pending")
	}
}

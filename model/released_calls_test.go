package model

import (
	"testing"

	"github.com/steppe-project/steppe/model/feature"
)

func TestCallsWithAndWithoutALevel(t *testing.T) {
	unknown := &Allocation{ClientStatus: ClientUnknown}
	pending := &AllocUpdate{ClientStatus: ClientPending}
	if unknown.Reconnects(pending) || !ClientStatusReportable(ClientUnknown, ClientRunning) {
		t.Error("without a level, want that an unknown allocation may become running, but not pending")
	}
	if !unknown.Reconnects(pending, feature.Pending) || !ClientStatusReportable(ClientUnknown, ClientPending, feature.Pending) {
		t.Error("at the level Pending, want that an unknown allocation may become pending")
	}
}

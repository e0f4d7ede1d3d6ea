package admit

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestBoundServices(t *testing.T) {
	long := strings.Repeat("x", maxReportedBytes)
	up := &model.AllocUpdate{Services: []*model.AllocService{nil, {Name: "huge", Tags: []string{long}},
		{Name: "loud", Checks: []*model.CheckState{nil, {Output: long}}}}}
	got := boundServices(up)
	if len(got.Services) != 1 || len(got.Services[0].Checks[0].Output) != maxCheckOutput || !strings.Contains(got.ClientDescription, "not registered") {
		t.Errorf("kept %d services, and said %q", len(got.Services), got.ClientDescription)
	}
	if up.Services[2].Checks[1].Output != long {
		t.Error("the node's report was changed")
	}
}

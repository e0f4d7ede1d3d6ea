package alloc

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestClosedGateKeepsAPodUnready(t *testing.T) {
	as := allocation(1, model.JobTypeService, plainTask("web"))
	groupOf(as).Meta = map[string]string{model.MetaReadinessGates: "example.test/ready"}
	r := &Runner{services: services{assigned: as}}
	if got := r.services.probeStatus(); got != model.CheckPending || r.checkHealth().failing == "" {
		t.Errorf("got %q and %+v, want neither traffic nor health", got, r.checkHealth())
	}
	as.Alloc.Pod = &model.AllocPod{Conditions: []string{"example.test/ready"}}
	if got := r.services.probeStatus(); got != model.CheckPassing || r.checkHealth().failing != "" {
		t.Errorf("got %q and %+v once the gate is open", got, r.checkHealth())
	}
}

package alloc

import (
	"testing"
	"time"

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

func TestPodHasItsOwnTimeToStop(t *testing.T) {
	as, deps := allocation(1, model.JobTypeService, plainTask("web")), &Deps{MaxKillTimeout: time.Second, MaxPodKillTimeout: time.Hour}
	plain := deps.maxKill(as)
	as.Alloc.Pod = &model.AllocPod{}
	if pod := deps.maxKill(as); plain != time.Second || pod != time.Hour {
		t.Errorf("got %v for a job file and %v for a pod", plain, pod)
	}
}

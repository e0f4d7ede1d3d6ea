package admit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestFileKeepsPodSecurity(t *testing.T) {
	for want, meta := range map[string]map[string]string{"restricted": nil, "privileged": {tenancy.PodSecurityEnforce: "privileged"}} {
		s := bounded(tenancy.Namespace{Meta: map[string]string{tenancy.PodSecurityEnforce: "restricted"}})
		_, err := msg.NamespaceUpsert.Call(t.Context(), s.call, &msg.NamespaceUpsertRequest{Tenant: &tenancy.Namespace{Name: "default", Meta: meta}})
		if got := s.Store.Snapshot().Namespace("default").Meta[tenancy.PodSecurityEnforce]; got != want || err != nil {
			t.Errorf("with the meta %v: level = %q (%v), want %q", meta, got, err, want)
		}
	}
}

func TestStoredJobGetsNoNewBackend(t *testing.T) {
	s := bounded(tenancy.Namespace{})
	run := func(port string, want model.Code) {
		t.Helper()
		job := web()
		job.TaskGroups[0].Services = []*model.Service{{Name: "web", Address: "192.0.2.1", PortLabel: port}}
		if _, err := msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: job}); model.CodeOf(err) != want {
			t.Errorf("port %s: got %v, want the code %q", port, err, want)
		}
	}
	run("9000", "")
	s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: &tenancy.Capabilities{OutsideBackends: []string{"none"}}}})
	run("9000", "")
	run("9001", model.CodeInvalid)
}

func TestUpdateWithoutDeploymentWarnsWhereImagesAreSigned(t *testing.T) {
	s := bounded(tenancy.Namespace{})
	rule := &tenancy.Capabilities{SignedImages: &tenancy.SignedImages{TrustBuilds: true}}
	s.Must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "default", Capabilities: rule}})
	for parallel, want := range []bool{true, false} {
		job := web()
		job.Namespace = "default"
		job.TaskGroups[0].Update = &model.UpdateStrategy{MaxParallel: parallel}
		if got := ruleWarnings(s.Store.Snapshot(), job); strings.Contains(fmt.Sprint(got), "max_parallel") != want {
			t.Errorf("with max_parallel = %d, the warnings are %q", parallel, got)
		}
	}
}

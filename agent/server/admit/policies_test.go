package admit

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

func TestAdmissionOfPolicies(t *testing.T) {
	s := newStage()
	register := func(mode string) (*msg.JobRegisterResponse, error) {
		job := web()
		g := job.TaskGroups[0]
		g.Networks = []*model.NetworkResource{{Mode: mode}}
		g.NetworkPolicy = &model.NetworkPolicy{Inbound: &model.NetworkRules{Allow: []*model.NetworkRule{{Job: "nobody"}}}}
		return msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: job})
	}
	_, err := register("bridge")
	expectRefusal(t, err, "run steppe network enable")
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.On}), "")
	for _, mode := range []string{"host", "cni/lan"} {
		_, err = register(mode)
		expectRefusal(t, err, `mode = "bridge"`)
	}
	resp, err := register("bridge")
	if err != nil || !strings.Contains(resp.Warnings, `inbound rule 1, allow { job = "nobody" }, allows nothing now`) {
		t.Fatalf("%+v, %v", resp, err)
	}
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.Off}), `"job/web/g" in namespace "default": run its job without`)
	s.Must(&fsm.DeregisterJob{Namespace: "default", ID: "web"})
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.Off}), "steppe job delete -namespace default web")
	s.Must(&fsm.DeregisterJob{Namespace: "default", ID: "web", Purge: true})
	expectRefusal(t, s.setMesh(t, mesh.Config{Mode: mesh.Off}), "")
}

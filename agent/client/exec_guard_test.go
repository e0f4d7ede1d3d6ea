package client

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/plugins"
)

func TestExecWithoutIsolationNeedsMore(t *testing.T) {
	for _, c := range []struct {
		isolation plugins.FSIsolation
		config    map[string]any
		open      bool
	}{
		{plugins.FSNone, nil, true}, {plugins.FSImage, nil, false}, {plugins.FSImage, map[string]any{"privileged": false}, false},
		{plugins.FSImage, map[string]any{"privileged": "true"}, true}, {plugins.FSImage, map[string]any{"pid_mode": "host"}, true},
	} {
		a := &msg.AssignedAlloc{Alloc: &model.Allocation{Namespace: "ns"},
			Job: &model.Job{TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{{Name: "t", Config: c.config}}}}}}
		for has, may := range map[acl.Capability]bool{acl.AllocExec: !c.open, acl.AllocNodeExec: true} {
			who := &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: "ns", Capabilities: []acl.Capability{has}}}}
			if err := mayEnter(rpc.WithPrincipal(t.Context(), who), a, "t", c.isolation, &model.Node{}); (err == nil) != may {
				t.Errorf("%+v with %s: %v", c, has, err)
			}
		}
	}
}

func TestExecWithTheAgentsDefaultPIDMode(t *testing.T) {
	a := &msg.AssignedAlloc{Alloc: &model.Allocation{Namespace: "ns"},
		Job: &model.Job{TaskGroups: []*model.TaskGroup{{Tasks: []*model.Task{{Name: "t", Driver: "exec"}}}}}}
	who := &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: "ns", Capabilities: []acl.Capability{acl.AllocExec}}}}
	for allows, may := range map[string]bool{"cap_chown": true, "host_pid,cap_chown": false} {
		node := &model.Node{Attributes: map[string]string{"driver.exec.allows": allows}}
		if err := mayEnter(rpc.WithPrincipal(t.Context(), who), a, "t", plugins.FSChroot, node); (err == nil) != may {
			t.Errorf("%s: %v", allows, err)
		}
	}
}

func TestNoErrorAllowsAnExecUser(t *testing.T) {
	who := &acl.Principal{Rules: acl.Rules{{Resource: acl.Namespace, Name: "ns", Capabilities: []acl.Capability{acl.AllocExec}}}}
	ctx, a := rpc.WithPrincipal(t.Context(), who), &model.Allocation{Namespace: "ns"}
	for _, code := range []model.Code{
		model.CodeInvalid, model.CodeNotFound, model.CodeConflict, model.CodeDenied, model.CodeUnavailable, model.CodeNotLeader, model.CodeInternal,
	} {
		if judgeExecUser(ctx, a, "root", model.Errorf(code, "unknown call")) == nil {
			t.Errorf("an error with the code %q allows the user", code)
		}
	}
	if err := judgeExecUser(ctx, a, "root", nil); err != nil {
		t.Errorf("a user that the server allows: %v", err)
	}
}

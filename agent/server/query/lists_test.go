package query

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/sets"
)

func TestOnlyAReaderOfJobsGetsTheirSpecs(t *testing.T) {
	s := newStage()
	s.job(model.DefaultNamespace, "web", nil)
	q := New(Config{Store: s.Store, Consensus: s.Log})
	for capability, gets := range map[acl.Capability]bool{acl.ListJobs: false, acl.ReadJob: true} {
		rule := acl.Rule{Resource: acl.Namespace, Name: model.DefaultNamespace, Capabilities: []acl.Capability{acl.ListJobs, capability}}
		ctx := rpc.WithPrincipal(t.Context(), &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{rule}})
		out, err := q.jobList(ctx, &msg.JobListRequest{WithSpec: true})
		if err != nil || len(out.Jobs) != 1 || (out.Jobs[0].Spec != nil) != gets {
			t.Errorf("with %s: %+v, %v", capability, out, err)
		}
	}
}

// The stage has no keys, so opening any of the variables would fail the test.
func TestAListOpensOnlyTheProjectsThatItsCallerMayRead(t *testing.T) {
	q := New(Config{Store: newStage().Store})
	who := &acl.Principal{Kind: acl.KindToken, Rules: acl.Rules{
		{Resource: acl.Variables, Name: model.DefaultNamespace, Path: "*", Capabilities: []acl.Capability{acl.List, acl.Read}},
		{Resource: acl.Variables, Name: model.DefaultNamespace, Path: sets.Projects + "*", Capabilities: []acl.Capability{acl.List}},
	}}
	list := []*model.Variable{{Namespace: model.DefaultNamespace, Path: "secret"}, {Namespace: model.DefaultNamespace, Path: sets.Projects + "shop"}}
	if err := q.openProjects(rpc.WithPrincipal(t.Context(), who), q.cfg.Store.Snapshot(), list); err != nil || len(list[0].Items)+len(list[1].Items) > 0 {
		t.Errorf("%+v, %v", list, err)
	}
}

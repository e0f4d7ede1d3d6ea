package identity

import (
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

func TestATaskIsDeniedTheForksOfADeniedNamespace(t *testing.T) {
	store, parent := state.New(), &tenancy.Namespace{Name: "prod"}
	fork := repos.NamespaceBelow(parent, "fork-1--shop--prod", "", (&repos.Fork{Parent: "prod", App: "shop"}).Meta(parent))
	x := store.Begin(1)
	x.Do(func() error {
		x.Put(parent)
		x.Put(fork)
		x.Put(&acl.Policy{Name: "bot", JobACL: &acl.Workload{Namespace: "tools", JobID: "bot"}, Parsed: acl.Rules{
			{Resource: acl.Namespace, Name: "*", Capabilities: []acl.Capability{acl.ReadJob}},
			{Resource: acl.Namespace, Name: "prod", Capabilities: []acl.Capability{acl.Deny}},
		}})
		return nil
	})
	x.Publish()
	who := Of(store.Snapshot(), &model.Allocation{Namespace: "tools", JobID: "bot", Job: &model.Job{}}, "t")
	if who.May(acl.Namespace, fork.Name, acl.ReadJob) || !who.May(acl.Namespace, "staging", acl.ReadJob) {
		t.Errorf("its rules are %v", who.Rules)
	}
}

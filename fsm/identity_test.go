package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
)

func teamMay(snap *state.Snapshot, c acl.Capability) bool {
	return (&acl.Principal{Rules: snap.InForce(snap.ACLPolicy("team").Parsed)}).May(acl.Namespace, "team", c)
}

func TestOlderStateKeepsItsRights(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	rules := acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: []acl.Capability{acl.ReadJob}}}
	m.must(&fsm.FeatureLevel{Level: levelOperations}, &fsm.EnableACL{}, createTeam())
	m.must(&fsm.PutACL{Row: acl.Row{Policy: &acl.Policy{Name: "team", Parsed: rules}}})
	saved := m.restored()
	if id := m.snap().NamespaceID("team"); id != "" {
		t.Errorf("the ID %s is written while older servers would drop it", id)
	}
	m.must(&fsm.FeatureLevel{Level: levelGates})
	id := m.snap().NamespaceID("team")
	if id == "" || !teamMay(m.snap(), acl.ReadJob) || !teamMay(m.snap(), acl.ReadCrashes) {
		t.Errorf("after the upgrade, the ID is %q and the rules are %v", id, m.snap().ACLPolicy("team").Parsed)
	}
	if snap, err := m.rewound(saved); err != nil || snap.NamespaceID("team") != id || !teamMay(snap, acl.ReadJob) {
		t.Errorf("a snapshot from before the upgrade has another namespace (%v)", err)
	}
	m.must(&fsm.DeleteNamespace{Name: "team"})
	m.must(createTeam())
	if teamMay(m.snap(), acl.ReadJob) {
		t.Error("the policy has passed to the next namespace of its name")
	}
	if snap, err := m.rewound(saved); err != nil || !teamMay(snap, acl.ReadJob) {
		t.Errorf("the restored namespace has lost its team (%v)", err)
	}
}

func TestNamespaceThatWasDeletedBeforeTheUpgradeKeepsItsTeam(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	rules := acl.Rules{{Resource: acl.Namespace, Name: "team", Capabilities: []acl.Capability{acl.ReadJob}}}
	m.must(&fsm.FeatureLevel{Level: levelOperations}, &fsm.EnableACL{}, createTeam())
	m.must(&fsm.PutACL{Row: acl.Row{Policy: &acl.Policy{Name: "team", Parsed: rules}}})
	m.must(&fsm.DeleteNamespace{Name: "team"})
	m.must(&fsm.FeatureLevel{Level: levelGates})
	m.must(createTeam())
	if teamMay(m.snap(), acl.ReadJob) {
		t.Error("the earlier team reads the new namespace")
	}
}

package proposal

import (
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// ConfinedNamespace returns the commands that write the namespace of a preview or fork with its network policies. They belong into
// one entry, so that nothing ever runs there unconfined. allowed has the destinations that the user has named for a fork.
func ConfinedNamespace(snap *state.Snapshot, ns *tenancy.Namespace, allowed []*model.NetworkRule) []fsm.Body {
	commands := []fsm.Body{&fsm.UpsertNamespace{Namespace: ns}}
	add := func(name string, subject policy.Subject, allow ...*model.NetworkRule) {
		rules := model.NetworkPolicy{Outbound: &model.NetworkRules{Allow: allow}}
		commands = append(commands, &fsm.PutNetworkPolicy{Policy: policy.Policy{Namespace: ns.Name, Name: name, Subject: subject, Rules: rules}})
	}
	own, internet := &model.NetworkRule{Job: policy.Any}, repos.InternetRules(snap.MeshConfig().Range)
	switch {
	case repos.IsFork(ns):
		add("fork", policy.Subject{}, own)
		if len(allowed) > 0 { // a copied database has its original's subscriptions, and would take rows away from it
			add("fork-allow", policy.Subject{Labels: "!" + apps.MetaDatabase}, allowed...)
		}
	case ns.Meta[repos.MetaClosed] != "":
		add("preview", policy.Subject{}, own)
		add("preview-builds", policy.Subject{Group: builds.Task}, internet...)
	default:
		add("preview", policy.Subject{}, append([]*model.NetworkRule{own}, internet...)...)
	}
	return commands
}

package identity

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/repos"
)

// RulesOf returns the rules of a token's policies and roles, as they apply now.
func RulesOf(snap *state.Snapshot, t *acl.Token) acl.Rules {
	return withCopies(snap, ownRules(snap, t))
}

// withCopies extends the rules for a namespace to the previews and forks of its apps.
func withCopies(snap *state.Snapshot, rules acl.Rules) acl.Rules {
	if len(rules) == 0 {
		return nil
	}
	all := withPreviews(snap, rules)
	for ns, parent := range snap.ForkNamespaces {
		all = append(all, rules.Inherited(parent, ns.Name)...)
	}
	return all
}

func ownRules(snap *state.Snapshot, t *acl.Token) (rules acl.Rules) {
	add := func(name string) {
		if p := snap.ACLPolicy(name); p != nil && rules == nil {
			rules = slices.Clip(p.Parsed)
		} else if p != nil {
			rules = append(rules, p.Parsed...)
		}
	}
	for _, name := range t.Policies {
		add(name)
	}
	for _, link := range t.Roles {
		if role := snap.ACLRole(link.ID); role != nil {
			for _, p := range role.Policies {
				add(p.Name)
			}
		}
	}
	return snap.InForce(rules)
}

// withPreviews extends the rules for a namespace to the previews of its apps, each of which is a namespace of its own.
func withPreviews(snap *state.Snapshot, rules acl.Rules) acl.Rules {
	if snap.Count(state.TableSources) == 0 {
		return slices.Clip(rules)
	}
	var scopes []string
	for _, r := range rules {
		switch {
		case !r.InNamespaces() || r.Name == "*" || slices.Contains(scopes, r.Name):
		case strings.Contains(r.Name, "*"):
			scopes = append(scopes, model.AllNamespaces)
		default:
			scopes = append(scopes, r.Name)
		}
	}
	if slices.Contains(scopes, model.AllNamespaces) {
		scopes = []string{""}
	}
	var added acl.Rules
	for _, scope := range scopes {
		for s := range snap.Sources(state.Range{Namespace: scope}) {
			for _, b := range s.Previews {
				if repos.OwnerOf(snap.Namespace(b.Namespace)) == s.Key() {
					added = append(added, rules.Inherited(s.Namespace, b.Namespace)...)
				}
			}
		}
	}
	return append(slices.Clip(rules), added...)
}

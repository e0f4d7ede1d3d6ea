package policy

import (
	"slices"

	registrationv1 "k8s.io/api/admissionregistration/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
)

var everything = registrationv1.RuleWithOperations{
	Operations: []registrationv1.OperationType{"*"},
	Rule:       registrationv1.Rule{APIGroups: []string{"*"}, APIVersions: []string{"*"}, Resources: []string{"*/*"}},
}

// Hooks returns what a policy or a binding matches, and what it excludes, in the form of webhooks, for an object of a given name.
// m may be nil, which matches all.
func Hooks(m *registrationv1.MatchResources, name string) (included, excluded *webhook.Hook) {
	included, excluded = new(webhook.Hook), new(webhook.Hook)
	if m == nil {
		m = &registrationv1.MatchResources{}
	}
	included.NamespaceSelector, included.ObjectSelector = m.NamespaceSelector, m.ObjectSelector
	included.MatchPolicy, excluded.MatchPolicy = m.MatchPolicy, m.MatchPolicy
	included.Rules, excluded.Rules = rulesFor(m.ResourceRules, name), rulesFor(m.ExcludeResourceRules, name)
	if len(m.ResourceRules) == 0 {
		included.Rules = append(included.Rules, everything)
	}
	return included, excluded
}

func rulesFor(named []registrationv1.NamedRuleWithOperations, name string) (rules []registrationv1.RuleWithOperations) {
	for _, r := range named {
		if len(r.ResourceNames) == 0 || slices.Contains(r.ResourceNames, name) {
			rules = append(rules, r.RuleWithOperations)
		}
	}
	return rules
}

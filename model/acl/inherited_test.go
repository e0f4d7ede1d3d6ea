package acl

import "testing"

func TestInherited(t *testing.T) {
	const fork = "fork-blog--shop--prod"
	grant := func(pattern string) Rules {
		return Rules{
			{Resource: Namespace, Name: pattern, Capabilities: []Capability{ReadJob}},
			{Resource: Variables, Name: pattern, Path: "db/*", Capabilities: []Capability{Read}},
		}
	}
	deny := func(pattern string) Rule {
		return Rule{Resource: Namespace, Name: pattern, Capabilities: []Capability{Deny}}
	}
	for why, c := range map[string]struct {
		rules Rules
		want  bool
	}{
		"the parent":            {grant("prod"), true},
		"all":                   {grant("*"), true},
		"all but the parent":    {append(grant("*"), deny("prod")), false},
		"all forks":             {grant("fork-*"), true},
		"no forks":              {append(grant("prod"), deny("fork-*")), false},
		"a grant by chance":     {grant("*blog*"), false},
		"a pattern for both":    {grant("*prod"), true},
		"an exception from one": {append(grant("*prod"), deny("prod")), false},
		"a denial by chance":    {append(grant("*"), deny("*-prod")), false},
	} {
		who := &Principal{Rules: append(c.rules, c.rules.Inherited("prod", fork)...)}
		if jobs, secrets := who.May(Namespace, fork, ReadJob), who.MayVariable(fork, "db/password", Read); jobs != c.want || secrets != c.want {
			t.Errorf("%s: reads jobs: %v, secrets: %v", why, jobs, secrets)
		}
	}
}

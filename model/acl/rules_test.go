package acl

import "testing"

func rule(resource Resource, name, path string, c ...Capability) Rule {
	return Rule{Resource: resource, Name: name, Path: path, Capabilities: c}
}

func TestClosestRuleCounts(t *testing.T) {
	p := Principal{Rules: Rules{
		rule(Namespace, "*", "", ReadJob), rule(Namespace, "prod-*", "", Deny), rule(Namespace, "prod-*", "", ReadJob),
		rule(Namespace, "prod-*-api", "", ReadJob), rule(Namespace, "web*", "", ReadJob), rule(Namespace, "web", "", ListJobs),
	}}
	for name, want := range map[string]bool{"dev": true, "prod-db": false, "prod-eu-api": true, "prod-api": false, "web": false, "webs": true} {
		if got := p.May(Namespace, name, ReadJob); got != want {
			t.Errorf("%s: %v", name, got)
		}
	}
	if p.May(Node, "", Read) || p.May(Namespace, "prod-db", "") || !p.May(Namespace, "web", "") {
		t.Error("another resource, or any capability")
	}
}

func TestVariablesOfWorkloads(t *testing.T) {
	p := Principal{Workload: &Workload{"ns", "web", "g", "t"}}
	expect := func(paths map[string]bool) {
		t.Helper()
		for path, want := range paths {
			if got := p.MayVariable("ns", path, Read); got != want || p.MayVariable("ns", path, Write) || p.MayVariable("other", path, Read) {
				t.Errorf("%s: reads: %v", path, got)
			}
		}
	}
	expect(map[string]bool{"nomad/jobs": true, "nomad/jobs/web/g/t": true, "nomad/jobs/web/h": false, "nomad/jobs/webs": false, "config": true})
	p.Rules = Rules{rule(Variables, "ns", "shared/*", Read)}
	expect(map[string]bool{"nomad/jobs/web": true, "config": false, "shared/a": true})
	p.Workload.JobID = "web/g"
	expect(map[string]bool{"nomad/jobs/web/g": false})
	p.Rules = append(p.Rules, rule(Namespace, "*", "", Deny))
	expect(map[string]bool{"shared/a": false})
}

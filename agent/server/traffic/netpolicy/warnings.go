package netpolicy

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

// maxWarnings bounds the warnings of one kind.
const maxWarnings = 10

func bounded(warnings []string) []string {
	if len(warnings) <= maxWarnings {
		return warnings
	}
	return append(warnings[:maxWarnings], fmt.Sprintf("and %d more like these", len(warnings)-maxWarnings))
}

// Status describes a stored policy. A caller that may not read the policy's namespace gets only the policy itself, without its effects.
func (v *View) Status(p *policy.Policy) *policy.Status {
	s := &policy.Status{Policy: p}
	subject, err := p.Selector()
	if err != nil || !v.mayRead(p.Namespace) {
		return s
	}
	var unguarded []string
	seen := map[string]bool{}
	for a := range v.snap.Allocs(state.Range{Namespace: p.Namespace}) {
		if a.ClientTerminal() || a.Job.Group(a.TaskGroup) == nil || !subject.Matches(v.instance(a, a.Job)) {
			continue
		}
		why, _ := reach.Outside(a.Job.Group(a.TaskGroup))
		s.Instances = append(s.Instances, &policy.Selected{AllocID: a.ID, Name: a.Name, NodeName: a.NodeName, Unguarded: why})
		if why == "" {
			continue
		}
		if text := fmt.Sprintf("instances of %s.%s are not guarded: %s", a.JobID, a.TaskGroup, why); !seen[text] {
			seen[text] = true
			unguarded = append(unguarded, text)
		}
	}
	for job := range seq.Filter(v.snap.JobsWithFailover(), func(job *model.Job) bool { return job.Namespace == p.Namespace }) {
		for _, g := range job.TaskGroups {
			if bar := v.BarsFailover(job, g); bar != nil && bar.Name == p.Name {
				unguarded = append(unguarded, noFailover(job, g, p))
			}
		}
	}
	if found, _ := v.search(subject, []string{p.Namespace}); !found {
		s.Warnings = append(s.Warnings, fmt.Sprintf("the policy applies to nothing now: no group matches %s", p.Subject))
	}
	s.Warnings = slices.Concat(s.Warnings, bounded(v.idleRules(p)), bounded(unguarded))
	return s
}

// JobWarnings returns what the submitter of a job, which is stored already, should know about policies.
func (v *View) JobWarnings(job *model.Job) []string {
	if !v.snap.HasNetworkPolicies() || !v.mayRead(job.Namespace) {
		return nil
	}
	var warnings []string
	for _, g := range job.TaskGroups {
		if p := policy.OfGroup(job.Namespace, job.ID, g); p != nil {
			for _, text := range v.idleRules(p) {
				warnings = append(warnings, fmt.Sprintf("network_policy of group %q: %s", g.Name, text))
			}
		}
		if p := v.BarsFailover(job, g); p != nil {
			warnings = append(warnings, noFailover(job, g, p))
		}
		why, _ := reach.Outside(g)
		if why == "" {
			continue
		}
		self := v.groupEnd(job, g).self
		inbound, _ := v.written(job.Namespace).For(self, policy.Inbound)
		outbound, _ := v.written(job.Namespace).For(self, policy.Outbound)
		if all := slices.Concat(inbound, outbound); len(all) > 0 {
			warnings = append(warnings, fmt.Sprintf("network policy %q does not guard group %q: %s", all[0].Name, g.Name, why))
		}
	}
	return bounded(warnings)
}

// BarsFailover returns a policy that keeps a group's services from failing over, or nil. The other region sees only the
// addresses of this one's nodes, so it would admit the clients that the policy shuts out.
func (v *View) BarsFailover(job *model.Job, g *model.TaskGroup) *policy.Policy {
	if !g.HasFailover() {
		return nil
	}
	if inbound, _ := v.written(job.Namespace).For(v.groupEnd(job, g).self, policy.Inbound); len(inbound) > 0 {
		return inbound[0]
	}
	return nil
}

func noFailover(job *model.Job, g *model.TaskGroup, p *policy.Policy) string {
	return fmt.Sprintf("the services of %s.%s do not fail over, because another region cannot enforce network policy %q", job.ID, g.Name, p.Name)
}

// idleRules describes the rules that match no instance.
func (v *View) idleRules(p *policy.Policy) []string {
	var warnings []string
	for at, source := range p.EachRule {
		r, _, err := policy.ParseRule(p.Namespace, source)
		if err != nil || r.Selector == nil {
			continue
		}
		if why := v.whyIdle(p.Namespace, r); why != "" {
			warnings = append(warnings, fmt.Sprintf("%s, %s, allows nothing now: %s", at, policy.Text(source), why))
		}
	}
	return warnings
}

func (v *View) whyIdle(own string, r *policy.Rule) string {
	name := cmp.Or(r.Source.Namespace, own)
	namespaces := []string{name}
	where := fmt.Sprintf("namespace %q", name)
	switch {
	case name == policy.Any || r.Source.Namespace == "" && r.Source.NamespaceLabels != "":
		namespaces = v.readableNamespaces()
		where = "any namespace that you may read"
	case !v.mayRead(name):
		return ""
	case v.snap.Namespace(name) == nil:
		return "there is no " + where
	}
	found, outside := v.search(r.Selector, namespaces)
	switch {
	case !found:
		return "no group in " + where + " matches it"
	case outside != nil:
		return fmt.Sprintf("only a cidr matches %s, because %s", outside.name, outside.outside)
	}
	return ""
}

func (v *View) readableNamespaces() []string {
	var names []string
	for n := range v.snap.Namespaces(state.Range{}) {
		if v.mayRead(n.Name) {
			names = append(names, n.Name)
		}
	}
	return names
}

// search reports whether a selector matches any group, or a whole namespace, even one without jobs. If it matches only groups
// outside the cluster's network, search also returns one of them.
func (v *View) search(s *policy.Selector, namespaces []string) (found bool, outside *end) {
	for _, name := range namespaces {
		if s.Matches(v.instance(&model.Allocation{Namespace: name}, &model.Job{})) {
			return true, nil
		}
		for _, e := range v.groupsOf(name) {
			if !s.Matches(e.self) {
				continue
			}
			if e.Instance != nil {
				return true, nil
			}
			outside = e
		}
	}
	return outside != nil, outside
}

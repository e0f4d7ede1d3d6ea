// Package converttest lets the converters' tests check which connections converted files allow.
package converttest

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/api/jobspec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/verdict"
)

// Check fails a test unless each connection is allowed, or refused if it begins with "!". Connections are separated
// by spaces, and written FROM>TO:PORT/PROTOCOL. An end is an address, a job of the default namespace or
// NAMESPACE/JOB. The protocol is TCP if it is left out.
func Check(t *testing.T, r *convert.Result, connections string) {
	t.Helper()
	var policies []*policy.Policy
	for _, p := range r.Policies {
		if err := p.Validate(); err != nil {
			t.Error(err)
		}
		policies = append(policies, &p.Policy)
	}
	all := reach.Rules{Policies: policy.NewSet(slices.Values(policies)), Boundaries: &reach.Boundaries{Enforced: true}}
	for text := range strings.FieldsSeq(connections) {
		rest, refused := strings.CutPrefix(text, "!")
		source, rest, _ := strings.Cut(rest, ">")
		target, port, _ := strings.Cut(rest, ":")
		ports, err := policy.ParsePorts(port)
		if err != nil {
			t.Fatal(err)
		}
		consents := func(own *reach.Target, other policy.End, d policy.Direction) bool {
			if own == nil {
				return true
			}
			restricting, rules := all.For(own, d)
			return restricting == nil || slices.ContainsFunc(rules, func(r *policy.Rule) bool { return r.Allows(other, ports[0].Protocol, ports[0].First) })
		}
		from, caller := end(t, r, source)
		to, receiver := end(t, r, target)
		if allowed := consents(caller, to, policy.Outbound) && consents(receiver, from, policy.Inbound); allowed == refused {
			t.Errorf("%s: allowed is %v", text, allowed)
		}
	}
}

func end(t *testing.T, r *convert.Result, name string) (policy.End, *reach.Target) {
	t.Helper()
	if address, err := netip.ParseAddr(name); err == nil {
		return policy.End{Address: address}, nil
	}
	for _, j := range r.Jobs {
		if strings.TrimPrefix(j.Namespace+"/"+j.ID, model.DefaultNamespace+"/") != name {
			continue
		}
		file, err := jobspec.Parse(j.ID+".hcl", j.HCL, jobspec.Options{})
		if err != nil {
			t.Fatal(err)
		}
		a := &model.Allocation{Namespace: j.Namespace, JobID: j.ID, TaskGroup: file.Job.TaskGroups[0].Name}
		if !verdict.IsCompose(file.Job) {
			a.Pod = &model.AllocPod{}
		}
		target := reach.TargetOf(a, file.Job)
		target.NamespaceLabels = r.NamespaceLabels[j.Namespace]
		return policy.End{Instance: target.Instance, Address: netip.MustParseAddr("10.208.0.2")}, target
	}
	t.Fatalf("there is no job %q", name)
	return policy.End{}, nil
}

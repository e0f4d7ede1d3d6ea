// Package converttest lets the converters' tests check which connections the converted network policies allow.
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
	set := policy.NewSet(slices.Values(policies))
	for text := range strings.FieldsSeq(connections) {
		rest, refused := strings.CutPrefix(text, "!")
		source, rest, _ := strings.Cut(rest, ">")
		target, port, _ := strings.Cut(rest, ":")
		ports, err := policy.ParsePorts(port)
		if err != nil {
			t.Fatal(err)
		}
		consents := func(own, other policy.End, d policy.Direction) bool {
			if own.Instance == nil {
				return true
			}
			restricting, rules := set.For(own.Instance, d)
			return restricting == nil || slices.ContainsFunc(rules, func(r *policy.Rule) bool { return r.Allows(other, ports[0].Protocol, ports[0].First) })
		}
		from, to := end(t, r, source), end(t, r, target)
		if allowed := consents(from, to, policy.Outbound) && consents(to, from, policy.Inbound); allowed == refused {
			t.Errorf("%s: allowed is %v", text, allowed)
		}
	}
}

func end(t *testing.T, r *convert.Result, name string) policy.End {
	t.Helper()
	if address, err := netip.ParseAddr(name); err == nil {
		return policy.End{Address: address}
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
		i := policy.InstanceOf(a, file.Job, func(string) bool { return true })
		i.NamespaceLabels = r.NamespaceLabels[j.Namespace]
		return policy.End{Instance: i, Address: netip.MustParseAddr("10.208.0.2")}
	}
	t.Fatalf("there is no job %q", name)
	return policy.End{}
}

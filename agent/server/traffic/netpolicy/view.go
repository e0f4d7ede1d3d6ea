// Package netpolicy says what network policies mean for the jobs in a state: which connections they allow, whom they
// guard, and which of their rules match nothing. Package model/policy decides, as it does on the nodes.
//
// Invariant: no answer depends on the jobs or policies of a namespace that the caller may not read.
//
// Example:
//
//	e, err := netpolicy.NewView(ctx, snap).Explain("default", "web", "db:5432")
package netpolicy

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

var readJob = rpc.Can(acl.Namespace, acl.ReadJob)

// View is a state as one caller may see it. It serves one request.
type View struct {
	snap *state.Snapshot
	who  *acl.Principal
	// Caches by namespace.
	sets   map[string]*policy.Set
	groups map[string][]*end
}

// NewView returns the view of the caller in ctx.
func NewView(ctx context.Context, snap *state.Snapshot) *View {
	return &View{snap: snap, who: rpc.PrincipalOf(ctx), sets: map[string]*policy.Set{}, groups: map[string][]*end{}}
}

func (v *View) mayRead(namespace string) bool { return readJob.Allows(v.who, namespace) }

// restrictions returns the policies that restrict an instance's incoming or outgoing traffic, and their rules.
func (v *View) restrictions(i *policy.Instance, d policy.Direction) ([]*policy.Policy, []*policy.Rule) {
	if v.sets[i.Namespace] == nil {
		v.sets[i.Namespace] = policy.NewSet(v.snap.NetworkPolicies(state.Range{Namespace: i.Namespace}))
	}
	return v.sets[i.Namespace].For(i, d)
}

// instance describes an allocation with all its labels.
func (v *View) instance(a *model.Allocation, job *model.Job) *policy.Instance {
	i := policy.InstanceOf(a, job, func(string) bool { return true })
	if n := v.snap.Namespace(a.Namespace); n != nil {
		i.NamespaceLabels = n.Meta
	}
	return i
}

// groupsOf returns the groups of a namespace's jobs, without addresses.
func (v *View) groupsOf(namespace string) []*end {
	if _, done := v.groups[namespace]; !done {
		var all []*end
		for job := range v.snap.Jobs(state.Range{Namespace: namespace}) {
			for _, g := range job.TaskGroups {
				all = append(all, v.groupEnd(job, g))
			}
		}
		v.groups[namespace] = all
	}
	return v.groups[namespace]
}

// Outside explains why network policies cannot apply to one of a group's tasks, or returns "". whole is true if they apply to
// none of its tasks.
func Outside(g *model.TaskGroup) (why string, whole bool) {
	if mode := g.NamedNetwork(); mode != "" {
		return "it uses the network " + mode, true
	}
	whole = true
	for _, t := range g.Tasks {
		f := tenancy.Footprint(g, t)
		if f.Network != footprint.HostNetwork {
			whole = false
		} else if why == "" {
			why = fmt.Sprintf("task %q uses the machine's network (%s)", t.Name, f.NetworkCause)
		}
	}
	return why, whole && why != ""
}

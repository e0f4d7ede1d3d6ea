// Package netpolicy says what network policies mean for the jobs in a state: which connections they allow, whom they
// guard, and which of their rules match nothing. Package model/reach decides, as it does on the nodes.
//
// Invariant: no answer depends on the jobs or policies of a namespace that the caller may not read.
//
// Example:
//
//	e, err := netpolicy.NewView(ctx, snap).Explain("default", "web", "db:5432")
package netpolicy

import (
	"context"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

var readJob = rpc.Can(acl.Namespace, acl.ReadJob)

// View is a state as one caller may see it. It serves one request.
type View struct {
	snap *state.Snapshot
	who  *acl.Principal
	// Caches by namespace.
	sets       map[string]*policy.Set
	groups     map[string][]*end
	boundaries func() *reach.Boundaries
}

// NewView returns the view of the caller in ctx.
func NewView(ctx context.Context, snap *state.Snapshot) *View {
	return &View{snap: snap, who: rpc.PrincipalOf(ctx), sets: map[string]*policy.Set{}, groups: map[string][]*end{},
		boundaries: sync.OnceValue(snap.Boundaries)}
}

func (v *View) mayRead(namespace string) bool { return readJob.Allows(v.who, namespace) }

// written returns the stored policies of a namespace.
func (v *View) written(namespace string) *policy.Set {
	if v.sets[namespace] == nil {
		v.sets[namespace] = policy.NewSet(v.snap.NetworkPolicies(state.Range{Namespace: namespace}))
	}
	return v.sets[namespace]
}

// rules returns those that hold for the instances of a namespace on a node, or on any node if nodeID is "".
func (v *View) rules(namespace, nodeID string) reach.Rules {
	r := reach.Rules{Policies: v.written(namespace), Boundaries: v.boundaries()}
	if n := v.snap.Node(nodeID); n != nil && (v.snap.MeshPeer(nodeID) == nil || !n.IsUpgraded()) {
		r.Boundaries = nil
	}
	return r
}

// restrictions returns the policies that restrict an instance's incoming or outgoing traffic, and their rules.
func (v *View) restrictions(e *end, d policy.Direction) ([]*policy.Policy, []*policy.Rule) {
	return v.rules(e.namespace, e.self.NodeID).For(e.target, d)
}

// target describes an allocation with all its labels.
func (v *View) target(a *model.Allocation, job *model.Job) *reach.Target {
	t := reach.TargetOf(a, job)
	if n := v.snap.Namespace(a.Namespace); n != nil {
		t.NamespaceLabels = n.Meta
	}
	return t
}

func (v *View) instance(a *model.Allocation, job *model.Job) *policy.Instance {
	return v.target(a, job).Instance
}

// Reach says who reaches an allocation: its tasks, its ports on the node, and the hosts of its group's routes.
func (v *View) Reach(a *model.Allocation) []model.Reach {
	if a.Job == nil || a.ClientTerminal() {
		return nil
	}
	all := v.rules(a.Namespace, a.NodeID).Answer(a)
	for e := range v.snap.RoutesOfJob(a.Namespace, a.JobID) {
		leadsHere := slices.ContainsFunc(a.Services, func(s *model.AllocService) bool { return slices.Contains(e.Services(), s.Name) })
		if e.Served() && e.Route.Closed == "" && leadsHere {
			seq.AddOnce(&all, model.Reach{At: e.Host, Who: string(reach.OfHost(e.Host))})
		}
	}
	return all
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

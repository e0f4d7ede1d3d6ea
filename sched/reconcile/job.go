package reconcile

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// reconciler holds the state of one reconciliation of a job.
type reconciler struct {
	in    Input
	out   *Output
	batch bool // completed instances are not replaced
	older map[versionKey]bool
	// deployment is the deployment of the current job version, or nil.
	deployment *model.Deployment
	// dropped has an allocation of each group that runs on although the job no longer has it.
	dropped []*model.Allocation
}

// versionKey identifies a group in one version of a job.
type versionKey struct {
	version, create uint64
	group           string
}

// Job compares a job's desired state with its allocations and returns the changes to make.
func Job(in Input) *Output {
	r := &reconciler{in: in, out: &Output{}, older: make(map[versionKey]bool)}
	if in.Job == nil || in.Job.Stop {
		r.stopAll()
		return r.out
	}
	if in.Job.IsTemplate() {
		return r.out
	}
	r.batch = in.Job.Type == model.JobTypeBatch || in.Job.Type == model.JobTypeSysbatch
	byGroup := r.byGroup()
	r.dropped = r.droppedGroups(byGroup)
	r.deploy(byGroup)
	if !r.keepsDropped() {
		r.dropped = nil
	}
	r.endGroups(byGroup, DescNotNeeded, func(group string) bool { return Find(in.Job, group) == nil && !r.isDropped(group) })
	for _, a := range r.dropped {
		sortByAge(byGroup[a.TaskGroup])
		r.out.Groups = append(r.out.Groups, r.group(Find(a.Job, a.TaskGroup), byGroup[a.TaskGroup]))
	}
	system := in.Job.Type == model.JobTypeSystem || in.Job.Type == model.JobTypeSysbatch
	for _, g := range in.Job.TaskGroups {
		allocs := byGroup[g.Name]
		sortByAge(allocs)
		switch {
		case system:
			r.out.Groups = append(r.out.Groups, r.system(g, allocs))
		case g.Stateful != nil:
			r.out.Groups = append(r.out.Groups, r.stateful(g, allocs))
		default:
			r.out.Groups = append(r.out.Groups, r.group(g, allocs))
		}
	}
	return r.out
}

// sortByAge orders allocations by creation, index and ID. The keys are copied first, because a group can have 100,000 allocations, and
// each look at one misses the cache and parses its name.
func sortByAge(allocs []*model.Allocation) {
	type keyed struct {
		created uint64
		index   int
		alloc   *model.Allocation
	}
	keys := seq.Map(allocs, func(a *model.Allocation) keyed { return keyed{a.CreateIndex, a.Index(), a} })
	slices.SortFunc(keys, func(a, b keyed) int {
		if order := cmp.Or(cmp.Compare(a.created, b.created), cmp.Compare(a.index, b.index)); order != 0 {
			return order
		}
		return strings.Compare(a.alloc.ID, b.alloc.ID)
	})
	for i, k := range keys {
		allocs[i] = k.alloc
	}
}

func (r *reconciler) byGroup() map[string][]*model.Allocation {
	out := make(map[string][]*model.Allocation)
	for _, a := range r.in.Allocs {
		out[a.TaskGroup] = append(out[a.TaskGroup], a)
	}
	return out
}

// endGroups stops the allocations of every group for which unwanted returns true.
func (r *reconciler) endGroups(byGroup map[string][]*model.Allocation, description string, unwanted func(group string) bool) {
	inOrder := seq.Select(seq.SortedKeys(byGroup), func(group string) bool { return unwanted(group) && r.ordered(group, byGroup[group]) })
	for _, a := range r.in.Allocs {
		switch {
		case !unwanted(a.TaskGroup):
		case a.ClientTerminal() && !a.ServerTerminal() && description == DescStopped:
			r.stop(Stop{Alloc: a, Description: description})
		case !slices.Contains(inOrder, a.TaskGroup):
			r.end(a, description)
		}
	}
	for _, group := range inOrder {
		r.stopOrdered(byGroup[group], description)
	}
}

// end stops an allocation, and marks it lost if its node is down or gone.
func (r *reconciler) end(a *model.Allocation, description string) {
	if a.ClientTerminal() {
		return
	}
	lost := r.lost(a)
	if lost != "" && r.defersLoss(a) {
		r.reevaluateAt(r.goneAt(a))
	} else if lost != "" {
		r.stop(Stop{Alloc: a, Description: lost, ClientStatus: model.ClientLost})
		return
	}
	if !a.ServerTerminal() {
		r.stop(Stop{Alloc: a, Description: description})
	}
}

// defersLoss reports whether marking an allocation on a lost node as lost has to wait. A stateful allocation is
// marked lost only once it has certainly stopped.
func (r *reconciler) defersLoss(a *model.Allocation) bool { return a.IsStateful() && r.mayStillRun(a) }

func (r *reconciler) stop(s Stop) { r.out.Stops = append(r.out.Stops, s) }

// lost returns the stop description for an allocation whose node is down or deleted, or "" if the node is up.
func (r *reconciler) lost(a *model.Allocation) string {
	n := r.in.Node(a.NodeID)
	switch {
	case n == nil:
		return DescNodeGone
	case n.Status == model.NodeStatusDown:
		return DescLost
	}
	return ""
}

// goneAt returns when an allocation has certainly stopped because its node enforces the group's
// stop_on_client_after. This applies if the node is down, or if the node has reconnected after the allocation was
// marked lost. The result is zero if there is no such deadline to wait for.
func (r *reconciler) goneAt(a *model.Allocation) time.Time {
	n, job := r.in.Node(a.NodeID), cmp.Or(a.Job, r.in.Job)
	g := Find(job, a.TaskGroup)
	if n == nil || g == nil {
		return time.Time{}
	}
	after := time.Duration(0)
	switch {
	case n.Status == model.NodeStatusDown:
		after = g.GoneAfter()
	case a.ClientStatus == model.ClientLost && a.ServerTerminal(): // marked lost by the servers, not by its node
		after = g.EndAfter()
	}
	if after == 0 {
		return time.Time{}
	}
	return r.in.Steady.After(time.Unix(n.StatusUpdatedAt, 0), after)
}

// mayStillRun reports whether an allocation on a lost or just reconnected node may still be running, because the
// deadline for its node to stop it has not passed.
func (r *reconciler) mayStillRun(a *model.Allocation) bool { return r.goneAt(a).After(r.in.Now) }

// current reports whether an allocation runs the current version of the job.
func (r *reconciler) current(a *model.Allocation) bool {
	return a.JobVersion == r.in.Job.Version && (a.Job == nil || a.Job.CreateIndex == r.in.Job.CreateIndex)
}

// outdated reports whether an allocation must be replaced, rather than updated in place, to run the current job
// version.
func (r *reconciler) outdated(a *model.Allocation) bool {
	if r.current(a) {
		return false
	}
	if a.Job == nil || a.Job.CreateIndex != r.in.Job.CreateIndex {
		return true
	}
	key := versionKey{a.JobVersion, a.Job.CreateIndex, a.TaskGroup}
	changed, known := r.older[key]
	if !known {
		changed = Changed(a.Job, r.in.Job, a.TaskGroup)
		r.older[key] = changed
	}
	return changed && (r.in.Resizes == nil || !r.in.Resizes(a))
}

// staysUntilReplaced reports whether an allocation that is marked for migration keeps running until its replacement
// can be placed. That is so during a drain whose deadline has not passed, and for an optional move.
func (r *reconciler) staysUntilReplaced(a *model.Allocation) bool {
	n := r.in.Node(a.NodeID)
	if n != nil && n.DrainStrategy != nil {
		return !n.DrainStrategy.Forced(r.in.Now)
	}
	return r.moveIsOptional(a)
}

// moveIsOptional reports whether an allocation may as well stay: it is being rebalanced or restarted, and its node is not draining.
func (r *reconciler) moveIsOptional(a *model.Allocation) bool {
	n := r.in.Node(a.NodeID)
	nodeStays := n != nil && n.DrainStrategy == nil
	return nodeStays && (a.Rebalancing() || a.HandingOver())
}

// moving reports whether an operator asked for a live allocation to be replaced. ForceReschedule is not checked,
// because it only applies to failed allocations.
func moving(a *model.Allocation) bool {
	return a.Migrating() || flag(a.DesiredTransition.Reschedule)
}

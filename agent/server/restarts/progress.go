package restarts

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/restart"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/exits"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxTroubled bounds the instances that go first. Any further ones keep their usual place.
const maxTroubled = 100

// progress is the operation's data.
type progress struct {
	restart.Request
	Jobs []string
	// Since is the log index at the start. Later allocations are new, and need no restart.
	Since uint64
	// Total counts the instances at the start, and Size those of one batch.
	Total, Size int
	// Troubled are the allocations that did not serve at the start.
	Troubled []string

	// Attempts are the present batch, and Last the position of its last instance. Begun counts the instances of all batches so far.
	Attempts []attempt `json:"Turns"`
	Last     *position
	Begun    int
}

// method is the way in which one instance restarts.
type method string

const (
	inPlace  method = "in place"
	handOver method = "hand over" // a successor starts first
	replace  method = "replace"   // it stops first
)

// attempt is the restart of one instance.
type attempt struct {
	AllocID string
	Method  method
	// Restarts has, for a restart in place, how often each task had restarted before.
	Restarts exits.Counts `json:",omitempty"`
	// Since is the log index at which the attempt began. Asked is set once the node or the scheduler has got the order.
	Since uint64
	Asked bool
}

// position orders the instances. It outlasts its allocation.
type position struct {
	Rank              int // 0 for a troubled one
	Job, Group        string
	Index             int
	NodeName, AllocID string
}

func (p position) compare(other position) int {
	return cmp.Or(
		cmp.Compare(p.Rank, other.Rank), strings.Compare(p.Job, other.Job), strings.Compare(p.Group, other.Group), cmp.Compare(p.Index, other.Index),
		strings.Compare(p.NodeName, other.NodeName), strings.Compare(p.AllocID, other.AllocID),
	)
}

func (p *progress) positionOf(a *model.Allocation) position {
	at := position{Rank: 1, Job: a.JobID, Group: a.TaskGroup, Index: a.Index(), NodeName: a.NodeName, AllocID: a.ID}
	if slices.Contains(p.Troubled, a.ID) {
		at.Rank = 0
	}
	return at
}

// noteTroubled finds the instances that do not serve. If they went last, the restart of a good one could leave none that serves.
func (p *progress) noteTroubled(snap *state.Snapshot, namespace string, now time.Time) {
	for _, a := range p.remaining(snap, namespace) {
		if len(p.Troubled) < maxTroubled && !verdict.Instance(snap, a, now).Reaches(verdict.Passing) {
			p.Troubled = append(p.Troubled, a.ID)
		}
	}
}

// remaining returns the allocations that have not been restarted, in order.
func (p *progress) remaining(snap *state.Snapshot, namespace string) (allocs []*model.Allocation) {
	positions := map[*model.Allocation]position{}
	for _, id := range p.Jobs {
		for a := range snap.AllocsByJob(namespace, id) {
			if a.CreateIndex > p.Since || !p.selects(a) || len(p.tasksOf(a)) == 0 {
				continue
			}
			if at := p.positionOf(a); p.Last == nil || at.compare(*p.Last) > 0 {
				allocs, positions[a] = append(allocs, a), at
			}
		}
	}
	slices.SortFunc(allocs, func(a, b *model.Allocation) int { return positions[a].compare(positions[b]) })
	return allocs
}

// selects reports whether the request is about an allocation, whatever its state.
func (p *progress) selects(a *model.Allocation) bool {
	hasTask := len(p.Tasks) == 0 || slices.ContainsFunc(p.Tasks, func(task string) bool { return a.TaskStates[task] != nil })
	return hasTask && allows(p.Groups, a.TaskGroup) && allows(p.Allocations, a.ID)
}

// allows reports whether a list that selects everything when it is empty has a name.
func allows(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }

// tasksOf returns the tasks of an allocation that can be restarted now, and are asked for.
func (p *progress) tasksOf(a *model.Allocation) []string {
	if a.Terminal() || a.ClientStatus == model.ClientUnknown {
		return nil
	}
	return seq.Select(seq.SortedKeys(a.TaskStates), func(task string) bool {
		return allows(p.Tasks, task) && (p.Reschedule || stateOf(a, task).State == model.TaskRunning)
	})
}

// stateOf returns what a node has reported of a task, which may be nothing.
func stateOf(a *model.Allocation, task string) *model.TaskState {
	return cmp.Or(a.TaskStates[task], &model.TaskState{})
}

// methodFor chooses the way in which an instance restarts.
func (p *progress) methodFor(snap *state.Snapshot, a *model.Allocation) method {
	startsFirst := reconcile.StartsFirst(a, snap.Job(a.Namespace, a.JobID)) && !a.Migrating() && cannotStart(a) == ""
	if startsFirst && !p.KeepsAllocations() && !snap.SchedulerConfig().RestoreHold {
		return handOver
	}
	return p.stopFirst()
}

// stopFirst is the method for an instance that has no successor beside it.
func (p *progress) stopFirst() method {
	if p.Reschedule {
		return replace
	}
	return inPlace
}

func (p *progress) attemptFor(snap *state.Snapshot, a *model.Allocation, how method) attempt {
	t := attempt{AllocID: a.ID, Method: how, Since: snap.Index()}
	if how == inPlace {
		t.Restarts = exits.Count(a, p.tasksOf(a))
	}
	return t
}

// cannotStart says why an instance's node expects a new one to fail, or returns "".
func cannotStart(a *model.Allocation) string {
	return standing.AllocNotice(standing.Stub(a), standing.CannotStart)
}

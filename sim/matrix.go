package sim

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// matrixFeatures are the matrix's columns: a name, and the event that is counted.
var matrixFeatures = [][2]string{
	{"service", "an instance of a service job is placed, or changes its status"},
	{"batch", "the same for a batch job"},
	{"system", "the same for a system job"},
	{"sysbatch", "the same for a sysbatch job"},
	{"deployment", "a deployment begins, goes on or ends"},
	{"system deployment", "an instance of a system job changes in a deployment"},
	{"canary", "a canary is placed, or changes its status"},
	{"reschedule", "a failed instance is replaced"},
	{"lost", "an instance is lost with its node"},
	{"migrate", "an instance is marked for migration"},
	{"drain", "a node's drain begins or ends"},
	{"rebalance", "an instance that was asked to move to a better node changes"},
	{"disconnect", "an instance of a group with stop_on_client_after changes"},
	{"unknown", "an instance becomes unknown with its node, or reconnects"},
	{"periodic", "a periodic job launches a child"},
	{"dispatch", "a parameterized job launches a child"},
	{"depends_on", "an instance of a job with dependencies changes"},
	{"stateful", "an instance of a stateful group changes"},
	{"gang", "an instance of a gang changes"},
	{"budget", "an instance of a group with a disruption budget changes"},
	{"time limit", "an instance exceeds its max_run_duration"},
	{"preemption", "an instance is preempted"},
	{"affinity, spread", "an instance of a group that prefers nodes is placed"},
	{"distinct", "an instance of a group with distinct_hosts or distinct_property is placed"},
	{"node pool", "an instance is placed in a pool other than the default"},
	{"namespace, quota", "an instance is placed in a namespace other than the default"},
}

// featuresOf returns the features that a change exercises.
func featuresOf(ch *state.Change) []string {
	switch after := ch.After.(type) {
	case *model.Deployment:
		return []string{"deployment"}
	case *model.Node:
		if before, ok := ch.Before.(*model.Node); ok && (before.DrainStrategy == nil) != (after.DrainStrategy == nil) {
			return []string{"drain"}
		}
	case *model.Job:
		switch {
		case ch.Before != nil || after.ParentID == "":
		case after.Dispatched:
			return []string{"dispatch"}
		default:
			return []string{"periodic"}
		}
	case *model.Allocation:
		before, _ := ch.Before.(*model.Allocation)
		return featuresOfAlloc(before, after)
	}
	return nil
}

func featuresOfAlloc(before, after *model.Allocation) []string {
	if after.Job == nil {
		return nil
	}
	g := after.Job.Group(after.TaskGroup)
	out := []string{after.Job.Type}
	note := func(is bool, feature string) {
		if is {
			out = append(out, feature)
		}
	}
	placed := before == nil
	note(after.Job.Type == model.JobTypeSystem && after.DeploymentID != "", "system deployment")
	note(after.IsCanary(), "canary")
	note(placed && after.RescheduleTracker != nil, "reschedule")
	note(after.ClientStatus == model.ClientLost && !placed && before.ClientStatus != model.ClientLost, "lost")
	note(!placed && (after.ClientStatus == model.ClientUnknown) != (before.ClientStatus == model.ClientUnknown), "unknown")
	note(!placed && !before.Migrating() && after.Migrating(), "migrate")
	note(after.Rebalancing(), "rebalance")
	note(after.Job.HasDependencies(), "depends_on")
	note(after.Overran(), "time limit")
	note(after.PreemptedByAllocation != "" && !placed && before.PreemptedByAllocation == "", "preemption")
	note(placed && after.Job.NodePool != model.DefaultNodePool, "node pool")
	note(placed && after.Namespace != model.DefaultNamespace, "namespace, quota")
	if g == nil {
		return out
	}
	note(g.Disconnect != nil && g.Disconnect.StopOnClientAfter > 0, "disconnect")
	note(g.Stateful != nil, "stateful")
	note(g.Gang != nil, "gang")
	note(g.DisruptionBudget != nil, "budget")
	note(placed && len(g.Affinities)+len(g.Spreads)+len(after.Job.Affinities)+len(after.Job.Spreads) > 0, "affinity, spread")
	note(placed && slices.ContainsFunc(slices.Concat(g.Constraints, after.Job.Constraints), func(c *model.Constraint) bool {
		return strings.HasPrefix(c.Operand, "distinct_")
	}), "distinct")
	return out
}

// Matrix counts how often each feature was exercised during each kind of fault.
type Matrix map[[2]string]int

// add counts each pair of a feature and a fault.
func (m Matrix) add(features, faults []string) {
	for _, feature := range features {
		for _, fault := range faults {
			m[[2]string{feature, fault}]++
		}
	}
}

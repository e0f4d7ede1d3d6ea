package model

import (
	"testing"
)

func TestOver(t *testing.T) {
	type evals = []*Evaluation
	eval := func(trigger, status string, made, changed uint64) *Evaluation {
		return &Evaluation{TriggeredBy: trigger, Status: status, CreateIndex: made, SnapshotIndex: made, ModifyIndex: changed}
	}
	yes := true
	first, node := eval(TriggerJobRegister, EvalComplete, 10, 11), eval(TriggerNodeUpdate, EvalPending, 30, 30)
	ended := Allocation{ClientStatus: ClientFailed, ModifyIndex: 20}
	forced := ended
	forced.DesiredTransition.ForceReschedule = &yes
	for name, c := range map[string]struct {
		alloc Allocation
		evals evals
		over  bool
	}{
		"a node joins":             {ended, evals{first, node}, true},
		"two nodes join":           {ended, evals{node, first, eval(TriggerNodeUpdate, EvalCancelled, 29, 31)}, true},
		"alloc stop after the end": {ended, evals{first, eval(TriggerAllocStop, EvalPending, 20, 20)}, true},
		"still runs":               {Allocation{ClientStatus: ClientRunning}, evals{first, node}, false},
		"forced":                   {forced, evals{first, node}, false},
		"a new version":            {ended, evals{eval(TriggerJobRegister, EvalComplete, 5, 6), node}, false},
		"waits for room":           {ended, evals{first, eval(TriggerQueuedAllocs, EvalBlocked, 11, 11), node}, false},
		"a retry was superseded":   {ended, evals{node, first, eval(TriggerRetryFailed, EvalCancelled, 20, 31)}, false},
		"half a plan was applied":  {ended, evals{first, eval(TriggerNodeUpdate, EvalPending, 19, 20)}, false},
	} {
		if got := (&Job{JobModifyIndex: 10}).ChildIsOver([]*Allocation{&c.alloc}, c.evals); got != c.over {
			t.Errorf("%s: over is %v", name, got)
		}
	}
}

package launch_test

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/launch"
)

func TestOver(t *testing.T) {
	type evals = []*model.Evaluation
	eval := func(trigger, status string, made, changed uint64) *model.Evaluation {
		return &model.Evaluation{TriggeredBy: trigger, Status: status, CreateIndex: made, SnapshotIndex: made, ModifyIndex: changed}
	}
	yes := true
	first, node := eval(model.TriggerJobRegister, model.EvalComplete, 10, 11), eval(model.TriggerNodeUpdate, model.EvalPending, 30, 30)
	ended := model.Allocation{ClientStatus: model.ClientFailed, ModifyIndex: 20}
	forced := ended
	forced.DesiredTransition.ForceReschedule = &yes
	for name, c := range map[string]struct {
		alloc model.Allocation
		evals evals
		over  bool
	}{
		"a node joins":             {ended, evals{first, node}, true},
		"two nodes join":           {ended, evals{node, first, eval(model.TriggerNodeUpdate, model.EvalCancelled, 29, 31)}, true},
		"alloc stop after the end": {ended, evals{first, eval(model.TriggerAllocStop, model.EvalPending, 20, 20)}, true},
		"still runs":               {model.Allocation{ClientStatus: model.ClientRunning}, evals{first, node}, false},
		"forced":                   {forced, evals{first, node}, false},
		"a new version":            {ended, evals{eval(model.TriggerJobRegister, model.EvalComplete, 5, 6), node}, false},
		"waits for room":           {ended, evals{first, eval(model.TriggerQueuedAllocs, model.EvalBlocked, 11, 11), node}, false},
		"a retry was superseded":   {ended, evals{node, first, eval(model.TriggerRetryFailed, model.EvalCancelled, 20, 31)}, false},
		"half a plan was applied":  {ended, evals{first, eval(model.TriggerNodeUpdate, model.EvalPending, 19, 20)}, false},
	} {
		if got := launch.Over(&model.Job{JobModifyIndex: 10}, []*model.Allocation{&c.alloc}, c.evals); got != c.over {
			t.Errorf("%s: over is %v", name, got)
		}
	}
}

package broker

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

// A namespace whose work never fits keeps the smallest share, and always has an evaluation to try again.
func TestWorkThatNeverFitsLeavesTurnsToOthers(t *testing.T) {
	f := &fairness{lanes: map[string]*lane{}, less: byUrgency}
	f.total, f.used = amounts{1000, 1000}, map[string]usage{"busy": {amounts: amounts{500, 500}, instances: 5}}
	for _, namespace := range []string{"giant", "busy"} {
		f.track(&entry{eval: waitingEval(namespace)})
	}
	for _, l := range f.lanes {
		for e := range l.waiting {
			f.admit(e)
		}
	}

	turns := map[string]int{}
	for range 3 * rotation {
		e, mayGo := f.next(func(string) bool { return true })
		if !mayGo {
			t.Fatal("no evaluation may go")
		}
		turns[e.eval.Namespace]++
		f.begin(e)
		e.lane.running-- // it has found no room, and is ready again at once
		f.running--
	}
	if turns["busy"] != 3 {
		t.Errorf("the turns are %v, want every %dth for busy", turns, rotation)
	}
}

func waitingEval(namespace string) *model.Evaluation {
	return &model.Evaluation{
		ID: namespace, Namespace: namespace, Priority: 50, TriggeredBy: model.TriggerQueuedAllocs,
		FailedTGAllocs: map[string]*model.AllocationMetric{"g": {NodesExhausted: 1}},
	}
}

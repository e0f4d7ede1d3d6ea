package follow

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/why"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict/rollout"
)

func TestExplanations(t *testing.T) {
	got := strings.Join(why.Lines(&model.AllocationMetric{
		NodesEvaluated: 3, NodesInPool: 3, NodesAvailable: map[string]int{"dc1": 3, "dc2": 0},
		ConstraintFiltered: map[string]int{"${attr.kernel.name} = windows": 2}, DimensionExhausted: map[string]int{"memory": 1, "cpu": 1},
		QuotaExhausted: []string{"q"}, Remedies: []string{"lower memory from 2 MB to 1 MB"},
	}), "\n")
	want := `* No node is available in datacenter "dc2".
* Constraint "${attr.kernel.name} = windows": excluded 2 nodes.
* Resource "cpu": exhausted on 1 node.
* Resource "memory": exhausted on 1 node.
* Quota "q" is reached.
What would help:
- lower memory from 2 MB to 1 MB`
	if got != want {
		t.Errorf("got:\n%s", got)
	}
	if got := why.Lines(&model.AllocationMetric{NodePool: "gpu"}); len(got) != 1 || got[0] != `* No node is in pool "gpu".` {
		t.Errorf("got %q", got)
	}
	if got := why.Lines(&model.AllocationMetric{NodesInPool: 2}); len(got) != 1 || got[0] != "* No node was eligible." {
		t.Errorf("got %q", got)
	}
}

func TestWaitingIsNoFailure(t *testing.T) {
	m := &model.AllocationMetric{Waits: []string{"waits until db is healthy"}, Kept: []model.NamespacedID{{ID: "web"}}}
	if got := why.Lines(m); len(got) != 1 || got[0] != "* It waits until db is healthy." || Shortfall(m) != "not begun yet" {
		t.Errorf("%s: %q", Shortfall(m), got)
	}
}

func TestHintsNameTheNamespace(t *testing.T) {
	for outcome, want := range map[rollout.Outcome]string{
		rollout.DeploymentFailed: "steppe job revert -namespace shop web",
		rollout.AwaitsPromotion:  "steppe job promote -namespace shop web, or end this with steppe deployment fail -namespace shop d",
		rollout.Superseded:       "steppe job status -namespace shop web",
	} {
		var talk strings.Builder
		f := New(&base.IO{Out: &talk, Err: &talk}, "web", "shop", "", false)
		p := &rollout.Progress{Outcome: outcome, Deployment: &model.Deployment{ID: "d", JobVersion: 1}}
		_ = f.conclude(t.Context(), &rollout.View{Job: &model.Job{}}, p)
		if !strings.Contains(talk.String(), want) {
			t.Errorf("got %q, want %q", talk.String(), want)
		}
	}
}

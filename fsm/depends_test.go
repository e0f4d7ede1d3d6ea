package fsm_test

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// dependent is a job whose group depends on all of another job; "" for none.
func dependent(id, on string) *model.Job {
	j := testJob(id, 1)
	if on != "" {
		j.TaskGroups[0].DependsOn = []*model.Dependency{{Name: "other", Job: on}}
	}
	return j
}

// A dependency cycle across jobs is rejected, whichever command would create it.
func TestDependencyCycles(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: feature.Newest})
	refused := func(what string, c fsm.Body) {
		t.Helper()
		out := m.apply(c)[0]
		if model.CodeOf(out.Err) != model.CodeInvalid || !strings.Contains(out.Err.Error(), " → ") {
			t.Errorf("%s: %v", what, out.Err)
		}
	}
	m.must(&fsm.RegisterJob{Job: dependent("a", "b")}) // b is to come
	m.must(&fsm.RegisterJob{Job: dependent("b", "c")})
	refused("the last one closes it", &fsm.RegisterJob{Job: dependent("c", "a")})
	m.must(&fsm.RegisterJob{Job: dependent("c", "")})
	// Revert to a version that was valid when it was registered.
	m.must(&fsm.RegisterJob{Job: dependent("b", "")})
	m.must(&fsm.RegisterJob{Job: dependent("c", "a")})
	refused("a version from before", &fsm.RevertJob{Namespace: "default", ID: "b", Version: 0})
	m.must(&fsm.DeregisterJob{Namespace: "default", ID: "a", Purge: true})
	m.must(&fsm.RevertJob{Namespace: "default", ID: "b", Version: 0})
	refused("it comes again", &fsm.RegisterJob{Job: dependent("a", "b")})
}

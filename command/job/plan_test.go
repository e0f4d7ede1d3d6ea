package job

import (
	"bytes"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// Canaries of a system job take the places of instances: the rest waits for them all the same.
func TestRestOfASystemJob(t *testing.T) {
	out := &api.JobPlan{
		Diff:         &jobdiff.Job{Type: jobdiff.Edited},
		CreatedEvals: []*model.Evaluation{{DeploymentID: "d"}},
		Annotations:  &model.PlanAnnotations{DesiredTGUpdates: map[string]*model.DesiredUpdates{"g": {Ignore: 3, DestructiveUpdate: 1}}},
	}
	for canaries, want := range []string{"The rest is replaced a few at a time, as the update block says.", "The rest waits until the canaries are promoted."} {
		update := model.NewUpdateStrategy()
		update.Canary = canaries
		j := &model.Job{Type: model.JobTypeSystem, TaskGroups: []*model.TaskGroup{{Name: "g", Update: update}}}
		if got := rest(j, out); got != want {
			t.Errorf("%d canaries: %q, want %q", canaries, got, want)
		}
	}
}

// An ordinal that waits for another one is not placed, and the plan says for what it waits.
func TestPlanOfOrdinalsThatWait(t *testing.T) {
	var b bytes.Buffer
	out := &api.JobPlan{CreatedEvals: []*model.Evaluation{{StatusDescription: model.OrdinalWaitPrefix + "db[1] waits for db[0]; db[2] waits for db[0]"}}}
	new(plan).dryRun(&base.IO{Out: &b}, &model.Job{}, out)
	if got := b.String(); strings.Contains(got, "Everything can be placed") || !strings.Contains(got, "- db[2] waits for db[0]") {
		t.Error(got)
	}
}

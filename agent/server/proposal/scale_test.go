package proposal

import (
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestScalingKeepsTheJobWithinItsSize(t *testing.T) {
	job := &model.Job{TaskGroups: []*model.TaskGroup{{Name: "a", Count: model.MaxCount}, {Name: "b", Count: model.MaxCount}, {Name: "c", Count: 5}}}
	if err := checkScaledSize(job, "c", 6); model.CodeOf(err) != model.CodeInvalid {
		t.Errorf("scaling up: %v", err)
	}
	if err := checkScaledSize(job, "c", 4); err != nil {
		t.Errorf("scaling down: %v", err)
	}
}

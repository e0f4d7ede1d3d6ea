package admit

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replace"
)

func TestLeavingOutTheOptionStartsNothing(t *testing.T) {
	job := func(kind, text string, option *bool) *model.Job {
		task := &model.Task{Name: "t", Templates: []*model.Template{{EmbeddedTmpl: text, ErrMissingKey: option}}}
		return &model.Job{Type: kind, TaskGroups: []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{task}}}}
	}
	for _, c := range []struct {
		kind, text string
		keeps      bool
	}{{model.JobTypeBatch, "a", true}, {model.JobTypeBatch, "b", false}, {model.JobTypeService, "a", false}} {
		stored := job(c.kind, "a", new(false))
		next := withoutNeedlessRun(job(c.kind, c.text, nil), stored)
		if keeps := templatesOf(next)[0].ErrMissingKey != nil; keeps != c.keeps {
			t.Errorf("%+v keeps the option: %v", c, keeps)
		}
		if restarts := replace.Needed(stored, next, "g"); restarts != (c.text != "a") {
			t.Errorf("%+v restarts: %v", c, restarts)
		}
	}
}

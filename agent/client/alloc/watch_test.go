package alloc

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestTaskOutlivesItsDriver(t *testing.T) {
	a := newAgent(t)
	as := allocation(1, model.JobTypeService, plainTask("db"))
	a.assign(as, nil)
	a.await(as.Alloc.ID, model.ClientRunning)
	a.stop()
	a.m.removed.Store(true)
	a.start()
	a.assign(as, stopped)
	a.eventually("the node says why it waits", func() bool { return strings.Contains(words(a.status(as.Alloc.ID)), "cannot be watched or stopped") })
	a.stop()
	if u := a.status(as.Alloc.ID); u.ClientStatus != model.ClientRunning {
		t.Errorf("a task that runs is reported as %s: %s", u.ClientStatus, words(u))
	}
	a.m.removed.Store(false)
	a.start()
	a.await(as.Alloc.ID, model.ClientComplete)
	if a.m.running("db") != nil {
		t.Error("the task still runs")
	}
}

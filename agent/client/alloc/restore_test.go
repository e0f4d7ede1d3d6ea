package alloc

import (
	"context"
	"errors"
	"testing"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/model"
)

// TestKilledDuringFirstStart: the state file has only the record that was saved with the assignment, but the driver
// has started the task. That run must end before the next one begins.
func TestKilledDuringFirstStart(t *testing.T) {
	a := newAgent(t)
	as := allocation(1, model.JobTypeService, plainTask("web"))
	a.assign(as, nil)
	a.await(as.Alloc.ID, model.ClientRunning)
	a.stop()

	store, err := db.Open(a.statePath())
	if err != nil {
		t.Fatal(err)
	}
	initial := &db.TaskRecord{ID: store.Contents().Tasks[as.Alloc.ID]["web"].ID}
	ctx, cancel := context.WithCancel(t.Context())
	closed := make(chan error)
	go func() { closed <- store.Run(ctx) }()
	written, err := store.Begin(ctx, db.PutTask(as.Alloc.ID, "web", initial))
	if err == nil {
		err = <-written
	}
	cancel()
	if err := errors.Join(err, <-closed); err != nil {
		t.Fatal(err)
	}

	a.start()
	a.eventually("it is started again", func() bool { return len(a.m.order()) == 2 })
	if n := a.m.count(); n != 1 {
		t.Errorf("%d runs of the task exist", n)
	}
}

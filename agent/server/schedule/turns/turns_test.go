package turns

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

func TestClaimedTurnsCount(t *testing.T) {
	ts := &queues{snapshot: state.New().Snapshot, groups: map[group]*queue{}}
	join := func(id string, limit int, held bool) *turn {
		return ts.join(group{}, &msg.RestartTurnRequest{AllocID: id, Held: held}, limit)
	}
	a := join("a", 1, true)
	b := join("b", 1, true)
	c := join("c", 1, false)
	ts.leave(group{}, a)
	if !b.held || c.held {
		t.Errorf("held: b %v, c %v", b.held, c.held)
	}
	ts.leave(group{}, b)
	if !c.held || !join("d", 0, false).held {
		t.Error("a free turn was not given")
	}
}

func TestTrialsHoldTurns(t *testing.T) {
	for _, c := range []struct {
		name           string
		failed, change bool
		limit          int
		want           bool
	}{
		{"a trial counts against max_parallel", false, true, 1, false},
		{"and leaves the other places", false, true, 2, true},
		{"a failure stops the change", true, true, 5, false},
		{"and no restart for a service", true, false, 1, true},
		{"max_parallel = 0 waits for nothing", true, true, 0, true},
	} {
		waiter := &turn{allocID: "b", change: c.change, limit: c.limit, granted: make(chan struct{})}
		l := &queue{turns: []*turn{waiter}, trials: trials{open: map[string]bool{"a": c.failed}}}
		l.advance()
		if waiter.held != c.want {
			t.Errorf("%s: the turn is given: %t", c.name, waiter.held)
		}
	}
}

func TestOnlyTheURLOfAnOperationIsNotPaced(t *testing.T) {
	log, job := memlog.New(), model.NewJob(model.JobTypeService)
	job.ID, job.Settings = "shop", []*model.Setting{{Database: "shop-db"}}
	job.TaskGroups = []*model.TaskGroup{{Name: "g", Tasks: []*model.Task{{Name: "t"}}}}
	urls := &fsm.PutVariable{Namespace: job.Namespace, Path: apps.Units(job)[0].SecretsPath(true)}
	begin := func(database string) fsm.Body {
		return &fsm.BeginOperation{Operation: operation.Operation{ID: database, Namespace: job.Namespace, Holds: []string{operation.HoldJob(database)}}}
	}
	for i, command := range []fsm.Body{begin("other-db"), urls, begin("shop-db"), urls} {
		log.Must(command)
		if got := isLockedOut(log.Store.Snapshot(), job); got != (i == 3) {
			t.Errorf("after command %d: got %t", i, got)
		}
	}
}

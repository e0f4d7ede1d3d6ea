package operations

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// world has the kind "copy", whose steps report each call and then return what the test sends.
type world struct {
	*Driver
	t       *testing.T
	log     *memlog.Log
	calls   chan string
	answers chan error
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, log: memlog.New(), calls: make(chan string), answers: make(chan error)}
	w.Driver = New(Config{Store: w.log.Store, Host: w.log, Logger: slog.New(slog.DiscardHandler)})
	w.Add(Kind{Name: "copy", Needs: rpc.Can(acl.Namespace, acl.AllocExec), Undo: w.step("undo"), Steps: []Step{
		{Name: "load", Run: w.step("load")}, {Name: "swap", Run: w.step("swap"), Final: true},
	}})
	return w
}

func (w *world) step(name string) func(context.Context, *Run) error {
	return func(ctx context.Context, _ *Run) error {
		select {
		case w.calls <- name:
		case <-ctx.Done():
		}
		select {
		case err := <-w.answers:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// lead begins a term, and returns the function that ends it.
func (w *world) lead() (end func()) {
	ctx, cancel := context.WithCancel(w.t.Context())
	var term sync.WaitGroup
	term.Go(func() { loop.RunTasks(ctx, w.log.Store, w.cfg.Logger, w.LeaderTask()) })
	end = func() {
		cancel()
		term.Wait()
	}
	w.t.Cleanup(end)
	return end
}

func (w *world) start(r Request) (*operation.Operation, error) {
	r.Kind, r.Namespace, r.Subject = "copy", model.DefaultNamespace, "db"
	return w.Start(w.t.Context(), r)
}

func (w *world) mustStart(r Request) string {
	w.t.Helper()
	op, err := w.start(r)
	if err != nil {
		w.t.Fatal(err)
	}
	return op.ID
}

func (w *world) expect(step string) {
	w.t.Helper()
	select {
	case got := <-w.calls:
		if got != step {
			w.t.Fatalf("the step %s was called, want %s", got, step)
		}
	case <-time.After(time.Minute):
		w.t.Fatalf("the step %s was not called", step)
	}
}

func (w *world) answer(step string, err error) {
	w.t.Helper()
	w.expect(step)
	w.answers <- err
}

func (w *world) ends(id string, status operation.Status, failure string) {
	w.t.Helper()
	changes := w.log.Store.Watch(state.TopicTable(state.TableOperations))
	defer changes.Close()
	for w.log.Store.Snapshot().Operation(id).Status.Active() {
		select {
		case <-changes.C():
		case <-time.After(time.Minute):
			w.t.Fatal("the operation has not ended")
		}
	}
	if op := w.log.Store.Snapshot().Operation(id); op.Status != status || !strings.Contains(op.Failure, failure) {
		w.t.Fatalf("got %s (%s), want %s (%s)", op.Status, op.Failure, status, failure)
	}
}

func (w *world) cancelAs(who *acl.Principal, id string, force bool) error {
	_, err := w.cancel(rpc.WithPrincipal(w.t.Context(), who), &msg.OperationCancelRequest{ID: id, Force: force})
	return err
}

var manager = &acl.Principal{Management: true}

func TestNewLeaderRepeatsOnlyThePresentStep(t *testing.T) {
	w := newWorld(t)
	end := w.lead()
	id := w.mustStart(Request{})
	w.answer("load", Wait("the node is away"))
	w.answer("load", nil)
	w.expect("swap")
	end()
	w.lead()
	w.answer("swap", nil)
	w.ends(id, operation.Done, "")
}

func TestFailureIsUndoneAlsoByANewLeader(t *testing.T) {
	w := newWorld(t)
	end := w.lead()
	id := w.mustStart(Request{})
	w.answer("load", errors.New("line 7 is wrong"))
	w.expect("undo")
	end()
	w.lead()
	w.answer("undo", errors.New("no room"))
	w.ends(id, operation.Failed, "line 7 is wrong. Cleaning up failed: no room")
}

func TestCancel(t *testing.T) {
	w := newWorld(t)
	w.lead()
	id := w.mustStart(Request{})
	w.expect("load")
	if err := w.cancelAs(&acl.Principal{}, id, false); model.CodeOf(err) != model.CodeDenied {
		t.Fatalf("without permission: got %v", err)
	}
	if err := w.cancelAs(manager, id, false); err != nil {
		t.Fatal(err)
	}
	w.answer("undo", nil)
	w.ends(id, operation.Cancelled, "cancelled it")

	id = w.mustStart(Request{})
	w.answer("load", nil)
	w.expect("swap")
	if err := w.cancelAs(manager, id, false); model.CodeOf(err) != model.CodeConflict {
		t.Fatalf("at a final step: got %v", err)
	}
	if err := w.cancelAs(manager, id, true); err != nil {
		t.Fatal(err)
	}
	w.ends(id, operation.Cancelled, "abandoned it at the step swap")
}

func TestOneAtATime(t *testing.T) {
	w := newWorld(t)
	holds := []string{operation.HoldJob("db")}
	first := w.mustStart(Request{Holds: holds, RequestID: "r"})
	if again := w.mustStart(Request{Holds: holds, RequestID: "r"}); again != first {
		t.Errorf("a repeated request has started another operation")
	}
	if _, err := w.start(Request{Holds: holds}); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("a second operation: got %v, want a conflict", err)
	}
	replaces := func(*operation.Operation) bool { return true }
	if _, err := w.start(Request{Holds: holds, Replaces: replaces, With: With(&fsm.BeginMove{ID: "m", NodeID: "none"})}); err == nil {
		t.Errorf("an operation has begun although its command has failed")
	}
	if got := slices.Collect(w.log.Store.Snapshot().ActiveOperations()); len(got) != 1 || got[0].ID != first {
		t.Errorf("after a refusal, got %v, want only the first operation", got)
	}
	w.mustStart(Request{Holds: holds, Replaces: replaces})
	w.ends(first, operation.Cancelled, "took its place")
}

func TestOperationsAndMigrationsExcludeEachOther(t *testing.T) {
	w := newWorld(t)
	migrate := func(app string) error {
		release := apps.Release{Namespace: model.DefaultNamespace, App: app, Number: 1, Status: apps.Migrating}
		_, err := w.writer().Propose(t.Context(), "", &fsm.PutRelease{Release: release, Work: &apps.Work{Stages: []apps.Stage{{}}}})
		return err
	}
	w.mustStart(Request{Apps: []string{"shop"}})
	if err := migrate("shop"); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("a migration during a restore: got %v, want a conflict", err)
	}
	if err := migrate("blog"); err != nil {
		t.Fatal(err)
	}
	if _, err := w.start(Request{Apps: []string{"blog"}}); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("a restore during a migration: got %v, want a conflict", err)
	}
}

func TestRestoredClusterUndoesWhatItFinds(t *testing.T) {
	w := newWorld(t)
	id := w.mustStart(Request{})
	w.log.Must(&fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{ClusterID: "another"}})
	w.lead()
	w.answer("undo", nil)
	w.ends(id, operation.Failed, "restored from a backup")
}

func TestOldOperationsGo(t *testing.T) {
	w := newWorld(t)
	active := w.mustStart(Request{})
	for range operation.MaxKept + 5 {
		if err := w.cancelAs(manager, w.mustStart(Request{}), true); err != nil {
			t.Fatal(err)
		}
	}
	if snap := w.log.Store.Snapshot(); snap.Count(state.TableOperations) != operation.MaxKept+1 || snap.Operation(active) == nil {
		t.Errorf("%d are kept, want the active one and %d more", snap.Count(state.TableOperations), operation.MaxKept)
	}
}

func TestNothingWaitsForATaskOnHold(t *testing.T) {
	w := newWorld(t)
	w.Add(Kind{Name: "fork", StartsTasks: true, Steps: []Step{{Name: "start", Run: w.step("start")}}})
	w.log.Must(&fsm.SchedulerConfig{Config: &model.SchedulerConfiguration{RestoreHold: true}})
	_, err := w.Start(t.Context(), Request{Kind: "fork", Namespace: model.DefaultNamespace, Subject: "shop"})
	if err == nil || !strings.Contains(err.Error(), model.SnapshotHoldText) {
		t.Errorf("got %v, want a refusal that names the hold", err)
	}
	w.mustStart(Request{})
}

func TestAbandonedOperationNamesItsLeftovers(t *testing.T) {
	w := newWorld(t)
	w.kinds["copy"].Leftovers = func(*state.Snapshot, *operation.Operation) []string { return []string{"the copy stays"} }
	out, err := w.Driver.cancel(t.Context(), &msg.OperationCancelRequest{ID: w.mustStart(Request{}), Force: true})
	if err != nil || !slices.Equal(out.Operation.Log, []string{"Warning: the copy stays"}) {
		t.Fatalf("got %+v, %v, want the warning", out, err)
	}
}

package control

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestLocksExpire(t *testing.T) {
	log, leader := memlog.New(), NewLocks()
	propose := func(cmds ...fsm.Command) []fsm.Outcome {
		out, err := log.Propose(t.Context(), cmds...)
		if err != nil || out[0].Err != nil {
			t.Fatal(err, out)
		}
		return out
	}
	expect := func(body fsm.Body, locking string) {
		t.Helper()
		if got := propose(proposal.Of(body))[0].Value.(*fsm.VariableResult).Locking; got != locking {
			t.Fatalf("%T: %q, want %q", body, got, locking)
		}
	}
	decide := func(second int64) []fsm.Command {
		cmds, _ := leader.Step(time.Unix(second, 0), log.Store.Snapshot())
		return cmds
	}
	step := func(seconds ...int64) {
		for _, second := range seconds {
			if cmds := decide(second); len(cmds) > 0 {
				propose(cmds...)
			}
		}
	}
	put := fsm.PutVariable{Namespace: "default", Path: "p"}
	renew := &fsm.RenewLock{Namespace: "default", Path: "p", ID: "first"}
	second := &fsm.AcquireLock{Put: put, ID: "second", TTL: time.Second}
	expect(&fsm.AcquireLock{Put: put, ID: "first", TTL: 10 * time.Second, Delay: 5 * time.Second}, "")

	// An expiry that a renewal has overtaken does nothing.
	step(0, 9)
	late := decide(10)
	expect(renew, "")
	propose(late...)

	// A new leader grants a full TTL.
	step(10, 19)
	leader = NewLocks()
	step(100, 109)
	put.LockID = "first"
	expect(&put, "")

	// During the delay, which a new leader also starts again, the lock is nobody's.
	step(110, 110, 114)
	expect(renew, model.LockLost)
	expect(&put, model.LockLost)
	leader = NewLocks()
	step(200, 204)
	expect(second, model.LockHeld)
	step(205)
	expect(&put, model.LockLost)
	expect(second, "")
	expect(&fsm.ReleaseLock{Namespace: "default", Path: "p", ID: "first"}, model.LockLost)
}

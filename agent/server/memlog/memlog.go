// Package memlog is an in-memory stand-in for the Raft log: a Proposer that applies commands immediately. It is
// for testing code that proposes commands.
//
// Contract: commands are applied in the order of the calls, one entry a call;
// Fail makes the next calls fail without applying anything.
//
// Example:
//
//	log := memlog.New()
//	log.Must(&fsm.RegisterNode{Node: node})
//	job := log.Store.Snapshot().Job("default", "web")
package memlog

import (
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/feature"
)

// Log is the log with its state machine.
type Log struct {
	// Store holds the state that results from the applied entries.
	Store *state.Store
	// Now returns the timestamp for new entries.
	Now func() time.Time

	mu      sync.Mutex
	machine *fsm.FSM
	index   uint64
	fail    error
	entries []fsm.Entry
}

// New makes the log of a new cluster. Its clock stands still.
func New() *Log {
	store := state.New()
	at := time.Unix(1_700_000_000, 0)
	l := &Log{Store: store, Now: func() time.Time { return at }, machine: fsm.New(store), index: store.Snapshot().Index()}
	l.Must(&fsm.FeatureLevel{Level: feature.Newest})
	l.entries = nil
	return l
}

// Propose applies the commands as one entry.
func (l *Log) Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if l.fail != nil {
		return nil, l.fail
	}
	l.index++
	e := fsm.Entry{Index: l.index, Term: 1, Time: l.Now().UnixNano(), Commands: cmds}
	l.entries = append(l.entries, e)
	return l.machine.Apply(e), nil
}

// Must applies one command, and panics if it fails.
func (l *Log) Must(body fsm.Body) fsm.Outcome {
	cmd, err := fsm.NewCommand(body)
	if err != nil {
		panic(fmt.Sprintf("memlog: %v", err))
	}
	outcomes, err := l.Propose(context.Background(), cmd)
	if err == nil {
		err = outcomes[0].Err
	}
	if err != nil {
		panic(fmt.Sprintf("memlog: command %T: %v", body, err))
	}
	return outcomes[0]
}

// Restore replaces the state by a snapshot.
func (l *Log) Restore(r io.Reader) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.machine.Restore(r)
	l.index = max(l.index, l.Store.Snapshot().Index())
	return err
}

// Fail makes Propose and ReadIndex return err. Passing nil makes them succeed again.
func (l *Log) Fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fail = err
}

// Entries are all entries applied.
func (l *Log) Entries() []fsm.Entry {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]fsm.Entry(nil), l.entries...)
}

// ReadIndex returns the newest index; nothing can be newer.
func (l *Log) ReadIndex(context.Context) (uint64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.Store.Snapshot().Index(), l.fail
}

// Leadership says that this server leads.
func (l *Log) Leadership() consensus.Leadership { return consensus.Leadership{Self: true, Term: 1} }

// LastContact is zero: this server leads.
func (l *Log) LastContact() time.Duration { return 0 }

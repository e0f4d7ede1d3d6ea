package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/fsm"
)

// snapshotMagic starts the state in a Raft snapshot; its digit is the version of the header. The header is the
// magic, followed by the index and the time (unix ns) of the last applied entry, each as 8 bytes, big endian. The
// machine's own encoding follows.
const snapshotMagic = "STEPPE1\n"

// headerBytes is the header's length.
const headerBytes = len(snapshotMagic) + 16

// adapter is the raft.FSM in front of the Machine.
type adapter struct {
	machine Machine
	fatal   func(error) // stops the host; called at most once

	broken  atomic.Bool   // set after a fatal error; nothing is applied from then on
	applied atomic.Uint64 // index of the last command entry applied
	time    atomic.Int64  // timestamp of that entry
	noted   func(time int64, term uint64)
	saved   atomic.Int64 // bytes of the newest snapshot, 0 before the first
	now     func() int64
	rewound func()       // called when the log's time may have gone back
	resets  atomic.Int64 // when a snapshot last replaced a non-empty state, unix ns
}

// Apply implements raft.FSM.
func (a *adapter) Apply(l *raft.Log) any { return a.ApplyBatch([]*raft.Log{l})[0] }

// ApplyBatch implements raft.BatchingFSM. A response is a []fsm.Outcome, or an
// error for an entry that could not be applied.
func (a *adapter) ApplyBatch(logs []*raft.Log) []any {
	out := make([]any, len(logs))
	for i, l := range logs {
		if l.Type == raft.LogCommand {
			out[i] = a.applyOne(l)
		}
	}
	return out
}

var errStopped = errors.New("this server's state machine has stopped")

func (a *adapter) applyOne(l *raft.Log) any {
	if a.broken.Load() {
		return errStopped
	}
	e, err := fsm.DecodeEntry(l.Index, l.Term, l.Data)
	if err != nil {
		// The other servers have applied this entry, so skipping it would make the states diverge.
		return a.stop(err)
	}
	outcomes := a.machine.Apply(e)
	for i := range outcomes {
		if fsm.Fatal(outcomes[i].Err) {
			return a.stop(outcomes[i].Err)
		}
	}
	a.time.Store(e.Time)
	if rewindsClock(e.Commands) {
		a.rewound()
	}
	a.noted(e.Time, e.Term)
	a.applied.Store(e.Index)
	return outcomes
}

func rewindsClock(cmds []fsm.Command) bool {
	return slices.ContainsFunc(cmds, func(c fsm.Command) bool { return c.Kind == fsm.KindRewindClock })
}

func (a *adapter) stop(err error) error {
	if a.broken.CompareAndSwap(false, true) {
		a.fatal(err)
	}
	return err
}

// Snapshot implements raft.FSM.
func (a *adapter) Snapshot() (raft.FSMSnapshot, error) {
	if a.broken.Load() {
		return nil, errStopped
	}
	return &fsmSnapshot{index: a.applied.Load(), time: a.time.Load(), state: a.machine.Snapshot(), saved: &a.saved}, nil
}

// Restore implements raft.FSM.
func (a *adapter) Restore(rc io.ReadCloser) error {
	defer rc.Close() // closing twice is harmless: it is read-only, and Raft closes it too
	header := make([]byte, headerBytes)
	if _, err := io.ReadFull(rc, header); err != nil {
		return fmt.Errorf("snapshot header: %w", err)
	}
	if string(header[:len(snapshotMagic)]) != snapshotMagic {
		return errors.New("snapshot was not written by this version of steppe, or is damaged")
	}
	if a.applied.Load() > 0 {
		a.resets.Store(a.now()) // set first, because the new state is acted on as soon as it is restored
	}
	if err := a.machine.Restore(rc); err != nil {
		if fsm.Fatal(err) {
			return a.stop(err)
		}
		return err
	}
	a.applied.Store(binary.BigEndian.Uint64(header[len(snapshotMagic):]))
	a.time.Store(int64(binary.BigEndian.Uint64(header[len(snapshotMagic)+8:])))
	a.rewound() // the snapshot may cover entries that set the cluster's time back
	return nil
}

// fsmSnapshot is a point-in-time copy of the state that Raft writes to disk.
type fsmSnapshot struct {
	index uint64
	time  int64
	state io.WriterTo
	saved *atomic.Int64
}

// Persist implements raft.FSMSnapshot.
func (c *fsmSnapshot) Persist(sink raft.SnapshotSink) error {
	header := []byte(snapshotMagic)
	header = binary.BigEndian.AppendUint64(header, c.index)
	header = binary.BigEndian.AppendUint64(header, uint64(c.time))
	_, err := sink.Write(header)
	var bytes int64
	if err == nil {
		bytes, err = c.state.WriteTo(sink)
	}
	if err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return err
	}
	c.saved.Store(bytes)
	return nil
}

// Release implements raft.FSMSnapshot.
func (c *fsmSnapshot) Release() {}

package fsm

import (
	"errors"
	"io"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/tinylib/msgp/msgp"
)

// FSM applies log entries to a store. Apply and Restore must be called by one
// goroutine at a time, in the order of the log.
type FSM struct {
	store       *state.Store
	understands feature.Level
}

// New returns the state machine that writes store.
func New(store *state.Store) *FSM { return NewAt(store, feature.Newest) }

// NewAt is like New, but limits the feature levels that the state machine supports to the given one. It is for
// tests of mixed-version clusters.
func NewAt(store *state.Store, understands feature.Level) *FSM {
	store.SetMaxLevel(understands)
	return &FSM{store: store, understands: understands}
}

// Store returns the store that the state machine writes, for reading.
func (f *FSM) Store() *state.Store { return f.store }

// tx is the transaction for one entry, with the entry's index and time.
type tx struct {
	*state.Txn
	index uint64
	time  int64 // unix ns
	// pruner is the Set field of the current WriteObjects command: the name of the group of files being applied. It is recorded
	// on items that are moved to the trash.
	pruner string
}

// command is a decoded body that can be applied. apply returns a pointer to
// the documented result type or nil; when it fails, what it wrote is undone.
type command interface {
	msgp.Unmarshaler
	apply(x *tx) (result, error)
}

// result is a command's result. It must be encodable, because it is stored for request IDs and sent between
// servers.
type result interface {
	msgp.Marshaler
	msgp.Unmarshaler
}

// Apply applies an entry and returns the outcomes in the order of its commands. Each command is atomic, and all
// become visible together. If this version does not know one of the commands, or a feature level that one
// activates, nothing is applied and every outcome is a FatalError.
func (f *FSM) Apply(e Entry) []Outcome {
	out := make([]Outcome, len(e.Commands))
	for i := range e.Commands {
		if err := f.checkSupported(e.Index, &e.Commands[i]); err != nil {
			for j := range out {
				out[j] = Outcome{Index: e.Index, Err: err}
			}
			return out
		}
	}
	x := &tx{Txn: f.store.Begin(e.Index), index: e.Index, time: e.Time}
	for i := range e.Commands {
		c, first := &e.Commands[i], len(x.Changes())
		out[i] = x.run(c)
		x.Attribute(first, state.Origin{Time: e.Time, Author: c.Author, Reason: c.Reason})
	}
	x.Publish()
	return out
}

// run applies one command, or repeats the outcome of an earlier one with its
// request id.
func (x *tx) run(c *Command) Outcome {
	if c.RequestID != "" {
		if seen := x.Request(c.RequestID); seen != nil {
			return replay(seen, c.Kind)
		}
	}
	out := Outcome{Index: x.index}
	var res result
	out.Err = x.Do(func() error {
		mark := len(x.Changes())
		cmd := blank(kinds[c.Kind].command)
		err := decodeBody(cmd, c.Body)
		if err == nil {
			err = CheckLevel(&x.Snapshot, cmd)
		}
		if err == nil {
			res, err = cmd.apply(x)
		}
		if err == nil {
			err = x.enforceRules(x.Changes()[mark:])
		}
		if err == nil {
			err = x.deriveBindings(x.Changes()[mark:])
		}
		if err == nil {
			x.dissolvePairs(x.Changes()[mark:])
			x.deriveRegistrations(x.Changes()[mark:])
			x.dropOutlivedPolicies(x.Changes()[mark:])
			x.dropOutlivedRecords(x.Changes()[mark:])
			err = x.boundTrash(x.Changes()[mark:])
			x.dropOutlivedReleases(x.Changes()[mark:])
			x.dropRemains(x.Changes()[mark:])
		}
		return err
	})
	if out.Err == nil && res != nil {
		out.Value = res
	}
	if c.RequestID != "" {
		x.remember(c, out)
	}
	return out
}

// decodeBody decodes a command. It validates the msgpack structure first, so that a corrupt length cannot cause a
// huge allocation.
func decodeBody(cmd command, body []byte) error {
	if err := message.Check(body); err != nil {
		return model.Errorf(model.CodeInternal, "command cannot be decoded: %w", err)
	}
	rest, err := cmd.UnmarshalMsg(body)
	if err != nil {
		return model.Errorf(model.CodeInternal, "command cannot be decoded: %w", err)
	}
	if len(rest) > 0 {
		return model.Errorf(model.CodeInternal, "command cannot be decoded: %d bytes too many", len(rest))
	}
	return nil
}

// Snapshot returns the current state for writing: taking it costs nothing, and
// WriteTo streams it while later entries are applied.
func (f *FSM) Snapshot() io.WriterTo { return f.store.Snapshot() }

// Restore replaces the state by a snapshot that was written before. On failure
// the state is as it was; a FatalError tells that a newer version wrote it.
func (f *FSM) Restore(r io.Reader) error {
	err := f.store.Restore(r)
	if errors.Is(err, state.ErrSnapshotNewer) {
		return &FatalError{err.Error() + ": upgrade this server"}
	}
	return err
}

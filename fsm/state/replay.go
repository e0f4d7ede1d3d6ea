package state

import "slices"

// Replay steps through a store's past states, one log entry at a time. Only the tables it was created for are exact in those
// states; other tables may reflect any time since the replay began. It is not safe for concurrent use.
type Replay struct {
	store   *Store
	sub     *Subscription
	at      *Snapshot
	fork    *Store // the fork that produced the snapshot at; nil if at came from store
	pending []Change
}

// Replay returns a reader that steps through past states, starting just after the log entry at index, which the store must have
// applied. It fails with ErrLagged if the change feed has dropped changes since then. The caller must close the reader.
func (s *Store) Replay(index uint64, tables ...Table) (*Replay, error) {
	sub, gapless := s.SubscribeFrom(index, tables...)
	r := &Replay{store: s, sub: sub, at: s.Snapshot()}
	err := ErrLagged
	if gapless {
		err = r.drain()
	}
	if err != nil {
		sub.Close()
		return nil, err
	}
	newest := r.at.index
	r.write(index, func(x *Txn) {
		for _, c := range slices.Backward(r.pending) {
			if c.Index <= newest {
				x.undo(c)
			}
		}
	})
	return r, nil
}

// drain reads all changes that the feed has.
func (r *Replay) drain() error {
	for {
		changes, err := r.sub.Poll()
		if len(changes) == 0 {
			return err
		}
		r.pending = append(r.pending, changes...)
	}
}

func (r *Replay) write(index uint64, change func(*Txn)) {
	if r.fork == nil {
		r.fork = r.store.Fork(r.at)
	}
	x := r.fork.Begin(index)
	change(x)
	x.Publish()
	r.at = r.fork.Snapshot()
}

// Snapshot returns the state that the replay has reached.
func (r *Replay) Snapshot() *Snapshot { return r.at }

// Step applies the next entry that changed the replay's tables, and returns those changes. If there is none, it moves
// on to the store's current state and returns nil; Ready is then signalled when there may be another.
func (r *Replay) Step() ([]Change, error) {
	now := r.store.Snapshot()
	if len(r.pending) == 0 {
		changes, err := r.sub.Poll()
		if err != nil {
			return nil, err
		}
		if len(changes) == 0 {
			r.at, r.fork = now, nil
			return nil, nil
		}
		r.pending = changes
	}
	index := r.pending[0].Index
	n := 1
	for n < len(r.pending) && r.pending[n].Index == index {
		n++
	}
	changes := r.pending[:n:n]
	r.pending = r.pending[n:]
	if now.index == index {
		r.at, r.fork = now, nil
		return changes, nil
	}
	r.write(index, func(x *Txn) {
		for _, c := range changes {
			x.undo(Change{Table: c.Table, Before: c.After, After: c.Before})
		}
	})
	return changes, nil
}

// Ready is signalled when Step may have something to return.
func (r *Replay) Ready() <-chan struct{} { return r.sub.Ready() }

// Close ends the replay.
func (r *Replay) Close() { r.sub.Close() }

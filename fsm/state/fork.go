package state

import "github.com/steppe-project/steppe/model/feature"

// Fork returns a private store that starts from snap, which must be a snapshot of s. It is copy-on-write, so it
// uses memory only for what is written. This lets dry runs use the same code as real changes.
func (s *Store) Fork(snap *Snapshot) *Store {
	s.writer.Lock()
	// Use a higher epoch (write generation) than any tree node in snap has, so that the new store copies shared nodes before changing them.
	epoch := s.epoch
	s.writer.Unlock()
	f := &Store{Limits: s.Limits, epoch: epoch, tallies: make(map[jobRef]*tally), understands: s.understands, origin: snap}
	f.feed.subs = make(map[*Subscription]struct{})
	f.watches.init()
	f.current.Store(snap)
	return f
}

// MaxLevel returns the highest feature level that this store can load.
func (s *Store) MaxLevel() feature.Level { return s.understands }

// initialTally returns the initial allocation and evaluation counts for a job that has none yet. They are normally zero. A
// private copy of the store (see Fork) counts the job's rows in the snapshot that it started from.
func (s *Store) initialTally(ref jobRef) *tally {
	if s.origin == nil {
		return &tally{}
	}
	scratch := &Store{tallies: make(map[jobRef]*tally)}
	x := &Txn{Snapshot: *s.origin, store: scratch, staleSet: make(map[jobRef]bool)}
	for a := range s.origin.AllocsByJob(ref.namespace, ref.id) {
		x.countAlloc(a, 1)
	}
	for e := range s.origin.EvalsByJob(ref.namespace, ref.id) {
		x.countEval(e, 1)
	}
	for j := range s.origin.JobsByParent(ref.namespace, ref.id) {
		x.countJob(j, 1)
	}
	return x.tally(ref.namespace, ref.id)
}

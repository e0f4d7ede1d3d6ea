package watch

import "github.com/steppe-project/steppe/fsm/state"

// Hashes holds the expected state hashes at some log indexes. It skips the others, because each hash walks the
// whole state.
type Hashes struct {
	every  uint64
	at     map[uint64][32]byte
	hasher state.Hasher
}

// NewHashes returns Hashes that record every tenth index or, for a tenth of all seeds, every index.
func NewHashes(seed uint64) *Hashes {
	h := &Hashes{every: 10, at: make(map[uint64][32]byte)}
	h.hasher.Digester.Known = make(map[[32]byte][32]byte)
	if seed%10 == 0 {
		h.every = 1
	}
	return h
}

// Note records the expected state hash at a log index.
func (h *Hashes) Note(snap *state.Snapshot) {
	if snap.Index()%h.every == 0 {
		h.at[snap.Index()] = h.hasher.Hash(snap)
	}
}

// Differ reports whether a server's state differs from the expected state at that index. hasher is that server's
// own, which caches earlier results.
func (h *Hashes) Differ(applied uint64, hasher *state.Hasher, snap *state.Snapshot) bool {
	want, ok := h.at[applied]
	hasher.Digester.Known = h.hasher.Digester.Known // share row digests between the servers
	return ok && hasher.Hash(snap) != want
}

// Equal reports whether a server's state equals the expected result of applying the log.
func (h *Hashes) Equal(truth *state.Snapshot, hasher *state.Hasher, snap *state.Snapshot) bool {
	return h.hasher.Hash(truth) == hasher.Hash(snap)
}

package secrets

import (
	"context"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// resealBytes is the size at which a batch of secrets is proposed.
const resealBytes = 512 << 10

// NextKey makes a key for a rotation, and returns its ID once a majority of the voters have it on disk.
func (h *Handlers) NextKey(ctx context.Context) (string, error) {
	k, err := newKey()
	if err != nil {
		return "", err
	}
	return k.id, h.spread(ctx, k)
}

// formerKeys returns the replaced keys that some server still has.
func (h *Handlers) formerKeys(ctx context.Context, snap *state.Snapshot) (keys []*key) {
	for _, id := range snap.FormerKeys().IDs {
		if k := h.fetch(ctx, id); k != nil {
			keys = append(keys, k)
		}
	}
	return keys
}

// seals reports whether a key encrypts anything in the tables.
func seals(snap *state.Snapshot, keyID string, tables ...state.Table) bool {
	for _, t := range tables {
		for _, row := range snap.RowsOf(t) {
			if slices.ContainsFunc(fsm.SecretsOf(row), func(s fsm.Secret) bool { return s.KeyID == keyID }) {
				return true
			}
		}
	}
	return false
}

// Reseal encrypts all secrets with the cluster's key. Those that cannot be read stay as they are.
func (h *Handlers) Reseal(ctx context.Context) error {
	h.resealing.Lock()
	defer h.resealing.Unlock()
	now := h.fetch(ctx, h.cfg.Store.Snapshot().VariableKeyID())
	if now == nil {
		return nil
	}
	keys := map[string]*key{}   // also remembers those that no server has
	for again := true; again; { // rows may have been copied meanwhile, as by an undo
		again = false
		for _, table := range fsm.SealedTables {
			for batch := range h.outdated(ctx, table, now, keys) {
				if h.cfg.Store.Snapshot().VariableKeyID() != now.id {
					return model.Errorf(model.CodeUnavailable, "the key of variables has changed meanwhile")
				}
				if _, err := h.writer.Propose(ctx, "", &fsm.Reseal{Table: string(table), Rows: batch}); err != nil {
					return err
				}
				again = true
			}
		}
	}
	return nil
}

// outdated yields batches of replacements for a table's secrets that have another key than now.
func (h *Handlers) outdated(ctx context.Context, table state.Table, now *key, keys map[string]*key) iter.Seq[[]fsm.ResealedRow] {
	return func(yield func([]fsm.ResealedRow) bool) {
		var batch []fsm.ResealedRow
		size, unreadable := 0, 0
		for name, row := range h.cfg.Store.Snapshot().RowsOf(table) {
			for _, s := range slices.DeleteFunc(fsm.SecretsOf(row), func(s fsm.Secret) bool { return s.KeyID == now.id }) {
				if _, asked := keys[s.KeyID]; !asked {
					keys[s.KeyID] = h.fetch(ctx, s.KeyID)
				}
				if !now.takeOver(&s, keys[s.KeyID]) {
					unreadable++
					continue
				}
				if len(batch) == 0 || batch[len(batch)-1].Key != name {
					batch = append(batch, fsm.ResealedRow{Key: name})
				}
				last := &batch[len(batch)-1]
				last.Secrets = append(last.Secrets, s)
				size += s.Msgsize()
				if size > resealBytes {
					if !yield(batch) {
						return
					}
					batch, size = nil, 0
				}
			}
		}
		if unreadable > 0 {
			h.cfg.Logger.Warn("some secrets cannot be read: run steppe var key import, or write them again. Tokens still work",
				"table", table, "count", unreadable)
		}
		if len(batch) > 0 {
			yield(batch)
		}
	}
}

// takeOver encrypts a secret with k instead of old, which may be nil, and reports whether it could. It keeps the nonce, by which
// releases recognize their copies of a value. That is as safe as a new one: it was random, and k uses it for this text alone.
func (k *key) takeOver(s *fsm.Secret, old *key) bool {
	gcm, err := cipher.NewGCM(k.block)
	if err != nil || old == nil {
		return false
	}
	plain, err := old.aead.Open(nil, nil, s.Data, []byte(s.Owner))
	if err != nil {
		return false
	}
	nonce := s.Data[:model.NonceBytes]
	s.KeyID, s.Data = k.id, gcm.Seal(slices.Clone(nonce), nonce, plain, []byte(s.Owner))
	return true
}

// Derive returns the secrets for a purpose: those from before each theft, or nil if lost, and last the present one. They outlast
// planned rotations. Without one they come from the key that seals the signing key, which is available whenever tokens are.
// Derive does not wait for other servers if ctx has ended.
func (h *Handlers) Derive(ctx context.Context, purpose string) (secrets [][]byte, err error) {
	snap := h.cfg.Store.Snapshot()
	roots := snap.FormerKeys().Roots
	if len(roots) == 0 || h.fetch(ctx, roots[len(roots)-1]) == nil { // a restore may lack it
		signing := identity.ActiveKey(snap)
		if signing == nil {
			return nil, model.Errorf(model.CodeUnavailable, "the cluster has no signing key yet")
		}
		roots = []string{SealedWith(string(signing.Private))}
	}
	secrets = make([][]byte, len(roots))
	for i, id := range roots {
		err = errNoKey(id)
		if k := h.fetch(ctx, id); k != nil {
			secrets[i], err = hkdf.Key(sha256.New, []byte(strings.ToLower(k.text)), nil, purpose, keyBytes)
		}
	}
	return secrets, err
}

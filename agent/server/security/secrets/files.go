package secrets

import (
	"context"
	"crypto/hkdf"
	"crypto/sha256"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/sealing"
	"github.com/steppe-project/steppe/internal/seq"
)

// FileKeys returns the keys for the secrets of files, of which the first is for new ones. Each follows from a key of the
// variables, so it is wherever that is: in backups, in an exported key, and among the former keys after a rotation.
func (h *Handlers) FileKeys(ctx context.Context) (keys []*sealing.Key, err error) {
	present, err := h.sealingKey(ctx, false)
	if err != nil {
		return nil, err
	}
	for _, k := range append([]*key{present}, h.formerKeys(ctx, h.cfg.Store.Snapshot())...) {
		seed, err := hkdf.Key(sha256.New, []byte(strings.ToLower(k.text)), nil, "secrets of files", sealing.SeedBytes)
		if err != nil {
			return nil, err
		}
		derived, err := sealing.NewKey(seed)
		if err != nil {
			return nil, err
		}
		keys = append(keys, derived)
	}
	return keys, nil
}

// adoptKeys makes the keys of another cluster former keys of this one, so that it opens the files of that one.
func (h *Handlers) adoptKeys(ctx context.Context, keys map[string]*key) error {
	if err := fsm.RequireNewest(h.cfg.Store.Snapshot()); err != nil {
		return err
	}
	for _, k := range keys {
		if err := h.spread(ctx, k); err != nil {
			return err
		}
	}
	_, err := h.writer.Propose(ctx, "", &fsm.AddFormerKeys{IDs: seq.SortedKeys(keys)})
	return err
}

// On returns handlers for one rehearsal on a fork of the state. They seal with the key of the real cluster.
func (h *Handlers) On(ctx context.Context, fork *state.Store, proposer loop.Proposer) *Handlers {
	cfg := h.cfg
	cfg.Store, cfg.Follow = fork, nil
	return &Handlers{
		cfg: cfg, writer: proposal.Writer{Store: fork, Proposer: proposer}, keys: h.keys,
		borrowed: sync.OnceValues(func() (*key, error) { return h.sealingKey(ctx, false) }),
	}
}

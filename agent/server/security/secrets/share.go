package secrets

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// peerTimeout bounds one round of sending a key to other servers, or asking them for it.
	peerTimeout = 3 * time.Second
	// retryPause is the time between attempts to fetch or spread a key. It is short because requests fail meanwhile.
	retryPause = 250 * time.Millisecond
)

// enough calls all servers concurrently, and returns nil as soon as need of the calls have succeeded.
func enough(ctx context.Context, servers []consensus.Server, need int, call func(context.Context, consensus.Server) error) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	results := make(chan error, len(servers))
	for _, s := range servers {
		wg.Go(func() { results <- call(ctx, s) })
	}
	var failed error
	for range servers {
		if err := <-results; err != nil {
			failed = errors.Join(failed, err)
			continue
		}
		need--
		if need == 0 {
			return nil
		}
	}
	return fmt.Errorf("%d more must answer: %w", need, failed)
}

// fetch returns a key from this server's disk, else from another server, else nil.
func (h *Handlers) fetch(ctx context.Context, id string) *key {
	if k := h.keys.get(id); k != nil || id == "" {
		return k
	}
	servers, _ := h.cfg.Host.Servers()
	others := slices.DeleteFunc(servers, func(s consensus.Server) bool { return s.ID == h.cfg.ID })
	err := enough(ctx, others, 1, func(ctx context.Context, s consensus.Server) error {
		_, err := msg.VariableKeyAsk.Call(ctx, h.cfg.Reach(s), &msg.VariableKeyAskRequest{KeyID: id, ServerID: h.cfg.ID})
		return err
	})
	h.cfg.Logger.Debug("asked the other servers for the key of the variables", "key_id", id, "error", err)
	return h.keys.get(id)
}

func (h *Handlers) sendKey(ctx context.Context, r *msg.VariableKeyAskRequest) (*msg.Empty, error) {
	servers, _ := h.cfg.Host.Servers()
	k, i := h.keys.get(r.KeyID), slices.IndexFunc(servers, func(s consensus.Server) bool { return s.ID == r.ServerID })
	if k == nil || i < 0 {
		return nil, model.Errorf(model.CodeNotFound, "this server has no such key for a member of Raft with that id")
	}
	return &msg.Empty{}, h.give(ctx, servers[i], k)
}

func (h *Handlers) give(ctx context.Context, to consensus.Server, k *key) error {
	if to.ID == h.cfg.ID {
		return h.keys.add(k)
	}
	if _, err := msg.VariableKeyGive.Call(ctx, h.cfg.Reach(to), &msg.VariableKeyRequest{Secret: k.text}); err != nil {
		return fmt.Errorf("server %s: %w", to.Addr, err)
	}
	return nil
}

func (h *Handlers) takeKey(_ context.Context, r *msg.VariableKeyRequest) (*msg.Empty, error) {
	k, err := parseKey(r.Secret)
	if err != nil {
		return nil, err
	}
	return &msg.Empty{}, h.keys.add(k)
}

// spread sends a key to the voters, and returns once a majority have it on disk. The other servers fetch it later.
func (h *Handlers) spread(ctx context.Context, k *key) error {
	if err := h.keys.add(k); err != nil {
		return err
	}
	servers, _ := h.cfg.Host.Servers()
	voters := slices.DeleteFunc(servers, func(s consensus.Server) bool { return !s.Voter })
	if err := enough(ctx, voters, len(voters)/2+1, func(ctx context.Context, s consensus.Server) error { return h.give(ctx, s, k) }); err != nil {
		return model.Errorf(model.CodeUnavailable, "nothing was changed, because too few servers have stored the key of the variables: %v", err)
	}
	return nil
}

// sealingKey returns the key to encrypt with, normally the cluster's key. If that key is unavailable and no variable is
// encrypted with it, the leader creates a new one. If variables are encrypted with the missing key, sealingKey fails, or with
// orSpare set returns a temporary key that is not recorded in the state.
func (h *Handlers) sealingKey(ctx context.Context, orSpare bool) (*key, error) {
	if h.borrowed != nil {
		return h.borrowed()
	}
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	snap := h.cfg.Store.Snapshot()
	id := snap.VariableKeyID()
	k := h.fetch(ctx, id)
	err := error(nil)
	missing := k == nil && snap.Count(state.TableVariables) > 0
	if missing && !orSpare {
		return nil, errNoKey(id)
	}
	if k == nil && (h.unused == nil || slices.Contains(snap.FormerKeys().IDs, h.unused.id)) {
		if h.unused, err = newKey(); err != nil {
			return nil, err
		}
	}
	k = cmp.Or(k, h.unused)
	if at, _ := h.cfg.Host.Servers(); h.safeID != k.id || !slices.Equal(h.safeAt, at) {
		if err := h.spread(ctx, k); err != nil {
			return nil, err
		}
		h.safeID, h.safeAt = k.id, at
	}
	if k.id != id && !missing {
		if _, err := h.writer.Propose(ctx, "", &fsm.UseVariableKey{ID: k.id, Replaces: id}); err != nil {
			return nil, err
		}
		if id != "" {
			h.cfg.Logger.Warn("no server gave the key of the variables, so it is replaced, and an exported copy is outdated", "key_id", id)
		}
		h.cfg.Logger.Info("made the key of the variables; snapshots lack it, so keep a copy: steppe var key export FILE", "key_id", k.id)
	}
	return k, nil
}

func (h *Handlers) exportKey(ctx context.Context, _ *msg.VariableKeyRequest) (*msg.VariableKeyResponse, error) {
	k, err := h.sealingKey(ctx, false)
	if err != nil {
		return nil, err
	}
	all := append([]*key{k}, h.formerKeys(ctx, h.cfg.Store.Snapshot())...) // one file then opens every snapshot so far
	return &msg.VariableKeyResponse{ID: k.id, Key: strings.Join(seq.Map(all, func(k *key) string { return k.text }), " ")}, nil
}

func (h *Handlers) importKey(ctx context.Context, r *msg.VariableKeyRequest) (*msg.VariableKeyResponse, error) {
	keys, err := parseKeys(r.Secret)
	if err != nil {
		return nil, err
	}
	snap := h.cfg.Store.Snapshot()
	known := append(slices.Clip(snap.FormerKeys().IDs), snap.VariableKeyID())
	out := new(msg.VariableKeyResponse)
	for id, k := range keys {
		if slices.Contains(known, id) || h.keys.get(id) == nil && seals(snap, id, fsm.SealedTables...) {
			err = errors.Join(err, h.spread(ctx, k))
			out.ID = cmp.Or(keys[snap.VariableKeyID()], k).id
		}
	}
	lacksOwn := snap.VariableKeyID() != "" && h.fetch(ctx, snap.VariableKeyID()) == nil
	if out.ID == "" && !lacksOwn && len(keys) > 0 {
		return &msg.VariableKeyResponse{ID: seq.SortedKeys(keys)[0]}, h.adoptKeys(ctx, keys)
	}
	if out.ID == "" {
		return nil, model.Errorf(model.CodeInvalid, "this is key %q, and the cluster's is %q; a snapshot's key goes to steppe operator snapshot restore -key",
			strings.Join(seq.SortedKeys(keys), ", "), snap.VariableKeyID())
	}
	wake.Signal(h.imported)
	return out, err
}

type givenKey struct{}

// WithKey returns a context that carries the key which the operator sent with a snapshot. See msg.Chunk.
func WithKey(ctx context.Context, text string) context.Context {
	return context.WithValue(ctx, givenKey{}, text)
}

// CheckSnapshot refuses a state whose variables or other secrets the cluster could not read. It stores nothing.
func (h *Handlers) CheckSnapshot(ctx context.Context, snap *state.Snapshot) error {
	_, err := h.keysOf(ctx, snap)
	return err
}

// AdoptSnapshot distributes the encryption key of a snapshot to the servers, before the snapshot is restored.
func (h *Handlers) AdoptSnapshot(ctx context.Context, snap *state.Snapshot) (adopted bool, err error) {
	keys, err := h.keysOf(ctx, snap)
	for _, k := range keys {
		failed := h.spread(ctx, k)
		err = cmp.Or(err, failed)
	}
	return len(keys) > 0, err
}

// keysOf returns the encryption keys of a snapshot. It returns nil if the snapshot needs none, or the operator chose
// to restore without them. Tokens and identities work without a key.
func (h *Handlers) keysOf(ctx context.Context, snap *state.Snapshot) ([]*key, error) {
	text, _ := ctx.Value(givenKey{}).(string)
	id := snap.VariableKeyID()
	needed := snap.Count(state.TableVariables) > 0 ||
		seals(snap, id, state.TableACLMethods, state.TableCSIVolumes, state.TableReceivers, state.TableBackupConfig,
			state.TableZones, state.TableIngressSettings)
	if id == "" || text == "none" || text == "" && !needed {
		return nil, nil
	}
	if text == "" {
		if k := h.fetch(ctx, id); k != nil {
			return append(h.formerKeys(ctx, snap), k), nil
		}
		return nil, model.Errorf(model.CodeInvalid, "its variables or other secrets need key %s, which this cluster lacks. Nothing was changed. "+
			"Add -key FILE with what steppe var key export wrote on the snapshot's cluster, or -without-key to leave them unreadable", id)
	}
	given, err := parseKeys(text)
	if err != nil {
		return nil, err
	}
	var keys []*key
	for _, other := range append([]string{id}, snap.FormerKeys().IDs...) {
		if k := given[other]; k != nil {
			keys = append(keys, k)
		} else if other == id || seals(snap, other, state.TableVariables) && h.fetch(ctx, other) == nil {
			return nil, model.Errorf(model.CodeInvalid, "its secrets need key %s, and the key given is %s. Nothing was changed",
				other, strings.Join(seq.SortedKeys(given), ", "))
		}
	}
	return keys, nil
}

package secrets

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// LeaderTask makes sure that there is a usable signing key, and that all secrets are encrypted with the cluster's current key.
// It has work to do after a cluster is bootstrapped, upgraded or restored.
func (h *Handlers) LeaderTask() loop.Task {
	return loop.Task{
		Run:        h.tend,
		Tables:     []state.Table{state.TableConfig, state.TableVariableKey},
		Interval:   time.Hour, // a write that overlaps a rotation may store a secret under the former key
		Wake:       h.imported,
		MaxBackoff: retryPause,
		Failure:    "cannot seal the signing key or other secrets; retrying",
	}
}

func (h *Handlers) tend(ctx context.Context) error {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return err
	}
	return errors.Join(h.tendSigningKeys(ctx), h.Reseal(ctx))
}

// tendSigningKeys makes sure that there is a usable signing key. An active key that cannot be decrypted is
// replaced, and its public half still verifies old tokens.
func (h *Handlers) tendSigningKeys(ctx context.Context) (err error) {
	h.signing.Lock()
	defer h.signing.Unlock()
	snap := h.cfg.Store.Snapshot()
	if k := identity.ActiveKey(snap); k == nil {
		_, err = h.newSigningKey(ctx, "", cmp.Or(snap.Rotation().Algorithm, model.SigningEdDSA))
	} else if _, lost := h.OpenSigningKey(ctx, k); lost != nil {
		_, err = h.newSigningKey(ctx, "", k.Algorithm)
	}
	return err
}

// OpenSigningKey returns the private half of a key.
func (h *Handlers) OpenSigningKey(ctx context.Context, k *model.SigningKey) ([]byte, error) {
	plain, err := h.OpenText(ctx, "signing key "+k.KeyID, string(k.Private))
	return []byte(plain), err
}

// rotateSigningKey creates a signing key and makes it the active one. Older keys stay until they are deleted. The
// request's Name selects the algorithm, and defaults to that of the active key.
func (h *Handlers) rotateSigningKey(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	h.signing.Lock()
	defer h.signing.Unlock()
	present := model.SigningEdDSA
	if k := identity.ActiveKey(h.cfg.Store.Snapshot()); k != nil {
		present = k.Algorithm
	}
	out, err := h.newSigningKey(ctx, r.RequestID, cmp.Or(r.Name, present))
	return &msg.WriteMeta{Index: out.Index}, err
}

func (h *Handlers) newSigningKey(ctx context.Context, requestID, algorithm string) (fsm.Outcome, error) {
	public, private, err := identity.NewKey(algorithm)
	if err != nil {
		return fsm.Outcome{}, err
	}
	key := model.SigningKey{KeyID: proposal.RandomID(), Algorithm: algorithm, Public: public}
	sealing, err := h.sealingKey(ctx, true)
	if err != nil {
		return fsm.Outcome{}, err
	}
	key.State = "active"
	key.Private = []byte(sealing.sealText("signing key "+key.KeyID, string(private)))
	return h.writer.Propose(ctx, requestID, &fsm.SigningKey{Key: &key})
}

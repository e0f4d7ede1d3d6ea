package secrets

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/alert"
)

// SealReceiver returns a receiver of alerts with its URL and secret encrypted, as the log and the state store it. Only
// the leader can do this.
func (h *Handlers) SealReceiver(ctx context.Context, r alert.Receiver) (alert.Receiver, error) {
	k, err := h.sealingKey(ctx, true)
	if err != nil {
		return alert.Receiver{}, err
	}
	r.Sealed = k.sealText("receiver "+r.Name, r.Secret+"\n"+r.URL) // unambiguous, because a secret cannot contain a newline
	r.URL, r.Secret = "", ""
	return r, nil
}

// OpenReceiver undoes SealReceiver.
func (h *Handlers) OpenReceiver(ctx context.Context, r alert.Receiver) (*alert.Receiver, error) {
	plain, err := h.OpenText(ctx, "receiver "+r.Name, r.Sealed)
	if err != nil {
		return nil, err
	}
	r.Sealed = ""
	r.Secret, r.URL, _ = strings.Cut(plain, "\n")
	return &r, nil
}

// sealsReceivers reports whether the secrets of any receiver are encrypted with the key.
func sealsReceivers(snap *state.Snapshot, keyID string) bool {
	return seq.Any(snap.Receivers(), func(r *alert.Receiver) bool { return SealedWith(r.Sealed) == keyID })
}

// resealReceivers re-encrypts the secrets of alert receivers with the cluster's current key.
func (h *Handlers) resealReceivers(ctx context.Context) error {
	for r := range h.cfg.Store.Snapshot().Receivers() {
		if !h.outdated(ctx, SealedWith(r.Sealed)) {
			continue
		}
		opened, err := h.OpenReceiver(ctx, *r)
		if err != nil {
			h.cfg.Logger.Warn("the URL of a receiver of alerts cannot be read: add it again with -replace", "receiver", r.Name, "error", err)
			continue
		}
		sealed, err := h.SealReceiver(ctx, *opened)
		if err == nil {
			_, err = h.writer.Propose(ctx, "", &fsm.PutReceiver{Receiver: sealed, Reseal: r.Sealed})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

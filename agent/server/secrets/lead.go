package secrets

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/identity"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Lead keeps a usable signing key, and all secrets under the cluster's key, until the term ends.
// Both need work after a founding, an upgrade and a restore.
func (d *Desk) Lead(ctx context.Context) {
	w := d.cfg.Store.Watch(state.TopicTable(state.TableConfig), state.TopicTable(state.TableVariableKey))
	defer w.Close()
	for failures := 0; ctx.Err() == nil; {
		var again <-chan time.Time
		if err := d.tend(ctx); err == nil {
			failures = 0
		} else if again, failures = time.After(fetchPause), failures+1; failures == quietFetches {
			d.cfg.Logger.Warn("cannot seal the signing key or the secrets of access control; trying on", "error", err)
		}
		select {
		case <-w.C():
		case <-d.imported:
		case <-again:
		case <-ctx.Done():
		}
	}
}

func (d *Desk) tend(ctx context.Context) error {
	if d.gate(&fsm.UseVariableKey{}) != nil {
		return nil
	}
	if _, err := d.cfg.Host.ReadIndex(ctx); err != nil {
		return err
	}
	return errors.Join(d.tendSigningKeys(ctx), d.reseal(ctx))
}

// outdated tells whether a secret under this key can move to the cluster's key.
func (d *Desk) outdated(ctx context.Context, keyID string) bool {
	active := d.cfg.Store.Snapshot().VariableKeyID()
	return keyID != active && d.fetch(ctx, active) != nil
}

// tendSigningKeys replaces an active key that cannot be opened: its public half still verifies.
// It deletes the keys that version 0.1.0 kept in clear, which signed nothing.
func (d *Desk) tendSigningKeys(ctx context.Context) (err error) {
	d.signing.Lock()
	defer d.signing.Unlock()
	snap := d.cfg.Store.Snapshot()
	if k := identity.ActiveKey(snap); k == nil {
		_, err = d.newSigningKey(ctx, "", model.SigningEdDSA)
	} else if private, lost := d.OpenSigningKey(ctx, k); lost != nil {
		_, err = d.newSigningKey(ctx, "", k.Algorithm)
	} else if d.outdated(ctx, sealedWith(string(k.Private))) {
		_, err = d.putSigningKey(ctx, "", model.SigningKey{KeyID: k.KeyID, Algorithm: k.Algorithm, Public: k.Public}, private)
	}
	for k := range snap.SigningKeys() {
		if err == nil && identity.InClear(k) {
			_, err = d.propose(ctx, "", &fsm.DeleteSigningKey{KeyID: k.KeyID})
		}
	}
	return err
}

// OpenSigningKey returns the private half of a key.
func (d *Desk) OpenSigningKey(ctx context.Context, k *model.SigningKey) ([]byte, error) {
	plain, err := d.openText(ctx, "signing key "+k.KeyID, string(k.Private))
	return []byte(plain), err
}

// rotateSigningKey makes a new key the active one. The older keys stay until they are deleted.
// The request's name is the algorithm; without one, that of the active key stays.
func (d *Desk) rotateSigningKey(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	d.signing.Lock()
	defer d.signing.Unlock()
	present := model.SigningEdDSA
	if k := identity.ActiveKey(d.cfg.Store.Snapshot()); k != nil {
		present = k.Algorithm
	}
	out, err := d.newSigningKey(ctx, r.RequestID, cmp.Or(r.Name, present))
	return &msg.WriteMeta{Index: out.Index}, err
}

func (d *Desk) newSigningKey(ctx context.Context, requestID, algorithm string) (fsm.Outcome, error) {
	public, private, err := identity.NewKey(algorithm)
	if err != nil {
		return fsm.Outcome{}, err
	}
	return d.putSigningKey(ctx, requestID, model.SigningKey{KeyID: proposal.RandomID(), Algorithm: algorithm, Public: public}, private)
}

// putSigningKey seals the private half of a key, and makes the key the active one.
func (d *Desk) putSigningKey(ctx context.Context, requestID string, key model.SigningKey, private []byte) (fsm.Outcome, error) {
	command := &fsm.SigningKey{Key: &key}
	if err := d.gate(command); err != nil {
		return fsm.Outcome{}, err
	}
	sealing, err := d.sealingKey(ctx, true)
	if err != nil {
		return fsm.Outcome{}, err
	}
	key.State = "active"
	key.Private = []byte(sealing.sealText("signing key "+key.KeyID, string(private)))
	return d.propose(ctx, requestID, command)
}

// reseal moves secrets to the cluster's key, so that the one exported key opens a whole snapshot.
func (d *Desk) reseal(ctx context.Context) error {
	skip := map[string]bool{}
	for id, row := range sealedRows(d.cfg.Store.Snapshot(), acl.AuthMethods, acl.Tokens) {
		if skip[id] = skip[id] || !d.outdated(ctx, id); skip[id] {
			continue
		}
		row, err := d.OpenRow(ctx, row)
		if err != nil {
			skip[id] = d.keys.get(id) == nil
			d.cfg.Logger.Warn("some secrets cannot be read: their tokens still work, and their auth methods need OIDCClientSecret again", "error", err)
			continue
		}
		if row, err = d.SealRow(ctx, row); err == nil {
			_, err = d.propose(ctx, "", &fsm.PutACL{Row: row, Update: true, CAS: *row.Head().ModifyIndex})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

package secrets

import (
	"context"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
)

const backupOwner = "the backups"

// SealBackup encrypts the key and the credentials of backups. Only the leader can do this.
func (h *Handlers) SealBackup(ctx context.Context, plain string) (string, error) {
	k, err := h.sealingKey(ctx, true)
	if err != nil {
		return "", err
	}
	return k.sealText(backupOwner, plain), nil
}

// OpenBackup undoes SealBackup.
func (h *Handlers) OpenBackup(ctx context.Context, sealed string) (string, error) {
	return h.OpenText(ctx, backupOwner, sealed)
}

// sealsBackup reports whether the secrets of backups are encrypted with the key.
func sealsBackup(snap *state.Snapshot, keyID string) bool {
	c := snap.BackupConfig()
	return c != nil && SealedWith(c.Sealed) == keyID
}

// resealBackup re-encrypts the secrets of backups with the cluster's current key.
func (h *Handlers) resealBackup(ctx context.Context) error {
	now := h.cfg.Store.Snapshot().BackupConfig()
	if now == nil || !h.outdated(ctx, SealedWith(now.Sealed)) {
		return nil
	}
	plain, err := h.OpenBackup(ctx, now.Sealed)
	if err != nil {
		h.cfg.Logger.Warn("the key of the backups cannot be read: give it again with steppe backup init -replace -key-file FILE ADDRESS", "error", err)
		return nil
	}
	next := *now
	if next.Sealed, err = h.SealBackup(ctx, plain); err != nil {
		return err
	}
	_, err = h.writer.Propose(ctx, "", &fsm.PutBackupConfig{Config: next})
	return err
}

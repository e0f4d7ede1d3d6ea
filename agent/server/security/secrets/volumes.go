package secrets

import (
	"context"
	"encoding/json"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

func volumeOwner(v *model.CSIVolume) string { return "volume " + v.Namespace + "/" + v.ID }

// SealVolume returns a CSI volume with its secrets encrypted, as the log and the state store it. Only the leader
// can do this.
func (h *Handlers) SealVolume(ctx context.Context, v model.CSIVolume) (model.CSIVolume, error) {
	v.SealedSecrets = ""
	if len(v.Secrets) == 0 {
		return v, nil
	}
	k, err := h.sealingKey(ctx, true)
	if err != nil {
		return model.CSIVolume{}, err
	}
	plain, err := json.Marshal(v.Secrets)
	v.SealedSecrets = k.sealText(volumeOwner(&v), string(plain))
	v.Secrets = nil
	return v, err
}

// OpenVolume undoes SealVolume.
func (h *Handlers) OpenVolume(ctx context.Context, v model.CSIVolume) (*model.CSIVolume, error) {
	if v.SealedSecrets == "" {
		return &v, nil
	}
	plain, err := h.OpenText(ctx, volumeOwner(&v), v.SealedSecrets)
	if err != nil {
		return nil, err
	}
	v.SealedSecrets = ""
	return &v, json.Unmarshal([]byte(plain), &v.Secrets)
}

// sealsVolumes reports whether the secrets of any CSI volume are encrypted with the key.
func sealsVolumes(snap *state.Snapshot, keyID string) bool {
	return seq.Any(snap.CSIVolumes(state.Range{}), func(v *model.CSIVolume) bool {
		return v.SealedSecrets != "" && SealedWith(v.SealedSecrets) == keyID
	})
}

// resealVolumes re-encrypts the secrets of CSI volumes with the cluster's current key.
func (h *Handlers) resealVolumes(ctx context.Context) error {
	for v := range h.cfg.Store.Snapshot().CSIVolumes(state.Range{}) {
		if v.SealedSecrets == "" || !h.outdated(ctx, SealedWith(v.SealedSecrets)) {
			continue
		}
		opened, err := h.OpenVolume(ctx, *v)
		if err != nil {
			h.cfg.Logger.Warn("the secrets of a volume cannot be read: register it again", "namespace", v.Namespace, "volume", v.ID, "error", err)
			continue
		}
		sealed, err := h.SealVolume(ctx, *opened)
		if err == nil {
			_, err = h.writer.Propose(ctx, "", &fsm.PutCSIVolume{Volume: sealed})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

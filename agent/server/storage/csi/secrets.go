package csi

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/model"
)

// open returns a volume with its secrets decrypted. Secrets from its variable take precedence, so that a changed password takes
// effect. The volume keeps an encrypted copy, so it can still be detached and deleted after the variable is gone.
func (h *Handlers) open(ctx context.Context, v model.CSIVolume) (*model.CSIVolume, error) {
	opened, err := h.cfg.Secrets.OpenVolume(ctx, v)
	if err != nil || v.SecretsFrom == "" {
		return opened, err
	}
	opened.SecretsFrom = "" // cleared so that a second call does not overwrite secrets the caller changed
	sealed := h.cfg.Store.Snapshot().Variable(v.Namespace, v.SecretsFrom)
	if sealed == nil {
		if len(opened.Secrets) == 0 {
			return nil, fmt.Errorf("the variable with its secrets does not exist: steppe var put -namespace %s %s KEY=VALUE", v.Namespace, v.SecretsFrom)
		}
		return opened, nil
	}
	variable, err := h.cfg.Secrets.Open(ctx, sealed)
	if err != nil {
		return nil, err
	}
	opened.Secrets = variable.Items
	return opened, nil
}

// copySecrets encrypts the items of the variable that a volume takes its secrets from, if any, and stores them in the volume.
func (h *Handlers) copySecrets(ctx context.Context, v *model.CSIVolume) error {
	if v.SecretsFrom == "" {
		return nil
	}
	opened, err := h.open(ctx, *v)
	if err != nil {
		return err
	}
	sealed, err := h.cfg.Secrets.SealVolume(ctx, *opened)
	v.SealedSecrets = sealed.SealedSecrets
	return err
}

package secrets

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// sealsTrash reports whether a variable in the trash is encrypted with the key.
func sealsTrash(snap *state.Snapshot, keyID string) bool {
	return seq.Any(snap.Trash(model.AllNamespaces), func(i *trash.Item) bool { return i.Variable != nil && i.Variable.KeyID == keyID })
}

// ResealItem re-encrypts the secrets of a trash item in place with the cluster's current key, which also proves that they can
// be decrypted. ctx may carry further keys from WithKey, separated by spaces.
func (h *Handlers) ResealItem(ctx context.Context, item *trash.Item) error {
	if o := item.Object; o != nil && o.Sealed != "" {
		old, now, err := h.keyPair(ctx, SealedWith(o.Sealed))
		if err != nil {
			return err
		}
		plain, err := old.openText(o.Key.String(), o.Sealed)
		if err != nil {
			return err
		}
		o.Sealed = now.sealText(o.Key.String(), plain)
	}
	v := item.Variable
	if v == nil {
		return nil
	}
	old, now, err := h.keyPair(ctx, v.KeyID)
	if err != nil {
		return err
	}
	for i, value := range v.History() {
		plain, err := old.open(value)
		if err != nil {
			return err
		}
		data := &v.Data
		if i > 0 {
			data = &v.Previous[i-1].Data
		}
		if *data, err = now.seal(plain); err != nil {
			return err
		}
	}
	v.KeyID = now.id
	return nil
}

// keyPair returns two encryption keys: the one with the given ID, and the one that new data is encrypted with.
func (h *Handlers) keyPair(ctx context.Context, id string) (old, now *key, err error) {
	given, _ := ctx.Value(givenKey{}).(string)
	for text := range strings.FieldsSeq(given) {
		k, err := parseKey(text)
		if err != nil {
			return nil, nil, err
		}
		if k.id == id {
			old = k
		}
	}
	if old == nil {
		old = h.fetch(ctx, id)
	}
	if old == nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "its values need key %s, which this cluster lacks. "+
			"Give the file that steppe var key export wrote: with -key for a snapshot, and to steppe var key import for the trash", id)
	}
	now, err = h.sealingKey(ctx, false)
	return old, now, err
}

package migrate

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
)

// deleteClearKeys deletes the signing keys that are stored unencrypted, once the leader has made one that can take their place.
// They have never signed anything.
func deleteClearKeys(l Leader) loop.Task {
	run := func(ctx context.Context) error {
		snap := l.Writer.Store.Snapshot()
		if identity.ActiveKey(snap) == nil {
			return nil
		}
		for k := range snap.SigningKeys() {
			if !identity.InClear(k) {
				continue
			}
			if _, err := l.Writer.Propose(ctx, "", &fsm.DeleteSigningKey{KeyID: k.KeyID}); err != nil {
				return err
			}
		}
		return nil
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableConfig}, MaxBackoff: time.Minute, Failure: "cannot delete an unencrypted signing key"}
}

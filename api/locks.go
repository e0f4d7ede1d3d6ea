package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"net/http"

	"github.com/steppe-project/steppe/model"
)

// LockHeader is model.LockHeld or model.LockLost in a 409 response that a variable's lock caused.
const LockHeader = "X-Steppe-Lock"

// AcquireLock locks a variable, and creates it if it is missing. in.Items, if there are any, replace its items, and
// in.Lock may set the TTL and delay. The result has the lock's ID. If the variable is locked, the cause of the
// error is a *VariableConflict.
//
// Callers should measure the TTL from just before they call AcquireLock or RenewLock.
func (v Variables) AcquireLock(ctx context.Context, in *model.Variable, q *Query) (*model.Variable, Meta, error) {
	sent := *in
	sent.Lock = cmp.Or(in.Lock, &model.VariableLock{})
	return v.Put(ctx, &sent, nil, with(q, "lock-acquire", "true"))
}

// RenewLock restarts the TTL of held's lock. If the lock is lost, the cause of the error is a *VariableConflict.
func (v Variables) RenewLock(ctx context.Context, held *model.Variable, q *Query) (*model.Variable, Meta, error) {
	return v.asHolder(ctx, http.MethodPut, held, with(q, "lock-renew", "true"))
}

// ReleaseLock gives up the lock in held, so that another caller can acquire it at once. The variable stays.
func (v Variables) ReleaseLock(ctx context.Context, held *model.Variable, q *Query) (*model.Variable, Meta, error) {
	return v.asHolder(ctx, http.MethodPut, held, with(q, "lock-release", "true"))
}

// DeleteLocked removes a variable together with the lock in held.
func (v Variables) DeleteLocked(ctx context.Context, held *model.Variable, q *Query) (Meta, error) {
	_, meta, err := v.asHolder(ctx, http.MethodDelete, held, q)
	return meta, err
}

func (v Variables) asHolder(ctx context.Context, method string, held *model.Variable, q *Query) (*model.Variable, Meta, error) {
	body, err := json.Marshal(map[string]any{"Lock": held.Lock})
	if err != nil {
		return nil, Meta{}, err
	}
	if held.Namespace != "" {
		q = with(q, "namespace", held.Namespace)
	}
	return v.call(ctx, method, held.Path, q, bytes.NewReader(body))
}

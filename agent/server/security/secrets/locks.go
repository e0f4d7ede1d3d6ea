package secrets

import (
	"cmp"
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

func lockID(r *msg.VariableRequest) string {
	if r.Lock == nil {
		return ""
	}
	return r.Lock.ID
}

// checkLockUnchanged refuses a request whose Lock field asks for a change that is only allowed when acquiring the lock.
func (h *Handlers) checkLockUnchanged(r *msg.VariableRequest) error {
	if r.Lock == nil {
		return nil
	}
	held := h.cfg.Store.Snapshot().Lock(r.RequestNamespace(), r.Path)
	if held == nil && r.Lock.ID == "" {
		return model.Errorf(model.CodeInvalid, "variable %q is not locked: use lock-acquire to lock it, or leave out Lock", r.Path)
	}
	if held == nil || held.ID != r.Lock.ID {
		return nil // the state machine will report a conflict
	}
	asked := model.VariableLock{TTL: cmp.Or(r.Lock.TTL, held.TTL.String()), LockDelay: cmp.Or(r.Lock.LockDelay, held.Delay.String())}
	ttl, delay, err := asked.Times()
	if err == nil && (ttl != held.TTL || delay != held.Delay) {
		return model.Errorf(model.CodeInvalid, "the TTL and delay of the lock on %q cannot change: release it, and acquire it again", r.Path)
	}
	return err
}

func (h *Handlers) acquire(ctx context.Context, r *msg.VariableRequest) (*msg.VariableResponse, error) {
	v := &model.Variable{Namespace: r.RequestNamespace(), Path: r.Path, Items: r.Items, Lock: cmp.Or(r.Lock, &model.VariableLock{})}
	if err := Authorize(ctx, v.Namespace, v.Path, acl.Write); err != nil {
		return nil, err
	}
	ttl, delay, err := v.Lock.Times()
	if err != nil {
		return nil, err
	}
	put, err := h.putCommand(ctx, v, r.CAS)
	if err != nil {
		return nil, err
	}
	resp, err := h.write(ctx, r, &fsm.AcquireLock{Put: *put, KeepItems: len(r.Items) == 0, ID: proposal.RandomID(), TTL: ttl, Delay: delay})
	if err != nil || resp.Conflict {
		return resp, err
	}
	// A retry with the same idempotency token gets the first attempt's response, but that lock may have ended since.
	snap, lock := h.cfg.Store.Snapshot(), resp.Variable.Lock
	if lock == nil || snap.Lock(v.Namespace, v.Path).Refuses(lock.ID) != "" {
		resp.Variable.Lock = nil
		resp.Conflict = true
		resp.Locking = model.LockLost
		return resp, nil
	}
	if len(r.Items) == 0 && Authorize(ctx, v.Namespace, v.Path, acl.Read) == nil {
		// Ignore a decryption error: the caller needs the ID of its lock even if the value is damaged. A read of the variable
		// reports the damage.
		if kept, err := h.Open(ctx, snap.Variable(v.Namespace, v.Path)); err == nil {
			resp.Variable.Items = kept.Items
		}
	}
	return resp, nil
}

// checkHolder checks a request to renew or release a lock.
func (h *Handlers) checkHolder(ctx context.Context, r *msg.VariableRequest) error {
	if err := Authorize(ctx, r.RequestNamespace(), r.Path, acl.Write); err != nil {
		return err
	}
	switch {
	case lockID(r) == "":
		return model.Errorf(model.CodeInvalid, `missing lock ID: send {"Lock": {"ID": "..."}} with the ID that lock-acquire returned`)
	case r.CAS != nil:
		return model.Errorf(model.CodeInvalid, "cas does not apply to renewing or releasing a lock: leave it out")
	}
	return cmp.Or(model.ValidateVariablePath(r.Path), h.checkLockUnchanged(r))
}

// renew extends a lock. It ignores the request's items, because existing clients resend the items with which they acquired the
// lock. It uses no request ID, because a deduplicated request would not extend the lock.
func (h *Handlers) renew(ctx context.Context, r *msg.VariableRequest) (*msg.VariableResponse, error) {
	if err := h.checkHolder(ctx, r); err != nil {
		return nil, err
	}
	bare := *r
	bare.Items = nil
	bare.RequestID = ""
	return h.write(ctx, &bare, &fsm.RenewLock{Namespace: r.RequestNamespace(), Path: r.Path, ID: r.Lock.ID})
}

func (h *Handlers) release(ctx context.Context, r *msg.VariableRequest) (*msg.VariableResponse, error) {
	if err := h.checkHolder(ctx, r); err != nil {
		return nil, err
	}
	if len(r.Items) > 0 {
		return nil, model.Errorf(model.CodeInvalid, "releasing a lock writes no items: write them first, and leave out Items")
	}
	return h.write(ctx, r, &fsm.ReleaseLock{Namespace: r.RequestNamespace(), Path: r.Path, ID: r.Lock.ID})
}

package fsm

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// AcquireLock writes a variable and locks it. An existing lock is always a conflict, even if the lock ID matches, because a
// caller that sends back a variable it has read may be carrying another holder's ID. It fails like PutVariable. Value:
// *VariableResult, with the lock.
type AcquireLock struct {
	Put PutVariable
	// KeepItems leaves the value of an existing variable as it is.
	KeepItems  bool
	ID         string
	TTL, Delay time.Duration
}

func (c *AcquireLock) apart() string { return c.Put.apart() }

func (c *AcquireLock) apply(x *tx) (result, error) {
	put := c.Put
	put.LockID = ""
	if now := x.Variable(put.Namespace, put.Path); now != nil && c.KeepItems {
		put.SameAs = now.ModifyIndex
	}
	written, err := put.apply(x)
	if err != nil {
		return nil, err
	}
	out := written.(*VariableResult)
	if out.Conflict {
		return out, nil
	}
	lock := &model.HeldLock{Namespace: put.Namespace, Path: put.Path, ID: c.ID, TTL: c.TTL, Delay: c.Delay, ModifyIndex: x.index}
	x.Put(lock)
	out.Variable = x.touchVariable(put.Namespace, put.Path)
	out.Variable.Lock = lock.Public(true)
	return out, nil
}

// touchVariable gives a variable a new ModifyIndex, to wake the blocking queries that wait for its lock.
func (x *tx) touchVariable(namespace, path string) model.Variable {
	next := *x.Variable(namespace, path)
	if next.ModifyIndex != x.index {
		next.ModifyIndex = x.index
		next.ModifyTime = x.time
		x.Put(&next)
		x.announceUsers(namespace, path, x.index)
	}
	return next.Variable
}

// RenewLock restarts a lock's TTL. It goes through the log, so that a deposed leader cannot grant a renewal and a renewal
// cannot race with an expiry. The variable's ModifyIndex does not change. Value: *VariableResult, with the lock.
type RenewLock struct{ Namespace, Path, ID string }

func (c *RenewLock) apart() string { return "variable " + c.Namespace + " " + c.Path }

func (c *RenewLock) apply(x *tx) (result, error) {
	_, out := x.checkVariable(c.Namespace, c.Path, nil, c.ID)
	if lock := x.Lock(c.Namespace, c.Path); lock != nil && !out.Conflict {
		next := *lock
		next.ModifyIndex = x.index
		x.Put(&next)
		out.Variable.Lock = next.Public(true)
	}
	return out, nil
}

// ReleaseLock unlocks a variable immediately. It also works during the lock delay, because the holder thereby confirms that it
// has stopped. Value: *VariableResult.
type ReleaseLock struct{ Namespace, Path, ID string }

func (c *ReleaseLock) apart() string { return "variable " + c.Namespace + " " + c.Path }

func (c *ReleaseLock) apply(x *tx) (result, error) {
	lock := x.Lock(c.Namespace, c.Path)
	if lock == nil || lock.ID != c.ID {
		_, out := x.checkVariable(c.Namespace, c.Path, nil, c.ID)
		return out, nil
	}
	x.Delete(lock)
	return &VariableResult{Variable: x.touchVariable(c.Namespace, c.Path)}, nil
}

// ExpireLock begins a lock's delay, or removes a lock whose delay is over. It does nothing if the lock has changed
// since ModifyIndex. No value.
type ExpireLock struct {
	Namespace, Path string
	ModifyIndex     uint64
}

func (c *ExpireLock) apart() string { return "variable " + c.Namespace + " " + c.Path }

func (c *ExpireLock) apply(x *tx) (result, error) {
	switch lock := x.Lock(c.Namespace, c.Path); {
	case lock == nil || lock.ModifyIndex != c.ModifyIndex:
	case lock.Expired || lock.Delay == 0:
		x.Delete(lock)
		x.touchVariable(c.Namespace, c.Path)
	default:
		next := *lock
		next.Expired = true
		next.ModifyIndex = x.index
		x.Put(&next)
	}
	return nil, nil
}

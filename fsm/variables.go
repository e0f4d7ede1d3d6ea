package fsm

import (
	"cmp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/trash"
)

// VariableResult holds a variable's metadata, without its items. Conflict is true if the check-and-set failed or
// a lock was in the way, and nothing was changed.
type VariableResult struct {
	Variable model.Variable
	Conflict bool
	// Locking is model.LockHeld or model.LockLost if a lock caused the conflict.
	Locking string `msg:",omitempty"`
}

// checkVariable compares a variable's ModifyIndex, 0 for a missing one, with cas, and its lock with lockID.
func (x *tx) checkVariable(namespace, path string, cas *uint64, lockID string) (*model.SealedVariable, *VariableResult) {
	now, out := x.Variable(namespace, path), &VariableResult{Variable: model.Variable{Namespace: namespace, Path: path}}
	if now != nil {
		out.Variable = now.Variable
	}
	out.Locking = x.Lock(namespace, path).Refuses(lockID)
	out.Conflict = out.Locking != "" || cas != nil && *cas != out.Variable.ModifyIndex
	return now, out
}

// PutVariable creates a variable, or replaces its value and keeps the previous ones.
// Fails with invalid for a missing namespace,
// and with unavailable when the key has changed. Value: *VariableResult.
type PutVariable struct {
	Namespace, Path string
	KeyID           string
	Data            []byte
	CAS             *uint64
	// SameAs is the ModifyIndex at which the leader found the items unchanged. Apply cannot compare them, because
	// they are encrypted.
	SameAs uint64
	LockID string `msg:",omitempty"`
}

func (c *PutVariable) apart() string { return "variable " + c.Namespace + " " + c.Path }

func (c *PutVariable) apply(x *tx) (result, error) {
	if x.Txn.Namespace(c.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "variable %q is in nonexistent namespace %q", c.Path, c.Namespace)
	}
	if !x.knowsKey(c.KeyID) {
		return nil, model.Errorf(model.CodeUnavailable, "the key of variables changed during the write; try again")
	}
	now, out := x.checkVariable(c.Namespace, c.Path, c.CAS, c.LockID)
	if out.Conflict || now != nil && now.ModifyIndex == c.SameAs {
		return out, nil
	}
	v := &out.Variable
	v.ModifyIndex, v.ModifyTime = x.index, x.time
	if now == nil {
		v.CreateIndex, v.CreateTime = x.index, x.time
	}
	next := &model.SealedVariable{Variable: *v, KeyID: c.KeyID, Data: c.Data}
	if now != nil && x.follows(variablesKeepHistory) {
		next.Previous = now.ValuesToKeep()
		for i, old := range next.Previous {
			next.Previous[i].KeyID = unlessKey(cmp.Or(old.KeyID, now.KeyID), c.KeyID)
		}
	}
	x.Put(next)
	x.announceUsers(c.Namespace, c.Path, x.index)
	return out, nil
}

// DeleteVariable moves a variable with its previous values to the trash, if it exists, and removes its lock.
// Value: *VariableResult.
type DeleteVariable struct {
	Namespace, Path string
	CAS             *uint64
	LockID          string `msg:",omitempty"`
	// Forever makes the deletion permanent: the variable bypasses the trash, and trash items with its path are erased too.
	Forever bool `msg:",omitempty"`
}

func (c *DeleteVariable) apart() string { return "variable " + c.Namespace + " " + c.Path }

func (c *DeleteVariable) apply(x *tx) (result, error) {
	now, out := x.checkVariable(c.Namespace, c.Path, c.CAS, c.LockID)
	if c.Forever && !out.Conflict {
		if erased := x.eraseNamed(c.Namespace, trash.Variable, c.Path); erased != nil && now == nil {
			out.Variable = erased.Variable.Variable
		}
	}
	if now != nil && !out.Conflict {
		if !c.Forever {
			x.discard(x.VariableItem(now))
		}
		x.Delete(now)
		if lock := x.Lock(c.Namespace, c.Path); lock != nil {
			x.Delete(lock)
		}
		x.announceUsers(c.Namespace, c.Path, 0)
		if key, ok := kube.KeyOfVariable(c.Namespace, c.Path); ok {
			x.deleteObject(x.Object(key))
		}
	}
	return out, nil
}

// UseVariableKey sets the ID of the key that encrypts variables. It fails with unavailable while variables exist,
// or if the ID of the current key differs from the field Replaces. No value.
type UseVariableKey struct{ ID, Replaces string }

func (c *UseVariableKey) apply(x *tx) (result, error) {
	if x.VariableKeyID() != c.Replaces || x.Count(state.TableVariables) > 0 {
		return nil, model.Errorf(model.CodeUnavailable, "the cluster got a key of variables meanwhile; try again")
	}
	x.Put(&model.VariableKey{ID: c.ID})
	return nil, nil
}

// KeepVariableKey copies the running cluster's key ID into a state that is being restored, if that has no
// variables, so that the operator's copy of the key stays valid. It reports whether it did.
func KeepVariableKey(scratch *state.Store, ours *state.Snapshot) bool {
	theirs := scratch.Snapshot()
	id := ours.VariableKeyID()
	if id == "" || theirs.Count(state.TableVariables) > 0 {
		return false
	}
	x := scratch.Begin(theirs.Index())
	x.Put(&model.VariableKey{ID: id})
	x.Publish()
	return true
}

package rpc

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// This file is the gate for tokens with acl.UndoableOnly. They are refused every call that is audited, which includes all that write
// or read a secret, unless its method says that it can be undone. So a new method is closed to them until somebody has thought about it.

// Undoable returns the same needs for a method whose effects can be undone, or that has none that last.
func (n Needs) Undoable() Needs {
	n.undoable = true
	return n
}

// Lasting is implemented by requests of Undoable methods that have options which cannot be undone.
type Lasting interface {
	// Lasting describes the part of the request that cannot be undone, or returns "".
	Lasting() string
}

// Irreversible returns the refusal of something that cannot be undone.
func Irreversible(what string) error {
	return model.Errorf(model.CodeDenied, "Permission denied: this token may do only what can be undone, and %s cannot be: ask a person to do it", what)
}

func checkUndoable(who *acl.Principal, needs Needs, action string, req any) error {
	if !needs.audited || !who.UndoableOnly() {
		return nil
	}
	if !needs.undoable {
		return Irreversible(action)
	}
	if r, ok := req.(Lasting); ok && r.Lasting() != "" {
		return Irreversible(r.Lasting())
	}
	return nil
}

// Writes reports whether the method is audited, and whether a token with acl.UndoableOnly may call it all the same.
func (s Spec) Writes() (writes, undoable bool) {
	return s.Needs.audited || s.Forward == Leader && !s.Needs.unaudited, s.Needs.undoable
}

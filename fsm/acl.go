package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// ErrNoACL is returned for requests about tokens and policies while access control is off.
var ErrNoACL error = model.Errorf(model.CodeInvalid, acl.Disabled)

// EnableACL turns access control on. Token, if set, becomes the bootstrap token. A second bootstrap fails with
// invalid, unless Reset is the index of the first. Value: *acl.Row.
type EnableACL struct {
	Token *acl.Token
	Reset uint64
}

// Check returns the error that applying the command to snap would give, or nil.
func (c *EnableACL) Check(snap *state.Snapshot) error {
	now := snap.ACLSettings()
	switch {
	case c.Token == nil || now == nil || now.BootstrapIndex == 0 || now.BootstrapIndex == c.Reset:
		return nil
	case c.Reset == 0:
		return model.Errorf(model.CodeInvalid, "ACL bootstrap already done (%s %d)", errtext.ResetIndex, now.BootstrapIndex)
	}
	return model.Errorf(model.CodeInvalid, "Invalid bootstrap reset index (specified %d, %s %d)", c.Reset, errtext.ResetIndex, now.BootstrapIndex)
}

func (c *EnableACL) apply(x *tx) (result, error) {
	if err := c.Check(&x.Snapshot); err != nil {
		return nil, err
	}
	next := acl.Settings{CreateIndex: x.index}
	if now := x.ACLSettings(); now != nil {
		next = *now
	}
	if c.Token == nil {
		x.Put(&next)
		return new(acl.Row), nil
	}
	next.BootstrapIndex = x.index
	x.Put(&next)
	return (&PutACL{Row: acl.Row{Token: c.Token}}).apply(x)
}

// PutACL creates or replaces an access control row, whose secret the leader has already sealed. With Update it
// fails with not_found if the row is gone, so that an update cannot resurrect a deleted token. It fails with
// invalid if a name or secret is taken, or if the row refers to something that does not exist. Value: *acl.Row.
type PutACL struct {
	Row    acl.Row
	Update bool
	// CAS, if set, is the ModifyIndex that the row must have. A mismatch fails with conflict.
	CAS uint64
}

func (c *PutACL) apply(x *tx) (result, error) {
	next := c.Row.Head()
	if next.Value == nil || *next.Key == "" {
		return nil, model.Errorf(model.CodeInvalid, "a row of access control needs a name or an id")
	}
	*next.CreateIndex, *next.ModifyIndex = x.index, x.index
	*c.Row.Origin() = ""
	stored := x.ACLRow(next.Noun, *next.Key)
	if err := x.checkOwn(*stored.Origin(), "this "+string(next.Noun)); err != nil {
		return nil, err
	}
	if now := stored.Head(); now.Value != nil {
		if c.CAS != 0 && c.CAS != *now.ModifyIndex {
			return nil, model.Errorf(model.CodeConflict, "the ACL %s was changed meanwhile", next.Noun)
		}
		*next.CreateIndex = *now.CreateIndex
	} else if c.Update {
		return nil, ACLNotFound(next.Noun)
	}
	if err := x.checkACL(c.Row); err != nil {
		return nil, err
	}
	if c.Row.Policy != nil {
		x.bindPolicy(c.Row.Policy, x.index)
	}
	if once := c.Row.OneTime; once != nil { // keep one one-time token per ACL token, to bound the table
		x.dropACL(acl.OneTimeTokens, func(r acl.Row) bool { return r.OneTime.AccessorID == once.AccessorID })
	}
	x.Put(next.Value)
	return &c.Row, nil
}

// ACLNotFound returns the error for a missing access control row.
func ACLNotFound(n acl.Noun) error { return model.Errorf(model.CodeNotFound, "ACL %s not found", n) }

// checkACL enforces the constraints between rows: uniqueness and references.
func (x *tx) checkACL(r acl.Row) error {
	switch {
	case r.Role != nil:
		if other := x.ACLRoleNamed(r.Role.Name); other != nil && other.ID != r.Role.ID {
			return model.Errorf(model.CodeInvalid, "role with name %s already exists", other.Name)
		}
	case r.Token != nil:
		if other := x.ACLTokenByDigest(r.Token.Digest); other != nil && other.AccessorID != r.Token.AccessorID {
			return model.Errorf(model.CodeInvalid, "another token has this secret")
		}
	case r.Method != nil && r.Method.Default:
		for other := range x.ACLRows(acl.AuthMethods, state.Range{}) {
			if other.Method.Default && other.Method.Name != r.Method.Name {
				return model.Errorf(model.CodeInvalid, "default method already exists: %s", other.Method.Name)
			}
		}
	case r.Binding != nil && x.ACLRow(acl.AuthMethods, r.Binding.AuthMethod).Method == nil:
		return model.Errorf(model.CodeInvalid, "ACL auth method %q not found: create it first", r.Binding.AuthMethod)
	}
	return nil
}

func (x *tx) dropACL(n acl.Noun, match func(acl.Row) bool) {
	for _, r := range slices.Collect(x.ACLRows(n, state.Range{})) {
		if match(r) {
			x.Delete(r.Head().Value)
		}
	}
}

// DeleteACL removes rows. Removing an auth method also removes its binding rules. It fails with not_found if a row
// is missing. No value.
type DeleteACL struct {
	Noun acl.Noun
	Keys []string
}

func (c *DeleteACL) apply(x *tx) (result, error) {
	if state.ACLTable(c.Noun) == "" {
		return nil, ACLNotFound(c.Noun)
	}
	for _, key := range c.Keys {
		row := x.ACLRow(c.Noun, key)
		if row.Head().Value == nil {
			return nil, ACLNotFound(c.Noun)
		}
		if err := x.checkOwn(*row.Origin(), "this "+string(c.Noun)); err != nil {
			return nil, err
		}
		x.Delete(row.Head().Value)
		if c.Noun == acl.AuthMethods {
			x.dropACL(acl.BindingRules, func(r acl.Row) bool { return r.Binding.AuthMethod == key })
		}
	}
	return nil, nil
}

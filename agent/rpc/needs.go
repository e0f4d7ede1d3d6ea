package rpc

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Needs says who may call a method. The zero value admits nobody once access control is on.
type Needs struct {
	Who Who
	// Resource, AnyOf and Scope apply only if Who is WhoCapable.
	Resource acl.Resource
	AnyOf    []acl.Capability
	Scope    Scope

	audited, unaudited, once, undoable bool
}

// Who is the kind of caller that a method admits.
type Who string

// The kinds of caller. Nodes and servers are known by their certificate, all others by a token.
const (
	WhoPublic     Who = "nothing"
	WhoHandler    Who = "depends on the object"
	WhoToken      Who = "any token"
	WhoCapable    Who = "a capability"
	WhoManagement Who = "management"
	WhoNode       Who = "a node, as itself"
	WhoServer     Who = "a server"
)

// Scope says in which namespace or node pool a capability is needed.
type Scope uint8

const (
	// ScopeRequest is the namespace that the request names.
	ScopeRequest Scope = iota
	// ScopeObject is the namespace or node pool of the job, allocation, deployment or pool that the request is about:
	// see ObjectRequest.
	ScopeObject
	// ScopeList requires the capability in the request's namespace, like ScopeRequest. For the namespace "*", the handler
	// checks each returned row instead, as with ScopeRows.
	ScopeList
	// ScopeRows accepts the capability in any namespace. The handler must then check each row that it returns.
	ScopeRows
)

var (
	// Public admits everybody and ignores the token. The handler's principal has no rights.
	Public = Needs{Who: WhoPublic}
	// HandlerDecides admits valid tokens and callers without one. The handler checks their permissions itself, with
	// PrincipalOf.
	HandlerDecides = Needs{Who: WhoHandler}
	// AnyToken admits valid ACL tokens and workload identities.
	AnyToken = Needs{Who: WhoToken}
	// Management admits management tokens.
	Management = Needs{Who: WhoManagement}
	// NodeOnly admits agents acting for their own node; see NodeRequest. No HTTP route may call such a method.
	NodeOnly = Needs{Who: WhoNode}
	// ServerOnly admits any agent whose certificate does not identify it as a client. No HTTP route may call such a method.
	ServerOnly = Needs{Who: WhoServer}
)

// Can returns Needs that any one of the capabilities satisfies.
func Can(resource acl.Resource, anyOf ...acl.Capability) Needs {
	return Needs{Who: WhoCapable, Resource: resource, AnyOf: anyOf}
}

// In sets the scope.
func (n Needs) In(scope Scope) Needs { n.Scope = scope; return n }

// Audited adds a method to the audit log. Methods that are forwarded to the leader are audited by default.
func (n Needs) Audited() Needs { n.audited = true; return n }

// Once returns the same needs for a stream that is checked only at its start, because it may itself remove its token.
func (n Needs) Once() Needs {
	n.once = true
	return n
}

// Unaudited exempts a read-only method of the leader from the audit log.
func (n Needs) Unaudited() Needs { n.unaudited = true; return n }

func (n Needs) ofAgents() bool { return n.Who == WhoNode || n.Who == WhoServer }

// String formats the permission as the manual does, such as "node:read".
func (n Needs) String() string {
	if n.Who != WhoCapable {
		return string(n.Who)
	}
	words := seq.Map(n.AnyOf, func(c acl.Capability) string { return string(n.Resource) + ":" + string(c) })
	return strings.Join(words, " or ")
}

// Allows tells whether a principal has one of the capabilities on the resource of this name.
func (n Needs) Allows(who *acl.Principal, name string) bool {
	return slices.ContainsFunc(n.AnyOf, func(c acl.Capability) bool { return who.May(n.Resource, name, c) })
}

// Check is like Allows, but returns an error that names the missing permission.
func (n Needs) Check(who *acl.Principal, name string) error {
	if n.Allows(who, name) {
		return nil
	}
	if name == "" {
		return Denied(who, n.String())
	}
	if n.Resource == acl.Namespace && who.IsFormer(name) {
		return Denied(who, fmt.Sprintf("%s in %q. The token's policy is for a deleted namespace of that name, until an operator applies it again", n, name))
	}
	return Denied(who, fmt.Sprintf("%s in %q", n, name))
}

// CheckFound is Check for the namespace of an object that was found by its ID. It does not name one that the caller has no part in.
func (n Needs) CheckFound(who *acl.Principal, name string) error {
	err := n.Check(who, name)
	if err != nil && n.Resource == acl.Namespace && !who.May(acl.Namespace, name, "") && !who.IsFormer(name) {
		return Denied(who, n.String()+" in its namespace")
	}
	return err
}

// Denied returns the error for a principal that lacks the named permission.
func Denied(who *acl.Principal, lacks string) error {
	if who.Kind == acl.KindAnonymous {
		return model.Errorf(model.CodeDenied, "Permission denied: this needs %s, and the request has no token", lacks)
	}
	return model.Errorf(model.CodeDenied, "Permission denied: this needs %s", lacks)
}

// Varying is implemented by requests that do one of several things, each of which requires a different permission.
type Varying interface {
	Needs(usual Needs) Needs
}

func (s Spec) needs(req Message) Needs {
	if v, ok := req.(Varying); ok {
		return v.Needs(s.Needs)
	}
	return s.Needs
}

// Package auth enforces access control. It resolves tokens, checks each request against its method's rpc.Needs,
// limits request rates and writes the audit log. Servers and clients differ only in their Source.
//
// Contract and invariants:
//
//   - A method whose Needs are missing or unknown is denied to everybody.
//   - Access to an object is checked against the object's own namespace, not the one named in the request.
//   - Once an agent has seen access control enabled, it never treats it as disabled again.
//   - Secrets are looked up by their digest, and appear in no error and no log.
//
// Example:
//
//	srv := rpc.NewServer(rpc.Config{Guard: &auth.Guard{Source: source, Audit: audit}})
package auth

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Source resolves secrets to principals, and objects to their namespaces.
type Source interface {
	// On tells without waiting whether access control is known to be on.
	On() bool
	// Resolve returns the principal that a secret belongs to.
	Resolve(ctx context.Context, secret string) (*acl.Principal, error)
	// Peek is Resolve without asking another agent; nil for a secret that is not known.
	Peek(secret string) *acl.Principal
	// Find returns the namespace and node of an object, or CodeNotFound.
	Find(ctx context.Context, kind rpc.ObjectKind, id string) (Place, error)
}

// Place is an object's namespace and, for an allocation, its node.
type Place struct{ Namespace, NodeID string }

// everybody is the principal of all callers while access control is off.
var everybody = &acl.Principal{Kind: acl.KindAnonymous, Management: true}

// Guard implements rpc.Guard.
type Guard struct {
	Source
	Audit  *Audit
	Limits Limits

	buckets buckets
}

// Judge implements rpc.Guard.
func (g *Guard) Judge(ctx context.Context, who *acl.Principal, needs rpc.Needs, req any) error {
	if who.Management && who.Kind == acl.KindAnonymous {
		return nil // access control is off
	}
	switch needs.Who {
	case rpc.WhoPublic, rpc.WhoHandler:
		return nil
	case rpc.WhoToken:
		if who.Kind == acl.KindToken || who.Kind == acl.KindWorkload {
			return nil
		}
		return rpc.Denied(who, "a token")
	case rpc.WhoManagement:
		if who.Management {
			return nil
		}
		return rpc.Denied(who, "a management token")
	case rpc.WhoCapable:
		if who.Management {
			return nil
		}
		return g.capable(ctx, who, needs, msg.Start(req))
	case rpc.WhoNode:
		if who.Kind == acl.KindNode {
			return g.asItself(ctx, who.ID, req)
		}
	}
	return model.Errorf(model.CodeDenied, "Permission denied: no token gives the right to this")
}

func (g *Guard) capable(ctx context.Context, who *acl.Principal, needs rpc.Needs, req any) error {
	switch {
	case needs.Scope == rpc.ScopeObject:
		name, err := g.scopeOf(ctx, req)
		if err != nil {
			return cmp.Or(somewhere(who, needs), err)
		}
		return needs.CheckFound(who, name)
	case needs.Scope == rpc.ScopeRows:
		return somewhere(who, needs)
	case needs.Resource != acl.Namespace:
		return needs.Check(who, "")
	}
	r, ok := req.(interface{ RequestNamespace() string })
	if !ok {
		return errNoObject
	}
	if needs.Scope == rpc.ScopeList && r.RequestNamespace() == model.AllNamespaces {
		return somewhere(who, needs)
	}
	return needs.Check(who, r.RequestNamespace())
}

// somewhere refuses a principal unless it has the capability in at least one namespace or node pool.
func somewhere(who *acl.Principal, needs rpc.Needs) error {
	for _, c := range needs.AnyOf {
		grants := func(r acl.Rule) bool { return r.Resource == needs.Resource && slices.Contains(r.Capabilities, c) }
		if slices.ContainsFunc(who.Rules, grants) || who.Workload != nil && who.May(needs.Resource, who.Workload.Namespace, c) {
			return nil
		}
	}
	return rpc.Denied(who, needs.String())
}

var errNoObject = model.Errorf(model.CodeInvalid, "the request does not say what it is about")

// scopeOf returns the namespace or node pool of the object that a request is about.
func (g *Guard) scopeOf(ctx context.Context, req any) (string, error) {
	r, ok := req.(rpc.ObjectRequest)
	if !ok {
		return "", errNoObject
	}
	object := r.Object()
	switch {
	case object.Kind == rpc.ObjectName:
		return object.Key, nil
	case object.Key == "":
		return "", errNoObject
	}
	place, err := g.Find(ctx, object.Kind, object.Key)
	return place.Namespace, err
}

// asItself refuses a node's request that names another node, or another node's allocation.
func (g *Guard) asItself(ctx context.Context, node string, req any) error {
	r, ok := req.(rpc.NodeRequest)
	if !ok {
		return model.Errorf(model.CodeDenied, "Permission denied: the request does not say which node it is for")
	}
	nodeIDs, allocIDs := r.Claims()
	for _, id := range nodeIDs {
		if id != node {
			return model.Errorf(model.CodeDenied, "Permission denied: the certificate is that of node %s, and the request is for node %s", node, id)
		}
	}
	// Nodes also ask about allocations that were garbage collected. With a cancelled context,
	// Find does not wait for the leader on each of them.
	noWait, cancel := context.WithCancel(ctx)
	cancel()
	for _, id := range allocIDs {
		if place, err := g.Find(noWait, rpc.ObjectAlloc, id); err == nil && place.NodeID != node {
			return model.Errorf(model.CodeDenied, "Permission denied: allocation %s is not on node %s", id, node)
		}
	}
	return nil
}

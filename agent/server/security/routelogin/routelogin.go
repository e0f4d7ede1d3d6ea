// Package routelogin tells the login page who a visitor is, and signs passes for the hosts that admit them. It stores nothing.
package routelogin

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/routing"
)

// maxState bounds what a visitor can put into a pass.
const maxState = 64

// maxRoles keeps a pass within a cookie. Of more roles, it has only those that the host's routes name.
const maxRoles = 32

// Handlers answers the calls of the login page. All fields but Guard are required.
type Handlers struct {
	Store *state.Store
	Host  admit.Proposer
	Sign  func(context.Context, *pass.Claims) (string, error)
	Now   func() time.Time
	// Guard has the audit log.
	Guard rpc.Guard
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.LoginVisit, h.visit)
	rpc.Handle(srv, msg.LoginEnd, h.end)
}

func (h *Handlers) current(ctx context.Context, r *msg.LoginRequest) (*state.Snapshot, error) {
	if _, err := h.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.Store.Snapshot()
	if page := snap.LoginPage(); page == "" || page != r.Page {
		return nil, model.Errorf(model.CodeNotFound, "the cluster has no login page at this address")
	}
	return snap, nil
}

// tokenOf returns the visitor's token, or nil, and whether it ends with their session.
func (h *Handlers) tokenOf(snap *state.Snapshot, r *msg.LoginRequest) (t *acl.Token, disposable bool) {
	if r.Secret != "" {
		t, disposable = snap.ACLTokenOf(r.Secret), r.Disposable
	} else if c, err := pass.Parse(identity.PublicKeys(snap), r.Session); err == nil && c.Proof.Session && c.ValidFor(r.Page, h.Now()) {
		t, disposable = snap.ACLToken(c.Proof.Token), c.Proof.Disposable
		if t != nil && c.Proof.Rights != revisionOf(t) {
			return nil, false
		}
	}
	if !identity.MayVisit(snap, t) || (acl.Row{Token: t}).ExpiredAt(h.Now()) {
		return nil, false
	}
	return t, disposable && t.Person != nil
}

func (h *Handlers) visit(ctx context.Context, r *msg.LoginRequest) (*msg.LoginResponse, error) {
	snap, err := h.current(ctx, r)
	if err != nil {
		return nil, err
	}
	routes := loginsAt(snap, r.Host)
	if r.Host != "" && len(routes) == 0 || len(r.State) > maxState {
		return nil, model.Errorf(model.CodeNotFound, "%.100s is no address of this cluster that has a login", r.Host)
	}
	t, disposable := h.tokenOf(snap, r)
	out := &msg.LoginResponse{}
	if t != nil {
		out, err = h.sign(ctx, snap, r, t, disposable, routes)
	}
	// It is no attempt to log in if somebody only opens the page.
	isAttempt := r.Secret != "" || t != nil && r.Host != ""
	if err == nil && h.Guard != nil && isAttempt {
		accepted := t != nil && (r.Host == "" || out.Pass != "")
		h.record(ctx, r, t, routes, accepted)
	}
	return out, err
}

// loginsAt returns the routes of a host that have a login, which a generated name may have taken from another host.
func loginsAt(snap *state.Snapshot, host string) []*routing.Entry {
	routes := slices.Collect(snap.RoutesOfHost(host))
	if slices.ContainsFunc(routes, func(e *routing.Entry) bool { return apps.MarkGenerated(snap, e).Generated }) {
		routes = routing.TakeGuards(apps.MarkedRoutes(snap, routes[0].Namespace))
	}
	return seq.Select(routes, func(e *routing.Entry) bool { return e.Host == host && e.Served() && e.Route.Login != nil })
}

// record writes a login to the audit log. The RPC server cannot, because it takes a refusal for an ordinary answer.
func (h *Handlers) record(ctx context.Context, r *msg.LoginRequest, t *acl.Token, routes []*routing.Entry, accepted bool) {
	who, at := &acl.Principal{Kind: acl.KindAnonymous}, struct{ Namespace, Address string }{Address: r.Page}
	if t != nil {
		who = &acl.Principal{Kind: acl.KindToken, ID: t.AccessorID, Name: t.Holder()}
	}
	if len(routes) > 0 {
		at.Namespace, at.Address = routes[0].Namespace, r.Host
	}
	var result error
	if !accepted {
		result = rpc.Denied(who, "a login")
	}
	h.Guard.Record(ctx, who, msg.LoginVisit.Name, &at, result)
}

// sign returns the session of a token, and a pass if one of the routes admits it.
func (h *Handlers) sign(ctx context.Context, snap *state.Snapshot, r *msg.LoginRequest, t *acl.Token, disposable bool,
	routes []*routing.Entry,
) (out *msg.LoginResponse, err error) {
	ends := h.Now().Add(pass.Lifetime)
	if t.ExpirationTime != nil && t.ExpirationTime.Before(ends) {
		ends = *t.ExpirationTime
	}
	page := pass.URL(r.Page)
	signed := jwt.Claims{Issuer: page, Audience: jwt.Audience{page}, IssuedAt: jwt.NewNumericDate(h.Now()), Expiry: jwt.NewNumericDate(ends)}
	out = &msg.LoginResponse{Name: nameOf(t), Expires: ends.Unix()}
	session := &pass.Proof{Token: t.AccessorID, Rights: revisionOf(t), Session: true, Disposable: disposable}
	out.Session, err = h.Sign(ctx, &pass.Claims{Claims: signed, Proof: session})
	if err != nil || r.Host == "" {
		return out, err
	}
	c := describe(snap, t, routes[0].Namespace, signed)
	c.Audience, c.Proof.State = jwt.Audience{pass.URL(r.Host)}, r.State
	if len(c.Roles) > maxRoles {
		c.Roles = seq.Select(c.Roles, func(role string) bool {
			return slices.ContainsFunc(routes, func(e *routing.Entry) bool { return slices.Contains(e.Route.Login.Roles, role) })
		})
	}
	// A host that would refuse the visitor does not learn who they are either.
	if slices.ContainsFunc(routes, func(e *routing.Entry) bool { return c.Admitted(e.Namespace, e.Route.Login) }) {
		out.Pass, err = h.Sign(ctx, c)
	}
	return out, err
}

// revisionOf changes with a logout. A session outlives a change of roles and policies, and then gets new passes.
func revisionOf(t *acl.Token) string { return strconv.FormatUint(t.ModifyIndex, 10) }

func nameOf(t *acl.Token) string {
	switch {
	case t.Person != nil:
		return t.Person.Name
	case t.Name != "":
		return t.Name
	}
	return t.AccessorID
}

// describe returns what the apps of a namespace are told about the holder of a token.
func describe(snap *state.Snapshot, t *acl.Token, namespace string, signed jwt.Claims) *pass.Claims {
	c := &pass.Claims{Claims: signed, Name: nameOf(t), Roles: identity.RolesOf(snap, t), Admin: t.Type == acl.TokenManagement}
	c.Subject = t.AccessorID
	if p := t.Person; p != nil && p.Subject != "" { // each login makes a new token, and an app needs to know the person again
		c.Subject = p.Method + ":" + p.Subject
	}
	who := &acl.Principal{Rules: identity.RulesOf(snap, t)}
	c.Proof = &pass.Proof{
		Token: t.AccessorID, Rights: identity.RightsDigest(snap, t), Namespace: namespace, Reads: who.May(acl.Namespace, namespace, acl.ReadJob),
	}
	return c
}

// end logs a token out on all hosts. It deletes one that single sign-on has made for the session, and writes any other anew.
func (h *Handlers) end(ctx context.Context, r *msg.LoginRequest) (*msg.Empty, error) {
	snap, err := h.current(ctx, r)
	if err != nil {
		return nil, err
	}
	t, disposable := h.tokenOf(snap, &msg.LoginRequest{Page: r.Page, Session: r.Session})
	if t == nil {
		return &msg.Empty{}, nil
	}
	rpc.SetCaller(ctx, t)
	if snap.IsCopy(t.Origin) {
		return nil, model.Errorf(model.CodeInvalid, "its token belongs to the region %s, so other hosts stay logged in until it is changed there", t.Origin)
	}
	var command fsm.Body = &fsm.PutACL{Row: acl.Row{Token: new(*t)}, Update: true, CAS: t.ModifyIndex}
	if disposable {
		command = &fsm.DeleteACL{Noun: acl.Tokens, Keys: []string{t.AccessorID}}
	}
	_, err = proposal.Writer{Store: h.Store, Proposer: h.Host}.Propose(ctx, "", command)
	return &msg.Empty{}, err
}

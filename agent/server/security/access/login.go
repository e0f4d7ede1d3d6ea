package access

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
)

// browserTime is how long a user may take to log in at the identity provider.
const browserTime = 10 * time.Minute

// methodOf finds the method of a login, and its issuer.
func (h *Handlers) methodOf(ctx context.Context, snap *state.Snapshot, l acl.Login, kind string) (*acl.AuthMethod, *issuer, error) {
	m := snap.ACLRow(acl.AuthMethods, l.AuthMethodName).Method
	switch {
	case m == nil:
		return nil, nil, invalid("auth method %.140q not found; see steppe acl auth-method list", l.AuthMethodName)
	case suspended(snap, m):
		return nil, nil, errSuspended(m)
	case m.Type != kind:
		return nil, nil, invalid("auth method %s is of type %s, and this request is for %s", m.Name, m.Type, kind)
	case kind == acl.MethodOIDC && l.ClientNonce == "":
		return nil, nil, invalid("missing ClientNonce")
	case kind == acl.MethodOIDC && !slices.Contains(m.Config.AllowedRedirectURIs, l.RedirectURI):
		return nil, nil, invalid("the redirect URI %.300q is not in the AllowedRedirectURIs of auth method %s", l.RedirectURI, m.Name)
	}
	is, err := h.issuerOf(ctx, m)
	return m, is, err
}

// suspended reports whether a method was last saved before a server's theft. The thief could have made it or added binding rules,
// and would get a new token with each login.
func suspended(snap *state.Snapshot, m *acl.AuthMethod) bool {
	return m.ModifyIndex < snap.Rotation().TheftIndex
}

func errSuspended(m *acl.AuthMethod) error {
	return refused("auth method %s is suspended since steppe rotate -stolen. An operator checks it and its binding rules, "+
		"and then runs: steppe acl auth-method update %[1]s", m.Name)
}

// login exchanges a JWT for an ACL token. The same JWT may be used again, because CI jobs present theirs more than
// once.
func (h *Handlers) login(ctx context.Context, snap *state.Snapshot, r *msg.ACLLoginRequest) (*msg.ACLRowResponse, error) {
	m, is, err := h.methodOf(ctx, snap, r.Login, acl.MethodJWT)
	if err != nil {
		return nil, err
	}
	all, err := is.verify(ctx, strings.TrimSpace(r.Login.LoginToken), "", h.deps.Now())
	if err != nil {
		return nil, err
	}
	return h.grant(ctx, mapClaims(m, all), personOf(m, all))
}

// derive computes a secret of an OIDC login, such as its state or nonce, as an HMAC of parts. So the leader stores
// nothing until a login succeeds, and anonymous callers cannot fill its memory.
func (h *Handlers) derive(parts ...string) string {
	mac := hmac.New(sha256.New, []byte(h.key))
	fmt.Fprintf(mac, "%q", parts)
	return fmt.Sprintf("%x", mac.Sum(nil))
}

// stateOf returns the OAuth state parameter, which binds a ticket ("DEADLINE-RANDOM") to the client that began the
// login.
func (h *Handlers) stateOf(ticket string, l acl.Login) string {
	return ticket + "." + h.derive("state", ticket, l.AuthMethodName, l.RedirectURI, l.ClientNonce)
}

func (is *issuer) oauth(redirect string) *oauth2.Config {
	scopes := slices.Compact(slices.Sorted(slices.Values(append([]string{oidc.ScopeOpenID}, is.cfg.OIDCScopes...))))
	return &oauth2.Config{ClientID: is.cfg.OIDCClientID, ClientSecret: is.cfg.OIDCClientSecret,
		Endpoint: is.provider.Endpoint(), RedirectURL: redirect, Scopes: scopes}
}

func (h *Handlers) authURL(ctx context.Context, snap *state.Snapshot, r *msg.ACLLoginRequest) (*msg.ACLAuthURLResponse, error) {
	m, is, err := h.methodOf(ctx, snap, r.Login, acl.MethodOIDC)
	if err != nil {
		return nil, err
	}
	st := h.stateOf(fmt.Sprintf("%d-%s", h.deps.Now().Add(browserTime).Unix(), rand.Text()), r.Login)
	opts := []oauth2.AuthCodeOption{oidc.Nonce(h.derive("nonce", st))}
	if m.Config.OIDCEnablePKCE {
		opts = append(opts, oauth2.S256ChallengeOption(h.derive("pkce", st)))
	}
	return &msg.ACLAuthURLResponse{AuthURL: is.oauth(r.Login.RedirectURI).AuthCodeURL(st, opts...)}, nil
}

func (h *Handlers) completeAuth(ctx context.Context, snap *state.Snapshot, r *msg.ACLLoginRequest) (*msg.ACLRowResponse, error) {
	l := r.Login
	m, is, err := h.methodOf(ctx, snap, l, acl.MethodOIDC)
	if err != nil {
		return nil, err
	}
	ticket, _, _ := strings.Cut(l.State, ".")
	seconds, _, _ := strings.Cut(ticket, "-")
	deadline, _ := strconv.ParseInt(seconds, 10, 64)
	switch {
	case !hmac.Equal([]byte(l.State), []byte(h.stateOf(ticket, l))):
		return nil, refused("the state is not that of this login, or the leader has changed: log in again")
	case h.deps.Now().Unix() > deadline:
		return nil, refused("it took longer than %s: log in again", browserTime)
	case l.Iss != "" && l.Iss != m.Config.OIDCDiscoveryURL:
		return nil, refused("the answer comes from another issuer, %.300q", l.Iss)
	}
	all, err := h.redeem(oidc.ClientContext(ctx, is.client), is, l)
	if err != nil {
		return nil, err
	}
	if !h.spend(l.State) {
		return nil, refused("this login was completed before: log in again")
	}
	return h.grant(ctx, mapClaims(m, all), personOf(m, all))
}

// spend marks an OAuth state parameter as used, and reports whether this is its first use.
func (h *Handlers) spend(st string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.deps.Now()
	maps.DeleteFunc(h.spent, func(_ string, at time.Time) bool { return now.Sub(at) > 2*browserTime })
	_, before := h.spent[st]
	h.spent[st] = now
	return !before
}

// redeem exchanges an authorization code for the user's claims.
func (h *Handlers) redeem(ctx context.Context, is *issuer, l acl.Login) (claims, error) {
	var opts []oauth2.AuthCodeOption
	if is.cfg.OIDCEnablePKCE {
		opts = append(opts, oauth2.VerifierOption(h.derive("pkce", l.State)))
	}
	answer, err := is.oauth(l.RedirectURI).Exchange(ctx, l.Code, opts...)
	if no, ok := errors.AsType[*oauth2.RetrieveError](err); ok { // its body may repeat the client secret
		return nil, refused("the issuer rejected the code or the client secret: %s %.60s", no.Response.Status, no.ErrorCode)
	} else if err != nil {
		return nil, refused("the issuer gave no token: %.300s", err)
	}
	raw, _ := answer.Extra("id_token").(string)
	all, err := is.verify(ctx, raw, is.cfg.OIDCClientID, h.deps.Now())
	switch {
	case err != nil:
		return nil, err
	case scalar(all["nonce"]) != h.derive("nonce", l.State):
		return nil, refused("the ID token has the nonce of another login")
	case all["azp"] != nil && scalar(all["azp"]) != is.cfg.OIDCClientID:
		return nil, refused("the ID token was issued to another client")
	case is.cfg.OIDCDisableUserInfo || is.provider.UserInfoEndpoint() == "":
		return all, nil
	}
	more := claims{}
	info, err := is.provider.UserInfo(ctx, oauth2.StaticTokenSource(answer))
	if err != nil || info.Claims(&more) != nil || info.Subject == "" || info.Subject != scalar(all["sub"]) {
		return nil, refused("the issuer's user info is missing or about another user; OIDCDisableUserInfo does without it")
	}
	maps.Copy(more, all) // signed claims win
	return more, nil
}

// personOf returns whom the claims of a login are about, or nil if they do not say.
func personOf(m *acl.AuthMethod, all claims) *acl.Person {
	subject := plainText(scalar(all["sub"]))
	name := cmp.Or(plainText(scalar(all["email"])), plainText(scalar(all["preferred_username"])), subject)
	if name == "" {
		return nil
	}
	return &acl.Person{Method: m.Name, Subject: subject, Name: name}
}

// plainText makes a claim fit for the name of a token.
func plainText(text string) string {
	return strings.ToValidUTF8(strings.Join(strings.FieldsFunc(text[:min(len(text), maxText)], unicode.IsControl), " "), "")
}

// grant makes the token that the binding rules give to a user.
func (h *Handlers) grant(ctx context.Context, u user, person *acl.Person) (*msg.ACLRowResponse, error) {
	m := u.method
	snap := h.deps.Store.Snapshot()
	if suspended(snap, m) { // a slow issuer can make a login last through a rotation
		return nil, errSuspended(m)
	}
	now := h.deps.Now()
	if m.Config.VerboseLogging {
		h.deps.Logger.Info("mapped claims of a login", "method", m.Name, "value", u.values, "list", u.lists)
	}
	name, _ := u.fill(m.TokenNameFormat)
	t := &acl.Token{
		AccessorID: proposal.RandomID(), SecretID: proposal.RandomID(), Name: plainText(name), Type: acl.TokenClient,
		Global: m.TokenLocality == "global" && snap.Follows() == "", CreateTime: now, Person: person,
		ExpirationTTL: m.MaxTokenTTL, ExpirationTime: new(now.Add(time.Duration(m.MaxTokenTTL))),
	}
	for row := range snap.ACLRows(acl.BindingRules, state.Range{}) {
		if row.Binding.AuthMethod != m.Name {
			continue
		}
		if err := bind(snap, row.Binding, u, t); err != nil {
			h.deps.Logger.Warn("a binding rule did not apply to a login", "rule", row.Binding.ID, "error", err)
		}
	}
	if t.Type == acl.TokenManagement {
		t.Policies, t.Roles = nil, nil
	} else if len(t.Policies)+len(t.Roles) == 0 {
		return nil, refused("no role or policy bindings matched; an operator adds one with steppe acl binding-rule create. "+
			"Its selector can use: %s", u.claims())
	}
	row, err := h.deps.Secrets.SealRow(ctx, acl.Row{Token: t})
	if err != nil {
		return nil, err
	}
	rpc.SetCaller(ctx, t)
	return h.propose(ctx, "", &fsm.PutACL{Row: row})
}

// claims lists the user's own mapped claims as a selector names them, so that nobody has to guess why a rule did not match.
func (u user) claims() string {
	texts := seq.Map(seq.SortedKeys(u.values), func(name string) string { return fmt.Sprintf("value.%s = %.200q", name, u.values[name]) })
	for _, name := range seq.SortedKeys(u.lists) {
		texts = append(texts, fmt.Sprintf("list.%s = %.200q", name, seq.Abridge(u.lists[name], 10)))
	}
	return cmp.Or(strings.Join(texts, ", "), "nothing, because the method maps none of these claims")
}

// bind adds the role, policy or management right of a binding rule to t, if the rule matches the user.
func bind(snap *state.Snapshot, b *acl.BindingRule, u user, t *acl.Token) error {
	if match, err := u.matches(b.Selector); err != nil || !match {
		return err
	}
	name, missing := u.fill(b.BindName)
	switch role := snap.ACLRoleNamed(name); {
	case missing != "": // fail if a claim is missing: "admin${value.team}" must not become "admin"
		return fmt.Errorf("the user has no %s", missing)
	case b.BindType == acl.BindManagement:
		t.Type = acl.TokenManagement
	case b.BindType == acl.BindRole && role != nil:
		t.Roles = addLink(t.Roles, acl.RoleLink{ID: role.ID, Name: name})
	case b.BindType == acl.BindPolicy && snap.ACLPolicy(name) != nil:
		t.Policies = slices.Compact(slices.Sorted(slices.Values(append(t.Policies, name))))
	default:
		return fmt.Errorf("%s %.140q does not exist", b.BindType, name)
	}
	return nil
}

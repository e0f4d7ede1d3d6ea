package access

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	oneTimeTTL = 10 * time.Minute
	// invitationTTL is long enough for a link that is sent by mail.
	invitationTTL = 7 * 24 * time.Hour
	// maxCollect is the maximum number of expired tokens that one command deletes.
	maxCollect = 4096
)

func errGlobal(snap *state.Snapshot) error {
	return invalid("global tokens are made in the authoritative region: add -region %s", snap.Follows())
}

func isUUID(s string) bool { return len(s) == 36 && uuid.Validate(s) == nil }

// admitToken validates a token that is being created, updated or uploaded, and fills in its missing fields. An upload creates a
// token whose accessor ID and secret ID the caller supplies.
func (h *Handlers) admitToken(snap *state.Snapshot, t *acl.Token) error {
	if err := checkText("token's name", t.Name); err != nil {
		return err
	}
	if err := linkRights(snap, t); err != nil {
		return err
	}
	if now := snap.ACLToken(t.AccessorID); now != nil {
		return keepFixed(t, now)
	}
	switch {
	case t.Global && snap.Follows() != "":
		return errGlobal(snap)
	case t.AccessorID == "" && t.SecretID == "":
		t.AccessorID, t.SecretID = proposal.RandomID(), proposal.RandomID()
	case t.SecretID == "" || t.CreateIndex != 0: // an update of a token that has since been deleted
		return fsm.ACLNotFound(acl.Tokens)
	case t.Type == acl.TokenManagement:
		return invalid("cannot upload management tokens")
	case !isUUID(t.AccessorID) || !isUUID(t.SecretID) || t.AccessorID == t.SecretID:
		return invalid("AccessorID and SecretID of an uploaded token must be two different UUIDs")
	}
	t.CreateTime, t.Person = h.deps.Now(), nil
	if t.ExpirationTTL != 0 {
		if t.ExpirationTime != nil {
			return invalid("set ExpirationTTL or ExpirationTime, not both")
		}
		t.ExpirationTime = new(t.CreateTime.Add(time.Duration(t.ExpirationTTL)))
	}
	if t.ExpirationTime == nil {
		return nil
	}
	return h.checkTTL("the token's time to live", t.ExpirationTime.Sub(t.CreateTime))
}

func (h *Handlers) checkTTL(what string, ttl time.Duration) error {
	if ttl < h.cfg.MinTTL || ttl > h.cfg.MaxTTL {
		return invalid("%s is %s; it must be %s to %s (acl.token_min_expiration_ttl and token_max_expiration_ttl of the servers)",
			what, ttl, h.cfg.MinTTL, h.cfg.MaxTTL)
	}
	return nil
}

// linkRights checks that a token's policies and roles suit its type, and resolves its role links.
func linkRights(snap *state.Snapshot, t *acl.Token) error {
	links := t.Roles
	switch rights := len(t.Policies) + len(links); {
	case t.Type != acl.TokenClient && t.Type != acl.TokenManagement:
		return invalid("token type must be client or management")
	case t.Type == acl.TokenClient && rights == 0 || slices.Contains(links, nil):
		return invalid("client token missing policies or roles")
	case t.Type == acl.TokenManagement && rights > 0:
		return invalid("management token cannot be associated with policies or roles")
	}
	for _, name := range t.Policies {
		if err := checkName(acl.Policies, name); err != nil {
			return err
		}
	}
	t.Roles = nil
	for _, link := range links {
		role := snap.ACLRole(link.ID)
		if link.ID == "" {
			role = snap.ACLRoleNamed(link.Name)
		}
		if role == nil {
			return invalid("cannot find role %q", cmp.Or(link.ID, link.Name))
		}
		t.Roles = addLink(t.Roles, acl.RoleLink{ID: role.ID, Name: role.Name})
	}
	return nil
}

// keepFixed copies a token's immutable fields from its stored version, and refuses attempts to change them.
func keepFixed(t, now *acl.Token) error {
	switch {
	case t.SecretID != "" && acl.Digest(t.SecretID) != now.Digest:
		return invalid("cannot change a token's secret: create another token")
	case t.Global != now.Global:
		return invalid("cannot toggle global mode of a token: create another token")
	case t.ExpirationTTL != 0 && t.ExpirationTTL != now.ExpirationTTL,
		t.ExpirationTime != nil && (now.ExpirationTime == nil || !t.ExpirationTime.Equal(*now.ExpirationTime)):
		return invalid("cannot update a token's expiration: create another token")
	}
	t.SecretID, t.Digest = now.SecretID, now.Digest
	t.CreateTime, t.Person = now.CreateTime, now.Person
	t.ExpirationTime = now.ExpirationTime
	t.ExpirationTTL = now.ExpirationTTL
	return nil
}

// checkNotLast refuses to end the rights of the last management token that does not expire.
func (h *Handlers) checkNotLast(accessor string) error {
	lasts := func(t *acl.Token) bool { return t != nil && t.Type == acl.TokenManagement && t.ExpirationTime == nil }
	snap := h.deps.Store.Snapshot()
	if !lasts(snap.ACLToken(accessor)) {
		return nil
	}
	for row := range snap.ACLRows(acl.Tokens, state.Range{}) {
		if lasts(row.Token) && row.Token.AccessorID != accessor {
			return nil
		}
	}
	return model.Errorf(model.CodeConflict, "%q is the last management token that does not expire, and without one nobody could manage the cluster: "+
		"first create another that never expires, as with steppe acl token create -type management -name NAME", cmp.Or(snap.ACLToken(accessor).Name, accessor))
}

// oneTime creates a secret that can be exchanged once for the caller's token, for use in a link.
func (h *Handlers) oneTime(ctx context.Context, _ *state.Snapshot, _ *msg.ACLSecretRequest) (*msg.ACLRowResponse, error) {
	who := rpc.PrincipalOf(ctx)
	if who.Kind != acl.KindToken {
		return nil, denied("Permission denied: a one-time token stands for an ACL token, and the request has none")
	}
	return h.putOneTime(ctx, who.ID, oneTimeTTL)
}

// invite creates a one-time token for somebody else's token. It refuses the caller's own, which steppe ui keeps from the browser.
func (h *Handlers) invite(ctx context.Context, snap *state.Snapshot, r *msg.NameRequest) (*msg.ACLRowResponse, error) {
	switch row := snap.ACLRow(acl.Tokens, r.Name); {
	case row.Token == nil:
		return nil, fsm.ACLNotFound(acl.Tokens)
	case row.ExpiredAt(h.deps.Now()):
		return nil, invalid("this token has expired: create another one")
	case row.Token.AccessorID == rpc.PrincipalOf(ctx).ID:
		return nil, invalid("an invitation would give your own token away: create another token, and invite with that")
	}
	return h.putOneTime(ctx, r.Name, invitationTTL)
}

// putOneTime stores a new one-time token, which replaces any earlier one for the same token.
func (h *Handlers) putOneTime(ctx context.Context, accessor string, ttl time.Duration) (*msg.ACLRowResponse, error) {
	if t := h.deps.Store.Snapshot().ACLToken(accessor); t != nil && t.SecretID == "" {
		return nil, invalid("this token is a copy, and only the region that made it has its secret: ask that region, with -region")
	}
	secret := proposal.RandomID()
	once := &acl.OneTimeToken{Digest: acl.Digest(secret), AccessorID: accessor, ExpiresAt: h.deps.Now().Add(ttl)}
	out, err := h.propose(ctx, "", &fsm.PutACL{Row: acl.Row{OneTime: once}})
	if err != nil {
		return nil, err
	}
	once.OneTimeSecretID = secret
	once.CreateIndex = out.Index
	once.ModifyIndex = out.Index
	out.Row.OneTime = once
	return out, nil
}

// exchange trades a one-time token for its ACL token. If several callers race, only the one whose deletion of the
// one-time token is applied succeeds.
func (h *Handlers) exchange(ctx context.Context, snap *state.Snapshot, r *msg.ACLSecretRequest) (*msg.ACLRowResponse, error) {
	once := snap.ACLRow(acl.OneTimeTokens, acl.Digest(r.Secret))
	if once.OneTime == nil || once.ExpiredAt(h.deps.Now()) {
		return nil, denied("Permission denied: the one-time token is unknown, used or expired")
	}
	token := snap.ACLRow(acl.Tokens, once.OneTime.AccessorID)
	if token.Token == nil || token.ExpiredAt(h.deps.Now()) {
		return nil, denied("Permission denied: the token behind the one-time token is deleted or expired")
	}
	token, err := h.deps.Secrets.OpenRow(ctx, token)
	if err != nil {
		return nil, err
	}
	out, err := h.propose(ctx, "", &fsm.DeleteACL{Noun: acl.OneTimeTokens, Keys: []string{once.OneTime.Digest}})
	if err != nil {
		return nil, err
	}
	rpc.SetCaller(ctx, token.Token)
	out.Row = token
	return out, nil
}

// collect deletes the tokens that expired more than KeepExpired ago.
func (h *Handlers) collect(ctx context.Context) error {
	if h.deps.TimeInDoubt != nil && h.deps.TimeInDoubt() {
		return nil
	}
	at := h.deps.Now().Add(-h.cfg.KeepExpired)
	for _, noun := range []acl.Noun{acl.Tokens, acl.OneTimeTokens} {
		var keys []string
		snap := h.deps.Store.Snapshot()
		for row := range snap.ACLRows(noun, state.Range{}) {
			if row.ExpiredAt(at) && !snap.IsCopy(*row.Origin()) {
				keys = append(keys, *row.Head().Key)
			}
		}
		for part := range slices.Chunk(keys, maxCollect) {
			if _, err := h.propose(ctx, "", &fsm.DeleteACL{Noun: noun, Keys: part}); err != nil {
				return err
			}
		}
	}
	return nil
}

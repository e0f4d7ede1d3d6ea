package identity

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// SignPass signs the pass of a visitor.
func (s *Signer) SignPass(ctx context.Context, c *pass.Claims) (string, error) {
	signer, err := s.signerOf(ctx, ActiveKey(s.Store.Snapshot()))
	if err != nil {
		return "", err
	}
	return jwt.Signed(signer).Claims(c).Serialize()
}

// PublicKeys returns the keys that verify, without their private halves.
func PublicKeys(snap *state.Snapshot) (keys []*model.SigningKey) {
	for k := range snap.SigningKeys() {
		if !InClear(k) {
			keys = append(keys, &model.SigningKey{KeyID: k.KeyID, Algorithm: k.Algorithm, Public: k.Public})
		}
	}
	return keys
}

// RolesOf returns the sorted names of a token's roles and policies, including the policies of those roles.
func RolesOf(snap *state.Snapshot, t *acl.Token) (names []string) {
	policies := slices.Clone(t.Policies)
	for _, link := range t.Roles {
		if role := snap.ACLRole(link.ID); role != nil {
			names = append(names, role.Name)
			for _, p := range role.Policies {
				policies = append(policies, p.Name)
			}
		}
	}
	names = append(names, slices.DeleteFunc(policies, func(name string) bool { return snap.ACLPolicy(name) == nil })...)
	slices.Sort(names)
	return slices.Compact(names)
}

// MayVisit reports whether a token, which may be nil, can log in to apps. One from single sign-on cannot outlive its auth method.
func MayVisit(snap *state.Snapshot, t *acl.Token) bool {
	if t == nil || t.Person == nil {
		return t != nil
	}
	method := snap.ACLRow(acl.AuthMethods, t.Person.Method).Method
	return method != nil && method.CreateIndex <= t.CreateIndex
}

// RightsDigest changes whenever a token gains or loses anything by which logins judge it, and when it is written anew at a logout.
// It is "" for a token that cannot log in.
func RightsDigest(snap *state.Snapshot, t *acl.Token) string {
	if !MayVisit(snap, t) {
		return ""
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%d %q %q %q", t.ModifyIndex, t.Type, RolesOf(snap, t), ownRules(snap, t)))
	return fmt.Sprintf("%.8x", sum)
}

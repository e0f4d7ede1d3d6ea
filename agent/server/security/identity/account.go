package identity

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// accountClaims describe a Kubernetes ServiceAccount. The first two are spelled as in Kubernetes.
type accountClaims struct {
	Namespace      string `json:"namespace"`
	ServiceAccount struct {
		Name string `json:"name"`
		// UID is for other verifiers. Vault compares it with that of a TokenReview.
		UID string `json:"uid,omitempty"`
	} `json:"serviceaccount"`
	// The token ends with the allocation. If it names a task, it also has the ACL policies of that task.
	AllocID string `json:"allocation,omitempty"`
	Task    string `json:"task,omitempty"`
	// A requested token does not count for an account that was created after Index, and ends with the ACL token Requester.
	Index     uint64 `json:"index,omitempty"`
	Requester string `json:"requester,omitempty"`
	// It is for the namespace with NamespaceID, and also ends with the allocation whose token asked for it.
	NamespaceID    string `json:"namespace_id,omitempty"`
	RequesterAlloc string `json:"requester_allocation,omitempty"`
	// The token of a Secret ends with that.
	Secret    string `json:"secret_name,omitempty"`
	SecretUID string `json:"secret_uid,omitempty"`
	// A delegation has only these: the encoded principal that it stands for, while the secret Parent is valid.
	Acting []byte `json:"acting,omitempty"`
	Parent string `json:"parent,omitempty"`
}

// IsAccountToken reports whether a secret claims to be a service account's. Those are checked even while access control is off.
func IsAccountToken(text string) bool {
	if !IsToken(text) {
		return false
	}
	payload, err := base64.RawURLEncoding.DecodeString(strings.Split(text, ".")[1])
	return err == nil && bytes.Contains(payload, []byte(`"kubernetes.io":{`))
}

func (t *Token) apiAudiences() []string {
	if t.claims.Account == nil {
		return []string{model.APIAudience}
	}
	return []string{model.APIAudience, "https://kubernetes.default.svc", "https://kubernetes.default.svc.cluster.local"}
}

func (c *accountClaims) principal(snap *state.Snapshot, tokenID string) (*acl.Principal, error) {
	account := &acl.Account{Namespace: c.Namespace, Name: c.ServiceAccount.Name, TokenID: tokenID, AllocID: c.AllocID}
	created, exists := accountIndex(snap, account)
	a, requester := snap.Alloc(c.AllocID), snap.ACLToken(c.Requester)
	ended := func(id string) bool { return id != "" && (snap.Alloc(id) == nil || snap.Alloc(id).ClientTerminal()) }
	switch ns := snap.Namespace(c.Namespace); {
	case !exists:
		return nil, refused(fmt.Sprintf("is of the ServiceAccount %q, which does not exist in namespace %q", account.Name, account.Namespace))
	case c.Index != 0 && (created > c.Index || ns != nil && account.Name == kube.DefaultAccount && !ns.Owns(c.NamespaceID, c.Index)):
		return nil, refused("is of a ServiceAccount that was deleted")
	case c.Secret != "" && cmp.Or(snap.Object(kube.Key{Namespace: c.Namespace, Kind: "Secret", Name: c.Secret}), &kube.Object{}).UID != c.SecretUID:
		return nil, refused(fmt.Sprintf("is of the Secret %q, which was deleted", c.Secret))
	case ended(c.AllocID):
		return nil, refused("belongs to an allocation that has ended")
	case ended(c.RequesterAlloc):
		return nil, refused("was requested by a pod or task that has ended")
	case c.Requester != "" && requester == nil:
		return nil, refused("was requested with a token that has been deleted")
	}
	who := &acl.Principal{Kind: acl.KindAccount, ID: cmp.Or(c.AllocID, account.User()), Name: account.User(), Account: account}
	if requester != nil {
		who.Name += " (requested by " + cmp.Or(requester.Holder(), requester.AccessorID) + ")"
	}
	if c.Task != "" {
		who.Rules = Of(snap, a, c.Task).Rules
	}
	return who, nil
}

// accountIndex returns the log index at which an account was created.
func accountIndex(snap *state.Snapshot, a *acl.Account) (index uint64, exists bool) {
	if ns := snap.Namespace(a.Namespace); ns != nil && a.Name == kube.DefaultAccount {
		return ns.CreateIndex, true
	}
	if row := snap.Object(kube.Key{Namespace: a.Namespace, Kind: "ServiceAccount", Name: a.Name}); row != nil {
		return row.CreateIndex, true
	}
	return 0, a.Name == kube.DefaultAccount && slices.Contains(kube.SystemNamespaces, a.Namespace)
}

// accountUID returns the UID that the Kubernetes API shows for an account, also for the default one that is not stored.
func accountUID(snap *state.Snapshot, a acl.Account) string {
	const kind = "ServiceAccount"
	if row := snap.Object(kube.Key{Namespace: a.Namespace, Kind: kind, Name: a.Name}); row != nil {
		return row.UID
	}
	if cluster := snap.ClusterMetadata(); cluster != nil && slices.Contains(kube.SystemNamespaces, a.Namespace) {
		return kube.DerivedUID(kind, a.Namespace, cluster.ClusterID)
	}
	created, _ := accountIndex(snap, &a)
	return kube.DerivedUID(kind, a.Namespace, created)
}

func claimsOf(snap *state.Snapshot, a acl.Account, general jwt.Claims) claims {
	c := claims{Claims: general, Account: &accountClaims{Namespace: a.Namespace, AllocID: a.AllocID}}
	c.Subject, c.Account.ServiceAccount.Name, c.Account.ServiceAccount.UID = a.User(), a.Name, accountUID(snap, a)
	return c
}

// signForPod signs a task's claims as those of its service account.
func (s *Signer) signForPod(ctx context.Context, task claims, w *model.WorkloadIdentity) (*msg.IdentityResponse, error) {
	snap := s.Store.Snapshot()
	c := claimsOf(snap, acl.Account{Namespace: task.Namespace, Name: w.ServiceAccount, AllocID: task.AllocID}, task.Claims)
	c.Account.Task = task.Task
	token, err := s.sign(ctx, ActiveKey(snap), c)
	if err != nil {
		return nil, err
	}
	serving, err := s.Issue(ctx, kube.APIAuthority, &x509.Certificate{
		Subject: pkix.Name{CommonName: kube.APIService}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
		IPAddresses: []net.IP{net.ParseIP(kube.APIAddress)},
		DNSNames:    []string{"kubernetes", "kubernetes.default", "kubernetes.default.svc", "kubernetes.default.svc.cluster.local"},
	})
	return &msg.IdentityResponse{Token: token, TTL: w.TTL, Serving: serving}, err
}

// Request signs a token for an account, which ends with its requester.
func (s *Signer) Request(ctx context.Context, a acl.Account, audiences []string, expires time.Time, by acl.Requester) (string, error) {
	snap, now := s.Store.Snapshot(), jwt.NewNumericDate(s.Now())
	c := claimsOf(snap, a, jwt.Claims{
		ID: rand.Text(), Issuer: s.Issuer, Audience: audiences, IssuedAt: now, NotBefore: now, Expiry: jwt.NewNumericDate(expires),
	})
	c.Account.Index, c.Account.NamespaceID = snap.Index(), snap.NamespaceID(a.Namespace)
	c.Account.Requester, c.Account.RequesterAlloc = by.AccessorID, by.AllocID
	c.Account.Secret, c.Account.SecretUID = by.Secret, by.SecretUID
	return s.sign(ctx, ActiveKey(snap), c)
}

// Review returns whom a token stands for, and for which of the audiences. No audiences mean the API.
func (s *Signer) Review(token string, audiences []string) (*acl.Principal, []string, error) {
	snap := s.Store.Snapshot()
	t, err := Parse(snap, token)
	if err != nil {
		return nil, nil, err
	}
	if len(audiences) == 0 {
		audiences = t.apiAudiences()
	}
	if audiences = seq.Select(audiences, t.claims.Audience.Contains); len(audiences) == 0 {
		return nil, nil, refused("is for another audience")
	}
	who, err := t.bearer(snap, s.Now())
	return who, audiences, err
}

// Requester returns what ends the tokens that are requested with an account's token: its pod, or what has requested it in turn.
func (s *Signer) Requester(token string) (by acl.Requester, err error) {
	snap := s.Store.Snapshot()
	t, err := Parse(snap, token)
	if err != nil || t.claims.Account == nil {
		return by, err
	}
	c := t.claims.Account
	by.AccessorID, by.AllocID = c.Requester, cmp.Or(c.RequesterAlloc, c.AllocID)
	if requester := snap.ACLToken(c.Requester); requester != nil && requester.ExpirationTime != nil {
		by.Expires = requester.ExpirationTime.UnixNano()
	}
	return by, nil
}

// TokenRules returns the rules of the ACL token with an accessor.
func (s *Signer) TokenRules(accessor string) acl.Rules {
	snap := s.Store.Snapshot()
	if t := snap.ACLToken(accessor); t != nil {
		return RulesOf(snap, t)
	}
	return nil
}

// Delegate returns a secret that stands for a principal while the secret parent is valid. The Kubernetes API makes its calls with
// it once roles have allowed a request. It must never leave the servers.
func (s *Signer) Delegate(ctx context.Context, who *acl.Principal, parent string) (string, error) {
	acting, err := who.MarshalMsg(nil)
	if err != nil {
		return "", err
	}
	return s.sign(ctx, ActiveKey(s.Store.Snapshot()), claims{Account: &accountClaims{Acting: acting, Parent: parent}})
}

// Delegation returns the arguments of Delegate, or nil for any other token.
func (t *Token) Delegation() (who *acl.Principal, parent string) {
	c := t.claims.Account
	if c == nil || c.Acting == nil {
		return nil, ""
	}
	who = new(acl.Principal)
	if _, err := who.UnmarshalMsg(c.Acting); err != nil {
		return nil, ""
	}
	return who, c.Parent
}

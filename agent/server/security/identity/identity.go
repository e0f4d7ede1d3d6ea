// Package identity signs and verifies workload identities: the JWTs with which tasks prove who they are.
//
// Contract and invariants:
//
//   - A token is signed when the task's node asks for it. Nothing is stored, so placement has no extra cost.
//   - A node gets tokens only for its own allocations, and only until they have ended.
//   - The API accepts a token whose audience is the API, until its allocation has ended.
//
// Example:
//
//	signer := &identity.Signer{Store: store, Region: "global", Now: time.Now, Open: open}
//	rpc.Handle(srv, msg.IdentitySign, signer.Sign)
//	who, err := identity.Verify(store.Snapshot(), token, time.Now())
package identity

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/agent/ingress/pass"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// claims are a token's claims. Their names are Nomad's, so that existing verifiers work unchanged.
type claims struct {
	jwt.Claims
	Namespace string `json:"nomad_namespace,omitempty"`
	JobID     string `json:"nomad_job_id,omitempty"`
	AllocID   string `json:"nomad_allocation_id,omitempty"`
	Task      string `json:"nomad_task,omitempty"`
	// Account takes the place of the claims above, so that a verifier of those does not accept the token that every pod has.
	Account *accountClaims `json:"kubernetes.io,omitempty"`
}

// Signer signs tokens. Issuer may be empty.
type Signer struct {
	Store          *state.Store
	Region, Issuer string
	Now            func() time.Time
	// Open decrypts the private half of a signing key.
	Open func(context.Context, *model.SigningKey) ([]byte, error)
	// Derive returns 32 secret bytes for a purpose, which are the same on all servers, after those that were stolen.
	Derive func(ctx context.Context, purpose string) ([][]byte, error)

	authorities sync.Map // *authority, by its secret
}

// Sign answers msg.IdentitySign.
func (s *Signer) Sign(ctx context.Context, r *msg.IdentityRequest) (*msg.IdentityResponse, error) {
	snap := s.Store.Snapshot()
	node, a := snap.Node(r.NodeID), snap.Alloc(r.AllocID)
	if node == nil || !node.HasSecret(r.SecretID) || a == nil || a.NodeID != node.ID || a.ClientTerminal() {
		return nil, model.Errorf(model.CodeDenied, "allocation %s does not run on the node that sent the request", r.AllocID)
	}
	w := exposed(a, r.Task, r.Name)
	if w == nil {
		return nil, model.Errorf(model.CodeNotFound, "task %q has no identity %q", r.Task, r.Name)
	}
	now := s.Now()
	job := cmp.Or(a.Job.ParentID, a.JobID)
	c := claims{Namespace: a.Namespace, JobID: job, AllocID: a.ID, Task: r.Task, Claims: jwt.Claims{
		ID: rand.Text(), Issuer: s.Issuer, Audience: w.Audience, IssuedAt: jwt.NewNumericDate(now), NotBefore: jwt.NewNumericDate(now),
		Subject: subject(s.Region, a.Namespace, job, a.TaskGroup, r.Task, w.Name),
	}}
	if len(c.Audience) == 0 {
		c.Audience = jwt.Audience{model.APIAudience}
	}
	if w.TTL > 0 {
		c.Expiry = jwt.NewNumericDate(now.Add(w.TTL + time.Second - 1)) // the expiry is rounded up to whole seconds
	}
	if w.ServiceAccount != "" {
		return s.signForPod(ctx, c, w)
	}
	token, err := s.sign(ctx, ActiveKey(snap), c)
	return &msg.IdentityResponse{Token: token, TTL: w.TTL}, err
}

// subject joins names with colons, escaping them so that one name cannot pose as several.
func subject(names ...string) string {
	escape := strings.NewReplacer("%", "%25", ":", "%3A")
	for i, name := range names {
		names[i] = escape.Replace(name)
	}
	return strings.Join(names, ":")
}

func exposed(a *model.Allocation, task, name string) *model.WorkloadIdentity {
	g := a.Job.Group(a.TaskGroup)
	if g == nil {
		return nil
	}
	for _, t := range g.Tasks {
		for _, w := range t.ExposedIdentities() {
			if t.Name == task && w.Name == name {
				return w
			}
		}
	}
	return nil
}

// InClear reports whether a key's private half is stored unencrypted, as version 0.1.0 did. Backups expose such a
// key, so it is used neither to sign nor to verify.
func InClear(k *model.SigningKey) bool { return len(k.Private) == ed25519.PrivateKeySize }

// ActiveKey returns the key that signs, or nil.
func ActiveKey(snap *state.Snapshot) *model.SigningKey {
	return seq.Find(snap.SigningKeys(), func(k *model.SigningKey) bool { return k.State == "active" && !InClear(k) })
}

func (s *Signer) signerOf(ctx context.Context, k *model.SigningKey) (jose.Signer, error) {
	if k == nil {
		return nil, model.Errorf(model.CodeUnavailable, "the cluster has no signing key yet")
	}
	opened, err := s.Open(ctx, k)
	if err != nil {
		return nil, err
	}
	private, err := privateKey(k, opened)
	if err != nil {
		return nil, err
	}
	key := jose.SigningKey{Algorithm: jose.SignatureAlgorithm(k.Algorithm), Key: jose.JSONWebKey{Key: private, KeyID: k.KeyID}}
	return jose.NewSigner(key, new(jose.SignerOptions).WithType("JWT"))
}

func (s *Signer) sign(ctx context.Context, k *model.SigningKey, c claims) (string, error) {
	signer, err := s.signerOf(ctx, k)
	if err != nil {
		return "", err
	}
	if c.Account != nil && len(c.Audience) > 0 { // the library writes a single audience as a string, and Kubernetes' verifiers expect a list
		return jwt.Signed(signer).Claims(struct {
			claims
			Audience []string `json:"aud"`
		}{c, c.Audience}).Serialize()
	}
	return jwt.Signed(signer).Claims(c).Serialize()
}

// IsToken reports whether a secret has the format of a task's identity token rather than that of an ACL token.
func IsToken(text string) bool { return strings.Count(text, ".") == 2 }

func refused(why string) error {
	return model.Errorf(model.CodeDenied, "Permission denied: the workload identity %s", why)
}

// Token is a token whose signature has been checked.
type Token struct{ claims claims }

// Parse checks a token's signature. The error is CodeDenied.
func Parse(snap *state.Snapshot, token string) (*Token, error) {
	parsed, err := jwt.ParseSigned(token, []jose.SignatureAlgorithm{jose.EdDSA, jose.RS256})
	if err != nil {
		return nil, refused("is malformed")
	}
	var c claims
	if key := snap.SigningKey(parsed.Headers[0].KeyID); key == nil || InClear(key) || parsed.Claims(pass.PublicKey(key), &c) != nil {
		return nil, refused("was not signed by a key of this region")
	}
	if c.Account != nil && !IsAccountToken(token) { // no other spelling may escape the check in a cluster without access control
		return nil, refused("is malformed")
	}
	return &Token{c}, nil
}

// Verify returns the task or service account that a token stands for. The error is CodeDenied.
func Verify(snap *state.Snapshot, token string, now time.Time) (*acl.Principal, error) {
	t, err := Parse(snap, token)
	if err != nil {
		return nil, err
	}
	return t.Principal(snap, now)
}

// Principal returns whom the token stands for in the API now. The error is CodeDenied.
func (t *Token) Principal(snap *state.Snapshot, now time.Time) (*acl.Principal, error) {
	if !slices.ContainsFunc(t.apiAudiences(), t.claims.Audience.Contains) {
		return nil, refused("is for another audience")
	}
	return t.bearer(snap, now)
}

func (t *Token) bearer(snap *state.Snapshot, now time.Time) (who *acl.Principal, err error) {
	c := &t.claims
	switch a := snap.Alloc(c.AllocID); {
	case c.Expiry != nil && !now.Before(c.Expiry.Time()):
		err = refused("has expired")
	case c.Account != nil:
		who, err = c.Account.principal(snap, c.ID)
	case a == nil || a.ClientTerminal():
		err = refused("belongs to an allocation that has ended")
	default:
		who = Of(snap, a, c.Task)
	}
	if err == nil && c.Expiry != nil {
		who.Expires = c.Expiry.Time().UnixNano()
	}
	return who, err
}

// Of returns the principal of a task, with the ACL policies that are attached to its job.
func Of(snap *state.Snapshot, a *model.Allocation, task string) *acl.Principal {
	if s, b := Deploying(snap, a); s != nil {
		who := Deployer(snap, s, b.Namespace)
		who.ID = a.ID
		who.Workload.JobID, who.Workload.Task = a.JobID, task
		return who
	}
	w := acl.Workload{Namespace: a.Namespace, JobID: cmp.Or(a.Job.Principal(), a.JobID), Group: a.TaskGroup, Task: task}
	who := &acl.Principal{Kind: acl.KindWorkload, ID: a.ID, Name: a.Name + "/" + task, Workload: &w}
	for p := range snap.ACLPolicies() {
		if p.JobACL.Covers(w) {
			who.Rules = append(who.Rules, snap.InForce(p.Parsed)...)
		}
	}
	who.Rules = withCopies(snap, who.Rules)
	return who
}

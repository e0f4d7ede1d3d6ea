package access

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/regions"
)

type rig struct {
	*testing.T
	d   *Handlers
	log *memlog.Log
	now time.Time
}

// alone is the Raft host of a single server.
type alone struct{ *memlog.Log }

func (alone) Servers() ([]consensus.Server, uint64) { return []consensus.Server{{Voter: true}}, 1 }

// runTasks runs each of the leader's tasks once. The tests check their effect on the state.
func (r *rig) runTasks() {
	for _, task := range r.d.LeaderTasks() {
		_ = task.Run(r.Context())
	}
}

func newRig(t *testing.T) *rig {
	r := &rig{T: t, log: memlog.New(), now: time.Unix(1_800_000_000, 0)}
	r.d = New(Config{Enabled: true, Dir: t.TempDir(), Parse: config.ParsePolicy}, Deps{
		Store: r.log.Store, Proposer: r.log, Now: func() time.Time { return r.now }, Logger: slog.New(slog.DiscardHandler),
		Secrets: secrets.New(secrets.Config{Store: r.log.Store, Host: alone{r.log}, Logger: slog.New(slog.DiscardHandler)}),
	})
	return r
}

func (r *rig) start() *rig {
	r.runTasks()
	return r
}

func (r *rig) snap() *state.Snapshot { return r.log.Store.Snapshot() }

func (r *rig) put(row any) (*msg.ACLRowResponse, error) {
	return r.d.put(r.Context(), r.snap(), &msg.ACLPutRequest{Row: acl.RowOf(row)})
}

func (r *rig) bootstrap() (*msg.ACLRowResponse, error) {
	return r.d.bootstrap(r.Context(), &msg.ACLSecretRequest{})
}

func (r *rig) ok(out *msg.ACLRowResponse, err error) acl.Row {
	r.Helper()
	r.check(err)
	return out.Row
}

func (r *rig) check(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) fails(want string) func(any, error) {
	return func(_ any, err error) {
		r.Helper()
		if err == nil || !strings.Contains(err.Error(), want) {
			r.Errorf("want %q, got %v", want, err)
		}
	}
}

func (r *rig) write(name string, text any) {
	r.check(os.WriteFile(filepath.Join(r.d.cfg.Dir, name), fmt.Appendln(nil, text), 0o600))
}

func TestBootstrapFiles(t *testing.T) {
	r, secret := newRig(t), proposal.RandomID()
	r.write(tokenFile, secret)
	r.fails("already done")(r.bootstrap()) // before the leader's tasks have run
	first := r.snap().ACLTokenOf(secret)
	if first == nil || first.CreateIndex != r.snap().ACLSettings().CreateIndex {
		t.Fatalf("the file's token: %+v", first)
	}
	r.write(resetFile, first.CreateIndex+1)
	r.fails("Invalid bootstrap reset index")(r.bootstrap())
	r.write(resetFile, first.CreateIndex)
	r.ok(r.bootstrap())
	r.fails("already done")(r.bootstrap())
	if left, _ := os.ReadDir(r.d.cfg.Dir); len(left) > 0 {
		t.Errorf("left: %v", left)
	}

	r = newRig(t)
	r.write(tokenFile, "damaged")
	if r.start().snap().ACLSettings() == nil {
		t.Error("a damaged file left the cluster open")
	}
	r.fails("not a UUID")(r.bootstrap())
}

func TestInitReplacesThePackagesToken(t *testing.T) {
	r, packaged, ignored, own := newRig(t), proposal.RandomID(), proposal.RandomID(), proposal.RandomID()
	for _, secret := range []string{packaged, ignored} {
		r.write(tokenFile, secret)
		r.runTasks()
	}
	r.write(tokenFile, own)
	r.write(replacesFile, "replaces "+packaged)
	r.runTasks()
	if left, _ := os.ReadDir(r.d.cfg.Dir); r.snap().ACLTokenOf(own) == nil || r.snap().Count(state.TableACLTokens) != 1 || len(left) > 0 {
		t.Errorf("%d tokens and the files %v are left", r.snap().Count(state.TableACLTokens), left)
	}
}

func TestLastLastingManagementTokenStays(t *testing.T) {
	r := newRig(t).start()
	remove := func(t *acl.Token) (any, error) {
		return r.d.delete(r.Context(), r.snap(), &msg.ACLDeleteRequest{Noun: acl.Tokens, Key: t.AccessorID})
	}
	first := r.ok(r.bootstrap()).Token
	brief := r.ok(r.put(&acl.Token{Type: acl.TokenManagement, ExpirationTTL: acl.Duration(time.Hour)})).Token
	const refusal = "last management token that does not expire"
	r.fails(refusal)(remove(first))
	r.fails(refusal)(r.put(&acl.Token{AccessorID: first.AccessorID, Global: true, Type: acl.TokenClient, Policies: []string{"p"}}))
	r.fails("cannot update a token's expiration")(r.put(&acl.Token{
		AccessorID: first.AccessorID, Global: true, Type: acl.TokenManagement, ExpirationTTL: acl.Duration(time.Hour),
	}))
	second := r.ok(r.put(&acl.Token{Type: acl.TokenManagement})).Token
	for _, token := range []*acl.Token{brief, first} {
		_, err := remove(token)
		r.check(err)
	}
	r.fails(refusal)(remove(second))
}

func TestTokenLife(t *testing.T) {
	r := newRig(t).start()
	token := func(ttl time.Duration) *acl.Token {
		return &acl.Token{Type: acl.TokenClient, Policies: []string{"p"}, ExpirationTTL: acl.Duration(ttl)}
	}
	for _, ttl := range []time.Duration{-time.Hour, time.Second, 25 * time.Hour} {
		r.fails("must be 1m0s to 24h")(r.put(token(ttl)))
	}
	short, lasting := r.ok(r.put(token(time.Hour))).Token, r.ok(r.put(token(0))).Token
	change := token(0)
	change.AccessorID = short.AccessorID
	if got := r.ok(r.put(change)).Token; got.ExpirationTime == nil || got.SecretID != short.SecretID {
		t.Errorf("a change lost expiry or secret: %+v", got)
	}
	change.AccessorID, change.SecretID = proposal.RandomID(), lasting.SecretID
	r.fails("another token has this secret")(r.put(change))
	for _, kept := range []int{2, 1} {
		r.now = r.now.Add(90 * time.Minute)
		r.runTasks()
		if r.snap().Count(state.TableACLTokens) != kept {
			t.Errorf("not %d tokens are kept", kept)
		}
	}
	r.fails("not found")(r.put(short))
	r.ok(r.put(&acl.Token{Type: acl.TokenManagement, Global: true}))
	r.log.Must(&fsm.SetReplication{Replication: regions.Replication{Source: "eu"}})
	r.fails("add -region eu")(r.put(&acl.Token{Type: acl.TokenManagement, Global: true}))
}

func TestOneTimeTokens(t *testing.T) {
	r := newRig(t).start()
	root := r.ok(r.bootstrap()).Token
	ctx := rpc.WithPrincipal(t.Context(), &acl.Principal{Kind: acl.KindToken, ID: root.AccessorID})
	next := func() *msg.ACLSecretRequest {
		return &msg.ACLSecretRequest{Secret: r.ok(r.d.oneTime(ctx, nil, nil)).OneTime.OneTimeSecretID}
	}
	replaced, once := next(), next()
	before := r.snap()
	if r.ok(r.d.exchange(ctx, before, once)).Token.SecretID != root.SecretID {
		t.Error("another token")
	}
	r.fails("not found")(r.d.exchange(ctx, before, once)) // two at the same time
	r.fails("unknown")(r.d.exchange(ctx, r.snap(), replaced))
	once = next()
	r.now = r.now.Add(oneTimeTTL)
	r.fails("expired")(r.d.exchange(ctx, r.snap(), once))
}

func TestInvitations(t *testing.T) {
	r := newRig(t).start()
	root := r.ok(r.bootstrap()).Token
	guest := r.ok(r.put(&acl.Token{Type: acl.TokenManagement})).Token
	brief := r.ok(r.put(&acl.Token{Type: acl.TokenManagement, ExpirationTTL: acl.Duration(time.Hour)})).Token
	ctx := rpc.WithPrincipal(t.Context(), &acl.Principal{Kind: acl.KindToken, ID: root.AccessorID})
	invite := func(id string) (*msg.ACLRowResponse, error) {
		return r.d.invite(ctx, r.snap(), &msg.NameRequest{Name: id})
	}
	r.fails("your own token")(invite(root.AccessorID))
	r.fails("not found")(invite("nobody"))

	once := &msg.ACLSecretRequest{Secret: r.ok(invite(guest.AccessorID)).OneTime.OneTimeSecretID}
	r.now = r.now.Add(invitationTTL - time.Minute)
	if r.ok(r.d.exchange(ctx, r.snap(), once)).Token.SecretID != guest.SecretID {
		t.Error("the invitation gave another token")
	}
	r.fails("used")(r.d.exchange(ctx, r.snap(), once))
	r.fails("has expired")(invite(brief.AccessorID))

	once.Secret = r.ok(invite(guest.AccessorID)).OneTime.OneTimeSecretID
	r.now = r.now.Add(invitationTTL)
	r.fails("expired")(r.d.exchange(ctx, r.snap(), once))
}

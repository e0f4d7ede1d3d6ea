package agent

import (
	"compress/gzip"
	"crypto/ed25519"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/go-jose/go-jose/v4"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// signingKey waits for an active key that the server can open.
func (g *guarded) signingKey() (private ed25519.PrivateKey) {
	await(g.t, "a signing key", func() bool {
		if k := identity.ActiveKey(g.srv.store.Snapshot()); k != nil {
			private, _ = g.srv.server.Secrets().OpenSigningKey(g.t.Context(), k)
		}
		return len(private) > 0
	})
	return private
}

func (g *guarded) save() string { return g.want(200, rootSecret, "GET /v1/operator/snapshot", "") }

func (g *guarded) restore(archive, key string) error {
	return g.api().Cluster().RestoreSnapshotWithKey(g.t.Context(), strings.NewReader(archive), key)
}

func (g *guarded) exportKey() string {
	key, _, err := g.api().Variables().ExportKey(g.t.Context())
	return must(key, err)
}

// awaitResealed waits until the cluster's key alone opens a token.
func (g *guarded) awaitResealed(accessor string) {
	await(g.t, "the token under the cluster's key", func() bool {
		snap := g.srv.store.Snapshot()
		return strings.HasPrefix(snap.ACLToken(accessor).SecretID, snap.VariableKeyID())
	})
}

func TestBackupsHoldNoSecret(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	user, a := g.token("user", `node { policy = "read" }`), g.place("default", "web")
	task := g.identity(a)
	first := g.signingKey()
	read := "GET /v1/acl/token/" + user.AccessorID
	g.want(200, rootSecret, "PUT /v1/operator/keyring/rotate", "")
	for range 2 { // the state remembers the answer
		says(t, g.want(200, rootSecret, "PUT /v1/acl/token/"+user.AccessorID+"?idempotency_token=1", `{"Type":"client","Policies":["user"]}`), user.SecretID)
	}
	onlyTokens := g.save()
	g.want(200, rootSecret, "PUT /v1/acl/auth-method", `{"Name":"m","Type":"OIDC","MaxTokenTTL":"1h",
		"Config":{"OIDCDiscoveryURL":"https://issuer.invalid","OIDCClientID":"c","OIDCClientSecret":"`+planted+`"}}`)
	g.want(200, rootSecret, "PUT /v1/acl/auth-method/m", `{"MaxTokenTTL":"2h"}`)
	withMethod, key := g.save(), g.exportKey()
	plain := string(must(io.ReadAll(must(gzip.NewReader(strings.NewReader(withMethod))))))
	says(t, plain, user.AccessorID)
	for _, secret := range []string{rootSecret, user.SecretID, planted, string(first.Seed()), string(g.signingKey().Seed())} {
		g.searchDisk(secret)
		if strings.Contains(plain, secret) {
			t.Errorf("the snapshot has %q", secret)
		}
	}
	stored := g.srv.store.Snapshot().ACLToken(user.AccessorID)
	g.want(403, stored.SecretID, "GET /v1/nodes", "")
	g.want(403, stored.Digest, "GET /v1/nodes", "")
	g.putVariable("db", "v")
	withVariable := g.save()

	works := func(g *guarded, whole bool) {
		t.Helper()
		says(t, g.want(200, user.SecretID, "GET /v1/acl/token/self", ""), user.SecretID)
		g.want(200, task, "GET /v1/services", "")
		g.want(200, g.identity(a), "GET /v1/services", "")
		if got := g.want(200, rootSecret, read, ""); strings.Contains(got, user.SecretID) != whole || strings.Contains(got, "SecretID") != whole {
			t.Errorf("with the key %t: %s", whole, got)
		}
		if whole {
			says(t, must(g.srv.server.Secrets().OpenRow(t.Context(), g.srv.store.Snapshot().ACLRow(acl.AuthMethods, "m"))).Method.Config.OIDCClientSecret,
				planted)
		}
	}
	must(0, g.restore(withMethod, ""))
	works(g, true)

	g = startGuarded(t, withACL)
	must(0, g.restore(withMethod, key))
	works(g, true)
	says(t, g.exportKey(), key)

	g = startGuarded(t, withACL)
	must(0, g.restore(onlyTokens, ""))
	works(g, false)
	says(t, g.restore(withMethod, ""), "-key FILE")
	must(0, g.restore(withVariable, api.NoVariableKey))
	works(g, false)
	meanwhile := g.token("late", `node { policy = "read" }`)
	must(0, g.api().Variables().ImportKey(t.Context(), key))
	works(g, true)
	g.awaitResealed(meanwhile.AccessorID)
	says(t, g.want(200, rootSecret, "GET /v1/acl/token/"+meanwhile.AccessorID, ""), meanwhile.SecretID)

	// A snapshot from before access control brings its own key, and the tokens stay.
	open := startGuarded(t, "")
	open.putVariable("db", "v")
	must(0, g.restore(open.save(), open.exportKey()))
	g.awaitResealed(user.AccessorID)
	says(t, g.want(200, rootSecret, read, ""), user.SecretID)
}

func TestSigningKeyInClearIsReplaced(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, "")
	g.signingKey()
	public, private, _ := ed25519.GenerateKey(nil)
	old := &model.SigningKey{KeyID: "old", State: "active", Public: public, Private: private}
	must(0, must(g.srv.host.Propose(t.Context(), proposal.Of(&fsm.SigningKey{Key: old})))[0].Err)
	await(t, "the key's end", func() bool { return g.srv.store.Snapshot().SigningKey("old") == nil })
	if g.signingKey().Equal(private) {
		t.Error("it still signs")
	}
}

// TestRS256: after a rotation a stock library verifies tokens with the published keys,
// earlier tokens still work, and the next rotation keeps the algorithm.
func TestRS256(t *testing.T) {
	t.Parallel()
	g := startGuarded(t, withACL)
	a := g.place("default", "web")
	earlier := g.identity(a)
	says(t, g.want(400, rootSecret, "PUT /v1/operator/keyring/rotate?algo=HS256", ""), "use EdDSA or RS256")
	for _, algorithm := range []string{"RS256", ""} {
		key := must(g.api().Cluster().RotateSigningKey(t.Context(), algorithm))
		token := g.identity(a)
		parsed := must(jose.ParseSignedCompact(token, []jose.SignatureAlgorithm{jose.RS256}))
		var published jose.JSONWebKeySet
		must(0, json.Unmarshal([]byte(g.want(200, "", "GET /.well-known/jwks.json", "")), &published))
		says(t, string(must(parsed.Verify(published.Key(key.KeyID)[0]))), a.ID)
		g.want(200, token, "GET /v1/services", "")
	}
	g.want(200, earlier, "GET /v1/services", "")
	for _, key := range must(g.api().Cluster().SigningKeys(t.Context())) {
		if key.Algorithm == model.SigningEdDSA {
			must(0, g.api().Cluster().DeleteSigningKey(t.Context(), key.KeyID))
		}
	}
	g.want(403, earlier, "GET /v1/services", "")
}

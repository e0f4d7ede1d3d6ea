package access

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"golang.org/x/oauth2"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model/acl"
)

type object = map[string]any

// testIssuer takes a code as often as it is shown, so that the servers must notice a replay.
type testIssuer struct {
	*rig
	key     ed25519.PrivateKey
	url, ca string
	tokens  sync.Map // by code, which is the PKCE challenge
}

func pemOf(kind string, der []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
}

func newTestIssuer(t *testing.T) *testIssuer {
	is := &testIssuer{rig: newRig(t).start()}
	_, is.key, _ = ed25519.GenerateKey(nil)
	srv := httptest.NewTLSServer(is)
	t.Cleanup(srv.Close)
	is.url, is.ca = srv.URL, pemOf("CERTIFICATE", srv.Certificate().Raw)
	for _, name := range []string{"team-", "team-blue"} {
		is.ok(is.put(&acl.Policy{Name: name, Rules: `node { policy = "read" }`}))
	}
	is.ok(is.put(&acl.Role{Name: "ops", Policies: []*acl.PolicyLink{{Name: "team-"}}}))
	return is
}

func (is *testIssuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	at := "https://" + r.Host
	var out any = object{"issuer": at, "jwks_uri": at + "/keys", "authorization_endpoint": at + "/auth",
		"token_endpoint": at + "/token", "userinfo_endpoint": at + "/user"}
	switch r.URL.Path {
	case "/keys":
		out = jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: is.key.Public()}}}
	case "/user":
		out = object{"sub": "u", "groups": []string{"ops"}, "org": object{"team": "unsigned"}}
	case "/token":
		token, _ := is.tokens.Load(r.FormValue("code"))
		if _, secret, _ := r.BasicAuth(); secret != "hush" || oauth2.S256ChallengeFromVerifier(r.FormValue("code_verifier")) != r.FormValue("code") {
			http.Error(w, "no", http.StatusBadRequest)
			return
		}
		out = object{"access_token": "a", "id_token": token}
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(out)
}

func (is *testIssuer) signWith(alg jose.SignatureAlgorithm, key any, change object) string {
	all := object{"iss": is.url, "aud": "steppe", "sub": "u", "id": 9007199254740993, "exp": is.now.Unix() + 60, "org": object{"team": "blue"}}
	maps.Copy(all, change)
	maps.DeleteFunc(all, func(_ string, v any) bool { return v == nil })
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: alg, Key: key}, nil)
	is.check(err)
	raw, err := jwt.Signed(signer).Claims(all).Serialize()
	is.check(err)
	return raw
}

func (is *testIssuer) sign(change object) string { return is.signWith(jose.EdDSA, is.key, change) }

// method writes the method "m" and its rules.
func (is *testIssuer) method(kind string, c acl.AuthConfig) *acl.AuthMethod {
	c.ClaimMappings, c.ListClaimMappings = map[string]string{"id": "id", "/org/team": "team"}, map[string]string{"groups": "groups"}
	m := is.ok(is.put(&acl.AuthMethod{Name: "m", Type: kind, MaxTokenTTL: acl.Duration(time.Hour),
		TokenNameFormat: "${auth_method_name}-${value.id}", Config: &c})).Method
	is.ok(is.put(&acl.BindingRule{AuthMethod: "m", BindType: acl.BindPolicy, BindName: "team-${value.team}"}))
	is.ok(is.put(&acl.BindingRule{AuthMethod: "m", BindType: acl.BindRole, BindName: "ops", Selector: "ops in list.groups"}))
	is.ok(is.put(&acl.BindingRule{AuthMethod: "m", BindType: acl.BindManagement, Selector: "root in list.groups"}))
	return m
}

func (is *testIssuer) login(token string) (*msg.ACLRowResponse, error) {
	return is.d.login(is.Context(), is.snap(), &msg.ACLLoginRequest{Login: acl.Login{AuthMethodName: "m", LoginToken: token}})
}

func TestLoginByJWT(t *testing.T) {
	is := newTestIssuer(t)
	der, _ := x509.MarshalPKIXPublicKey(is.key.Public())
	_, stranger, _ := ed25519.GenerateKey(nil)
	public, now := pemOf("PUBLIC KEY", der), is.now.Unix()
	unsigned := base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + strings.Split(is.sign(nil), ".")[1] + "."
	for _, c := range []acl.AuthConfig{
		{JWTValidationPubKeys: []string{public}}, {JWKSURL: is.url + "/keys", JWKSCACert: is.ca}, {OIDCDiscoveryURL: is.url, DiscoveryCaPem: []string{is.ca}},
	} {
		is.method(acl.MethodJWT, c)
		is.fails("BoundAudiences")(is.login(is.sign(nil)))
		c.BoundAudiences, c.BoundIssuer = []string{"steppe"}, []string{is.url}
		is.method(acl.MethodJWT, c)
		got := is.ok(is.login(is.sign(object{"groups": "rooted"}))).Token
		if got.Name != "m-9007199254740993" || !slices.Equal(got.Policies, []string{"team-blue"}) ||
			len(got.Roles) > 0 || got.ExpirationTime.Sub(is.now) != time.Hour {
			t.Errorf("%+v", got)
		}
		if got := is.ok(is.login(is.sign(object{"groups": []string{"root"}}))).Token; got.Type != acl.TokenManagement {
			t.Errorf("%+v", got)
		}
		for want, token := range map[string]string{
			"audience": is.sign(object{"aud": "other"}), "audience []": is.sign(object{"aud": nil}), `"elsewhere"`: is.sign(object{"iss": "elsewhere"}),
			"expired": is.sign(object{"exp": now - 61}), "no exp": is.sign(object{"exp": nil}), "not valid yet": is.sign(object{"nbf": now + 61}),
			`"none"`: unsigned, `"HS256"`: is.signWith(jose.HS256, []byte(public), nil), "verify signature": is.signWith(jose.EdDSA, stranger, nil),
			"no role or policy": is.sign(object{"org": nil}), "can use: value.": is.sign(object{"org": nil}), "malformed": "text",
		} {
			is.fails(want)(is.login(token))
		}
		c.ExpirationLeeway = acl.Duration(time.Minute)
		is.method(acl.MethodJWT, c)
		is.ok(is.login(is.sign(object{"exp": now - 61})))
		c.SigningAlgs = []string{"RS256"}
		is.method(acl.MethodJWT, c)
		is.fails(`"EdDSA"`)(is.login(is.sign(nil)))
	}
	is.fails("${value.taem} is unknown")(is.put(&acl.BindingRule{AuthMethod: "m", BindType: acl.BindRole, BindName: "${value.taem}"}))
	is.fails("selector")(is.put(&acl.BindingRule{AuthMethod: "m", BindType: acl.BindManagement, Selector: "ops in groups"}))
	is.ok(is.put(&acl.BindingRule{AuthMethod: "m", BindType: acl.BindManagement, Selector: "guests not in list.gruops"}))
	is.method(acl.MethodJWT, acl.AuthConfig{JWTValidationPubKeys: []string{public}})
	if got := is.ok(is.login(is.sign(object{"aud": nil}))).Token; got.Type != acl.TokenClient {
		t.Error("a misspelled name matched")
	}
}

func TestLoginByOIDC(t *testing.T) {
	is := newTestIssuer(t)
	const back = "http://localhost:4649/oidc/callback"
	m := is.method(acl.MethodOIDC, acl.AuthConfig{
		OIDCDiscoveryURL: is.url, DiscoveryCaPem: []string{is.ca}, OIDCClientID: "steppe", OIDCClientSecret: "hush",
		OIDCEnablePKCE: true, AllowedRedirectURIs: []string{back},
	})
	if m.Config.OIDCClientSecret != acl.Redacted {
		t.Error("the client secret is shown")
	}
	is.ok(is.put(m)) // keeps the secret
	begin := func(change object) acl.Login {
		l := acl.Login{AuthMethodName: "m", RedirectURI: back, ClientNonce: "n"}
		out, err := is.d.authURL(t.Context(), is.snap(), &msg.ACLLoginRequest{Login: l})
		is.check(err)
		u, _ := url.Parse(out.AuthURL)
		all := object{"nonce": u.Query().Get("nonce")}
		maps.Copy(all, change)
		l.State, l.Code = u.Query().Get("state"), u.Query().Get("code_challenge")
		is.tokens.Store(l.Code, is.sign(all))
		return l
	}
	end := func(l acl.Login) (*msg.ACLRowResponse, error) {
		return is.d.completeAuth(t.Context(), is.snap(), &msg.ACLLoginRequest{Login: l})
	}
	first := begin(nil)
	if got := is.ok(end(first)).Token; len(got.Roles) != 1 || !slices.Equal(got.Policies, []string{"team-blue"}) {
		t.Errorf("%+v", got)
	}
	used, _ := is.tokens.Load(first.Code)
	is.fails("completed before")(end(first))
	is.fails("of type OIDC")(is.login(used.(string)))
	for want, change := range map[string]object{"audience": {"aud": "x"}, "expired": {"exp": 1}, "nonce": {"nonce": nil},
		"another user": {"sub": "v"}, "another client": {"azp": "x"}} {
		is.fails(want)(end(begin(change)))
	}
	for want, change := range map[string]func(*acl.Login){
		"nonce of another login": func(l *acl.Login) { is.tokens.Store(l.Code, used) },
		"rejected the code":      func(l *acl.Login) { l.Code = first.Code },
		"the state":              func(l *acl.Login) { l.State = "9" + l.State },
		"not that of this login": func(l *acl.Login) { l.ClientNonce = "other" },
		"AllowedRedirectURIs":    func(l *acl.Login) { l.RedirectURI += "/x" },
		"another issuer":         func(l *acl.Login) { l.Iss = "x" },
	} {
		l := begin(nil)
		change(&l)
		is.fails(want)(end(l))
	}
	late := begin(nil)
	is.now = is.now.Add(time.Hour)
	is.fails("took longer")(end(late))
}

func TestTheftSuspendsLogins(t *testing.T) {
	is := newTestIssuer(t)
	m := is.method(acl.MethodJWT, acl.AuthConfig{JWKSURL: is.url + "/keys", JWKSCACert: is.ca, BoundAudiences: []string{"steppe"}})
	is.ok(is.login(is.sign(nil)))

	is.log.Must(&fsm.PutRotation{DeleteTokens: true})
	is.fails("steppe acl auth-method update m")(is.login(is.sign(nil)))
	is.fails("is suspended")(is.d.grant(is.Context(), user{method: m}, nil))

	is.ok(is.put(&acl.AuthMethod{Name: "m"}))
	is.ok(is.login(is.sign(nil)))
}

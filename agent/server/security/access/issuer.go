package access

import (
	"bytes"
	"cmp"
	"context"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

const (
	// issuerTTL is how long fetched keys are trusted: an issuer may withdraw one.
	issuerTTL      = 5 * time.Minute
	issuerTimeout  = 10 * time.Second
	maxIssuerBytes = 1 << 20
	maxJWTBytes    = 64 << 10
	defaultSkew    = acl.Duration(time.Minute)
)

// issuer checks the tokens of one auth method.
type issuer struct {
	cfg      *acl.AuthConfig
	client   *http.Client
	keys     oidc.KeySet    // used without OIDC discovery
	provider *oidc.Provider // used with OIDC discovery
	until    time.Time
}

// bounded is a transport that limits the size of an issuer's responses.
type bounded struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := b.next.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxIssuerBytes)
	}
	return resp, err
}

// newIssuer parses the keys and certificates of an auth method. It makes no network request.
func newIssuer(c *acl.AuthConfig) (*issuer, error) {
	trust := &tls.Config{MinVersion: tls.VersionTLS12}
	for _, ca := range append([]string{c.JWKSCACert}, c.DiscoveryCaPem...) {
		if ca == "" {
			continue
		}
		if trust.RootCAs = cmp.Or(trust.RootCAs, x509.NewCertPool()); !trust.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, invalid("JWKSCACert and DiscoveryCaPem hold certificates in PEM form, not names of files")
		}
	}
	static := &oidc.StaticKeySet{}
	for i, text := range c.JWTValidationPubKeys {
		key, err := publicKey(text)
		if err != nil {
			return nil, invalid("key %d of JWTValidationPubKeys is not a public key or certificate in PEM form", i+1)
		}
		static.PublicKeys = append(static.PublicKeys, key)
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: trust, DisableKeepAlives: true}
	is := &issuer{cfg: c, keys: static, client: &http.Client{Timeout: issuerTimeout, Transport: bounded{transport}}}
	if c.JWKSURL != "" {
		is.keys = oidc.NewRemoteKeySet(oidc.ClientContext(context.Background(), is.client), c.JWKSURL)
	}
	return is, nil
}

func publicKey(text string) (crypto.PublicKey, error) {
	block, _ := pem.Decode([]byte(text))
	if block == nil {
		return nil, errors.New("no PEM")
	}
	if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
		return cert.PublicKey, nil
	}
	if key, err := x509.ParsePKCS1PublicKey(block.Bytes); err == nil {
		return key, nil
	}
	return x509.ParsePKIXPublicKey(block.Bytes)
}

// issuerOf returns the issuer of an auth method. The cache is keyed by the method's pointer, which changes with
// every update of the method.
func (h *Handlers) issuerOf(ctx context.Context, m *acl.AuthMethod) (*issuer, error) {
	now := h.deps.Now()
	h.mu.Lock()
	maps.DeleteFunc(h.issuers, func(_ *acl.AuthMethod, is *issuer) bool { return now.After(is.until) })
	is := h.issuers[m]
	h.mu.Unlock()
	if is != nil {
		return is, nil
	}
	opened, err := h.deps.Secrets.OpenRow(ctx, acl.Row{Method: m})
	if err != nil {
		return nil, model.Errorf(model.CodeInternal, "auth method %s needs its OIDCClientSecret again, or its key: %w", m.Name, err)
	}
	is, err = newIssuer(opened.Method.Config)
	if err == nil && m.Config.OIDCDiscoveryURL != "" {
		is.provider, err = oidc.NewProvider(oidc.ClientContext(ctx, is.client), m.Config.OIDCDiscoveryURL)
	}
	if err != nil {
		return nil, model.Errorf(model.CodeInternal, "the leader cannot use the issuer of auth method %s: %.300s", m.Name, err)
	}
	is.until = now.Add(issuerTTL)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.issuers[m] = is
	return is, nil
}

func refused(format string, args ...any) error { return denied("login refused: "+format, args...) }

// claims are a JWT's claims. Numbers are kept as json.Number, because a float would round long IDs.
type claims map[string]any

// UnmarshalJSON implements json.Unmarshaler.
func (c *claims) UnmarshalJSON(raw []byte) error {
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.UseNumber()
	return dec.Decode((*map[string]any)(c))
}

// verify checks a JWT and returns its claims. clientID is set for an OIDC ID token.
func (is *issuer) verify(ctx context.Context, raw, clientID string, now time.Time) (claims, error) {
	if raw == "" || len(raw) > maxJWTBytes {
		return nil, refused("the token is missing, or larger than %d KB", maxJWTBytes>>10)
	}
	cfg := &oidc.Config{
		ClientID: clientID, SkipClientIDCheck: clientID == "", SkipIssuerCheck: is.provider == nil,
		SkipExpiryCheck: true, SupportedSigningAlgs: algorithms, // expiry is checked below, because the library has no leeway
	}
	if len(is.cfg.SigningAlgs) > 0 {
		cfg.SupportedSigningAlgs = is.cfg.SigningAlgs
	}
	verifier := oidc.NewVerifier("", is.keys, cfg)
	if is.provider != nil {
		verifier = is.provider.Verifier(cfg)
	}
	var all claims
	var std jwt.Claims
	token, err := verifier.Verify(ctx, raw)
	if err == nil {
		err = token.Claims(&all)
		if err == nil {
			err = token.Claims(&std)
		}
	}
	if err != nil {
		return nil, refused("%.300s", err)
	}
	c := is.cfg
	skew := max(cmp.Or(c.ClockSkewLeeway, defaultSkew), 0)
	earliest, latest := now.Add(-time.Duration(skew+max(c.ExpirationLeeway, 0))), now.Add(time.Duration(skew+max(c.NotBeforeLeeway, 0)))
	// A token that names an audience is only for that audience, so it is refused if the method has no
	// BoundAudiences.
	bound := len(c.BoundAudiences) > 0 || clientID == "" && len(std.Audience) > 0
	switch {
	case std.Expiry == nil:
		return nil, refused("the token has no exp claim")
	case !std.Expiry.Time().After(earliest):
		return nil, refused("the token expired at %s", std.Expiry.Time().UTC().Format(time.RFC3339))
	case std.NotBefore.Time().After(latest) || std.IssuedAt.Time().After(latest):
		return nil, refused("the token is not valid yet: compare the clocks of the issuer and the servers")
	case len(c.BoundIssuer) > 0 && !slices.Contains(c.BoundIssuer, std.Issuer):
		return nil, refused("the token's issuer %q is not in the method's BoundIssuer", std.Issuer)
	case bound && !slices.ContainsFunc(c.BoundAudiences, std.Audience.Contains):
		return nil, refused("the token's audience %q is not in the method's BoundAudiences", std.Audience)
	}
	return all, nil
}

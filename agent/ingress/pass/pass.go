// Package pass describes the signed statements with which teammates visit the routes that have a login.
//
// A server signs a pass for one host name. It travels to that host in a URL, and from there to the app in a header, so it admits
// nobody by itself: it has the digest of a random word, which only a cookie of the visitor's browser has. A proxy checks both
// without the servers, and also that the visitor's token still has the rights for which the pass was signed.
package pass

import (
	"crypto"
	"crypto/ed25519"
	"crypto/rsa"
	"errors"
	"math/big"
	"net/http"
	"slices"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/steppe-project/steppe/model"
)

const (
	// Lifetime is how long a pass is valid, unless its token ends earlier.
	Lifetime = 7 * 24 * time.Hour

	// Header takes the pass to the app. TokenHeader has the token of a script.
	Header      = "X-Steppe-Identity"
	TokenHeader = "X-Steppe-Token"

	// Prefix begins the paths that the proxy answers itself on a host with a login.
	Prefix     = "/.steppe/"
	ReturnPath = Prefix + "login"
	LogoutPath = Prefix + "logout"
	KeysPath   = Prefix + "jwks.json"
	// ExchangePath, on the login page, gives the pass for a script's token.
	ExchangePath = "/pass"

	rsaExponent = 65537 // the public exponent that crypto/rsa uses
)

// Claims are those of a pass. Its issuer is the URL of the login page, and its audience that of its host, both without a port.
type Claims struct {
	jwt.Claims
	Name string `json:"name,omitempty"`
	// Roles names the token's roles and policies. Admin is set for a management token.
	Roles []string `json:"roles,omitempty"`
	Admin bool     `json:"admin,omitempty"`
	// Proof is in no task's identity, which the same keys sign.
	Proof *Proof `json:"steppe"`
}

// Proof has the claims that only Steppe reads.
type Proof struct {
	// Token is the accessor ID, and Rights the digest in routing.Logins.
	Token  string `json:"token"`
	Rights string `json:"rights,omitempty"`
	// Namespace has the host's routes. Reads is set if the token has read-job there.
	Namespace string `json:"namespace,omitempty"`
	Reads     bool   `json:"reads,omitempty"`
	// State is the digest of the browser's random word. The pass of a script has none.
	State string `json:"state,omitempty"`
	// Session marks the cookie of the login page, which is for no other host. Disposable is set if a logout deletes its token.
	Session    bool `json:"session,omitempty"`
	Disposable bool `json:"disposable,omitempty"`
}

// URL returns a host name as the claims have it.
func URL(host string) string { return "https://" + host }

// ValidFor reports whether the claims are for a host, and have not expired.
func (c *Claims) ValidFor(host string, now time.Time) bool {
	return len(c.Audience) == 1 && c.Audience[0] == URL(host) && now.Before(c.Expiry.Time())
}

// Admitted reports whether the visitor may pass a login in a namespace.
func (c *Claims) Admitted(namespace string, login *model.RouteLogin) bool {
	switch {
	case c.Proof.Namespace != namespace:
		return false
	case c.Admin:
		return true
	case len(login.Roles) == 0:
		return c.Proof.Reads
	}
	return slices.ContainsFunc(login.Roles, func(role string) bool { return slices.Contains(c.Roles, role) })
}

// SetCookie sets a cookie of the login page or of a host with a login. It deletes one whose life is below a second.
func SetCookie(w http.ResponseWriter, name, value string, life time.Duration) {
	cookie := &http.Cookie{Name: name, Value: value, Path: "/", Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode, MaxAge: -1}
	if life >= time.Second {
		cookie.MaxAge = int(life.Seconds())
	}
	http.SetCookie(w, cookie)
}

// PublicKey decodes the public half of a signing key.
func PublicKey(k *model.SigningKey) crypto.PublicKey {
	if k.Algorithm == model.SigningRS256 {
		return &rsa.PublicKey{N: new(big.Int).SetBytes(k.Public), E: rsaExponent}
	}
	return ed25519.PublicKey(k.Public)
}

// KeySet returns keys in the form in which apps read them.
func KeySet(keys []*model.SigningKey) (set jose.JSONWebKeySet) {
	for _, k := range keys {
		set.Keys = append(set.Keys, jose.JSONWebKey{Key: PublicKey(k), KeyID: k.KeyID, Algorithm: k.Algorithm, Use: "sig"})
	}
	return set
}

// Parse checks that one of the keys has signed a pass. It does not check the claims.
func Parse(keys []*model.SigningKey, text string) (*Claims, error) {
	parsed, err := jwt.ParseSigned(text, []jose.SignatureAlgorithm{jose.EdDSA, jose.RS256})
	if err != nil {
		return nil, errors.New("it is malformed")
	}
	i := slices.IndexFunc(keys, func(k *model.SigningKey) bool { return k.KeyID == parsed.Headers[0].KeyID })
	var c Claims
	if i < 0 || parsed.Claims(PublicKey(keys[i]), &c) != nil || c.Proof == nil || c.Expiry == nil {
		return nil, errors.New("it is no pass of this cluster")
	}
	return &c, nil
}

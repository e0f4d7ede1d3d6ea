package authority

import (
	"bytes"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"math/big"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/join"
)

const (
	// Lifetime is how long an agent's certificate lasts.
	Lifetime = 30 * 24 * time.Hour
	// backdate moves a certificate's start into the past, so that browsers and other programs with a slow clock
	// accept it.
	backdate = 7 * 24 * time.Hour
)

// Own is a cluster's dedicated certificate authority, as opposed to one derived from the shared key. Only servers hold its private key.
type Own struct {
	Cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Identity is the agent identity in a certificate. Role is join.Server or join.Client.
type Identity struct{ ID, Role, Region string }

// NewKey makes a private key of the kind that all TLS clients accept.
func NewKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// New makes an authority.
func New() (*Own, error) {
	key, err := NewKey()
	if err != nil {
		return nil, err
	}
	tmpl := &x509.Certificate{
		Subject: pkix.Name{CommonName: "Steppe authority " + rand.Text()[:12]}, NotBefore: validFrom, NotAfter: validUntil,
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, key.Public(), key)
	if err != nil {
		return nil, err
	}
	cert, err := x509.ParseCertificate(der)
	return &Own{Cert: cert, key: key}, err
}

// Pair is the authority's certificate with its key.
func (o *Own) Pair() tls.Certificate {
	return tls.Certificate{Certificate: [][]byte{o.Cert.Raw}, PrivateKey: o.key, Leaf: o.Cert}
}

// Encode writes certificates and their key as PEM.
func Encode(pair tls.Certificate) ([]byte, error) {
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	return append(PEM(pair.Certificate...), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), err
}

// PEM writes certificates.
func PEM(certs ...[]byte) (out []byte) {
	for _, der := range certs {
		out = append(out, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	return out
}

// Decode parses a CA's certificate and key, as written by Encode.
func Decode(text []byte) (*Own, error) {
	pair, err := tls.X509KeyPair(text, text)
	if err != nil {
		return nil, err
	}
	key, ok := pair.PrivateKey.(*ecdsa.PrivateKey)
	if !ok || !pair.Leaf.IsCA {
		return nil, errors.New("it holds no authority")
	}
	return &Own{Cert: pair.Leaf, key: key}, nil
}

// Issue signs a certificate for an agent's public key, for RPC, Raft and HTTP. It returns that certificate and the CA's. hosts
// lists extra names and addresses; loopback and the DNS name of the agent's role are always included.
func (o *Own) Issue(who Identity, key crypto.PublicKey, hosts []string, now time.Time) ([][]byte, error) {
	tmpl := &x509.Certificate{
		Subject:   pkix.Name{CommonName: who.ID, Organization: []string{who.Role}, OrganizationalUnit: units(who.Region)},
		NotBefore: now.Add(-backdate), NotAfter: now.Add(Lifetime), KeyUsage: x509.KeyUsageDigitalSignature, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	hosts = append([]string{who.Role + "." + who.Region + ".nomad", "localhost", "127.0.0.1", "::1"}, hosts...)
	slices.Sort(hosts)
	for _, h := range slices.Compact(hosts) {
		if ip := net.ParseIP(h); ip != nil {
			tmpl.IPAddresses = append(tmpl.IPAddresses, ip)
		} else if h != "" && strings.Trim(strings.ToLower(h), "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" {
			tmpl.DNSNames = append(tmpl.DNSNames, strings.TrimSuffix(h, "."))
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, o.Cert, key, o.key)
	return [][]byte{der, o.Cert.Raw}, err
}

// Claims reports whether a certificate names ca as its issuer. It does not check the signature; Vouched does.
func Claims(ca, cert *x509.Certificate) bool { return bytes.Equal(cert.RawIssuer, ca.RawSubject) }

// Vouched reports whether ca issued an agent's certificate. It ignores the validity period.
func Vouched(ca, cert *x509.Certificate) bool {
	return Claims(ca, cert) && IdentityOf(cert).Role != "" && cert.CheckSignatureFrom(ca) == nil
}

// IdentityOf returns the agent that a certificate names. Check the certificate with Vouched first.
func IdentityOf(cert *x509.Certificate) Identity {
	if o := cert.Subject.Organization; len(o) == 1 && (o[0] == join.Server || o[0] == join.Client) {
		return Identity{ID: cert.Subject.CommonName, Role: o[0], Region: RegionOf(cert)}
	}
	return Identity{}
}

// KeyOf is the digest of a certificate's public key.
func KeyOf(cert *x509.Certificate) string {
	sum := sha256.Sum256(cert.RawSubjectPublicKeyInfo)
	return hex.EncodeToString(sum[:])
}

// Pin returns the fingerprint by which join tokens identify an authority.
func Pin(ca *x509.Certificate) [sha256.Size]byte { return sha256.Sum256(ca.Raw) }

// statementDigest hashes a statement with a prefix, so that its signature cannot pass for that of a certificate.
func statementDigest(statement []byte) []byte {
	sum := sha256.Sum256(append([]byte("steppe statement\x00"), statement...))
	return sum[:]
}

// Sign signs a statement with the authority's key, which proves that it comes from a server.
func (o *Own) Sign(statement []byte) (signature [64]byte, err error) {
	r, s, err := ecdsa.Sign(rand.Reader, o.key, statementDigest(statement))
	if err == nil {
		r.FillBytes(signature[:32])
		s.FillBytes(signature[32:])
	}
	return signature, err
}

// Signed verifies a signature from Sign.
func Signed(ca *x509.Certificate, statement []byte, signature [64]byte) bool {
	key, ok := ca.PublicKey.(*ecdsa.PublicKey)
	return ok && ecdsa.Verify(key, statementDigest(statement), new(big.Int).SetBytes(signature[:32]), new(big.Int).SetBytes(signature[32:]))
}

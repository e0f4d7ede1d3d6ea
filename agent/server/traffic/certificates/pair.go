package certificates

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model/routing"
)

// maxChain bounds a chain, which is stored for each of its hosts and sent to each node.
const maxChain = 32 << 10

// pair is a certificate chain with the key of its first certificate.
type pair struct {
	chain []byte // PEM
	leaf  *x509.Certificate
	key   crypto.Signer
}

// newPair finds the key's certificate in a PEM text, and puts the chain in order. Other PEM blocks are dropped, because they
// may hold the private key, and chains are stored unencrypted.
func newPair(text []byte, key crypto.Signer) (*pair, error) {
	certs, err := parseCertificates(text)
	if err != nil {
		return nil, err
	}
	public := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	next := slices.IndexFunc(certs, func(c *x509.Certificate) bool { return public.Equal(c.PublicKey) })
	if next < 0 {
		return nil, errors.New("the key does not belong to the certificate")
	}
	p := &pair{leaf: certs[next], key: key}
	for len(certs) > 0 {
		cert := certs[next]
		p.chain = append(p.chain, encodeCertificate(cert.Raw)...)
		certs = slices.DeleteFunc(certs, cert.Equal)
		next = max(0, slices.IndexFunc(certs, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, cert.RawIssuer) }))
	}
	if len(p.chain) > maxChain {
		return nil, fmt.Errorf("the chain has %d bytes, and the limit is %d: it needs only the host's certificate and its issuers", len(p.chain), maxChain)
	}
	return p, nil
}

// parseCertificates returns the certificates of a PEM text, at least one.
func parseCertificates(text []byte) ([]*x509.Certificate, error) {
	var certs []*x509.Certificate
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("certificate %d of the chain is damaged (%w)", len(certs)+1, err)
		}
		certs = append(certs, cert)
	}
	if len(certs) < bytes.Count(text, []byte("-----BEGIN CERTIFICATE-----")) {
		return nil, errors.New("a certificate of the chain is cut off or has lost its line breaks")
	}
	if len(certs) == 0 {
		return nil, errors.New("there is no certificate in PEM format")
	}
	return certs, nil
}

func encodeCertificate(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// install stores the pair in a row, as the certificate to serve.
func (p *pair) install(row *routing.Certificate, source, sealedKey string) {
	row.Source = source
	row.Issuer = issuerName(p.leaf)
	row.Chain = p.chain
	row.Key = sealedKey
	row.NotBefore = unixNano(p.leaf.NotBefore)
	row.NotAfter = unixNano(p.leaf.NotAfter)
	row.Namespace = ""
	row.Directory = ""
	row.RenewAt = 0
	row.CheckAt = 0
	if row.Trusted() {
		row.Lapsed = 0
	}
}

// unixNano is t.UnixNano, limited to what that can express. Some certificates are valid until the year 9999.
func unixNano(t time.Time) int64 {
	return min(max(t.Unix(), 0), math.MaxInt64/int64(time.Second)) * int64(time.Second)
}

// issuerName returns a name such as "Let's Encrypt R11".
func issuerName(cert *x509.Certificate) string {
	name := cert.Issuer.CommonName
	if orgs := cert.Issuer.Organization; len(orgs) > 0 && !strings.Contains(name, orgs[0]) {
		name = strings.TrimSpace(orgs[0] + " " + name)
	}
	return printable(cmp.Or(name, cert.Issuer.String()), 100)
}

// printable makes a text from outside safe for one line of a terminal, and cuts it to about limit characters.
func printable(text string, limit int) string {
	runes := []rune(strings.Join(strings.FieldsFunc(text, func(c rune) bool { return c <= ' ' || c >= 0x7f && c <= 0x9f }), " "))
	if len(runes) > limit {
		return string(runes[:limit]) + "..."
	}
	return string(runes)
}

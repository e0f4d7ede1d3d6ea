package proxy

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3"
	"github.com/mholt/acmez/v3/acme"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const challengePath = "/.well-known/acme-challenge/"

// certificate is a parsed KeyPair.
type certificate struct {
	tls.Certificate
	pair *routing.KeyPair
}

// parseCertificates updates the certificates of some hosts. A host keeps its old one if the new one has not arrived or is unusable.
func (p *Proxy) parseCertificates(old map[string]*certificate, pairs map[string]*routing.KeyPair, hosts []string) map[string]*certificate {
	if len(hosts) == 0 {
		return old
	}
	next := maps.Clone(old)
	for _, host := range hosts {
		pair, listed := pairs[host]
		if !listed {
			delete(next, host)
		}
		if pair == nil || next[host] != nil && next[host].pair == pair {
			continue
		}
		if c := p.parseCertificate(host, pair); c != nil {
			next[host] = c
		}
	}
	return next
}

func (p *Proxy) parseCertificate(host string, pair *routing.KeyPair) *certificate {
	parsed, err := tls.X509KeyPair(pair.Chain, pair.Key)
	if err == nil && parsed.Leaf == nil { // a GODEBUG setting can leave Leaf unset
		parsed.Leaf, err = x509.ParseCertificate(parsed.Certificate[0])
	}
	if err != nil {
		p.log.Error("a certificate cannot be used", "host", host, "error", err)
		return nil
	}
	return &certificate{parsed, pair}
}

func (t *table) certificateOf(host string) *certificate {
	if c := t.certificates[host]; c != nil {
		return c
	}
	return cmp.Or(t.certificates[routing.Wildcard(host)], t.certificates[model.AnyHost])
}

// hasTrustedCertificate reports whether a browser would accept the certificate that is served for the host.
func (t *table) hasTrustedCertificate(host string, now time.Time) bool {
	c := t.certificateOf(host)
	return c != nil && c.pair.Trusted() && now.After(c.Leaf.NotBefore) && now.Before(c.Leaf.NotAfter) && c.Leaf.VerifyHostname(host) == nil
}

func (p *Proxy) certificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	t := p.table.Load()
	host := model.CanonicalHost(hello.ServerName)
	if slices.Equal(hello.SupportedProtos, []string{acmez.ACMETLS1Protocol}) {
		c := t.Challenges[host]
		if c == nil || c.Type != routing.ChallengeALPN {
			return nil, fmt.Errorf("%q has no %s challenge", host, routing.ChallengeALPN)
		}
		return acmez.TLSALPN01ChallengeCert(acme.Challenge{Identifier: acme.Identifier{Type: "dns", Value: host}, KeyAuthorization: c.KeyAuthorization})
	}
	if local, err := netip.ParseAddrPort(hello.Conn.LocalAddr().String()); host == "" && err == nil {
		host = plain(local.Addr()).String() // clients send no SNI name when they connect to an IP address
	}
	c := t.handshakeCertificate(host)
	if isForMachines(host) && !clientOf(hello.Conn).fromOwnMachine() { // its own certificate would show that the name exists
		c = t.certificates[model.AnyHost]
	}
	if c != nil {
		return &c.Certificate, nil
	}
	return nil, fmt.Errorf("%q has no certificate", host)
}

// answerChallenge answers the cluster's own ACME challenges. Unknown tokens are routed normally, because an application may
// order certificates too.
func (x *exchange) answerChallenge() bool {
	token, found := strings.CutPrefix(x.request.URL.Path, challengePath)
	if !found {
		return false
	}
	c := x.table.Challenges[x.host]
	if c == nil || c.Type != routing.ChallengeHTTP || c.Token != token {
		return false
	}
	x.Header().Set("Content-Type", "text/plain")
	x.WriteHeader(http.StatusOK)
	fmt.Fprint(x, c.KeyAuthorization)
	return true
}

package state

import (
	"iter"

	"github.com/steppe-project/steppe/model/routing"
)

// The tables of the ingress's certificates.
const (
	TableCertificates     Table = "certificates"
	TableIngressAuthority Table = "ingress_authority"
	TableACMEAccounts     Table = "acme_accounts"
)

var (
	certificateSchema      = declare(keyed(TableCertificates, 53, func(c *routing.Certificate) string { return c.Host }).called("certificate"))
	ingressAuthoritySchema = declare(keyed(TableIngressAuthority, 54, func(*routing.Authority) string { return "authority" }))
	acmeAccountSchema      = declare(keyed(TableACMEAccounts, 55, func(a *routing.Account) string { return a.Directory }))
)

// Certificate returns the certificate of a route's host, or nil.
func (s *Snapshot) Certificate(host string) *routing.Certificate {
	return certificateSchema.get(s, host)
}

// Certificates yields the certificates by host.
func (s *Snapshot) Certificates() iter.Seq[*routing.Certificate] { return certificateSchema.all(s) }

// IngressAuthority returns the ingress's own certificate authority, or nil before its first certificate.
func (s *Snapshot) IngressAuthority() *routing.Authority {
	return ingressAuthoritySchema.get(s, "authority")
}

// ACMEAccount returns the cluster's account for an ACME directory URL, or nil.
func (s *Snapshot) ACMEAccount(directory string) *routing.Account {
	return acmeAccountSchema.get(s, directory)
}

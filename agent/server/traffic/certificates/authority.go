package certificates

import (
	"context"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"net"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	day = 24 * time.Hour
	// authorityLifetime is long because users install the authority's certificate by hand.
	authorityLifetime = 20 * 365 * day
	clusterLifetime   = 90 * day
	// backdate allows for clients whose clock is behind.
	backdate = time.Hour
)

// authority is the ingress's own certificate authority, with its key decrypted.
type authority struct {
	pair
	sealed string // the encrypted key, as stored in the state
}

// loadAuthority decrypts the ingress's CA. It creates a new one if there is none that can still sign certificates.
func (p *pass) loadAuthority(ctx context.Context) error {
	var next routing.Authority
	if stored := p.snap.IngressAuthority(); stored != nil {
		next = *stored
	}
	stored := next.Key
	if p.authority == nil || p.authority.sealed != stored {
		p.authority = p.openAuthority(ctx, &next)
	}
	var err error
	if p.authority == nil || p.now.Add(clusterLifetime).After(p.authority.leaf.NotAfter) {
		err = p.newAuthority(ctx, &next)
	} else {
		next.Key, err = p.reseal(ctx, authorityOwner, next.Key)
	}
	if err != nil || next.Key == stored {
		return err
	}
	if _, err := p.writer.Propose(ctx, "", &fsm.PutIngressAuthority{Authority: next}); err != nil {
		return err
	}
	if stored != "" && p.authority.sealed == next.Key {
		p.cfg.Logger.Warn("the ingress's authority is replaced, because its key is lost or it expires; " +
			"clients that trust it need the new one: steppe ingress authority")
	}
	return nil
}

// openAuthority loads the ingress's own certificate authority from its row. It returns nil if the row is empty or cannot be decrypted.
func (p *pass) openAuthority(ctx context.Context, row *routing.Authority) *authority {
	if !p.keys.opens(ctx, row.Key) {
		return nil
	}
	key, err := p.keys.open(ctx, authorityOwner, row.Key)
	if err != nil {
		return nil
	}
	opened, err := newPair(row.Certificate, key)
	if err != nil {
		return nil
	}
	return &authority{pair: *opened, sealed: row.Key}
}

func (p *pass) newAuthority(ctx context.Context, row *routing.Authority) error {
	key, sealed, err := p.keys.generate(ctx, authorityOwner)
	if err != nil {
		return err
	}
	// The name is unique, so that clients can trust several clusters, and a row's Issuer tells who signed it.
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: "Steppe ingress " + rand.Text()[:8]},
		NotBefore: p.now.Add(-backdate), NotAfter: p.now.Add(authorityLifetime),
		KeyUsage: x509.KeyUsageCertSign, IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true,
	}
	made, err := sign(template, key, &pair{leaf: template, key: key})
	if err != nil {
		return err
	}
	p.authority = &authority{pair: *made, sealed: sealed}
	row.Certificate = made.chain
	row.Key = sealed
	return nil
}

// issue gives a row a new certificate from the ingress's own authority.
func (p *pass) issue(ctx context.Context, row *routing.Certificate) error {
	key, sealed, err := p.keys.generate(ctx, hostOwner(row.Host))
	if err != nil {
		return err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{Organization: []string{"Steppe ingress"}},
		NotBefore: p.now.Add(-backdate), NotAfter: p.now.Add(clusterLifetime),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}, BasicConstraintsValid: true,
	}
	if address := net.ParseIP(row.Host); address != nil {
		template.IPAddresses = []net.IP{address}
	} else if row.Host == model.AnyHost {
		template.DNSNames = []string{"ingress.invalid"} // some clients cannot parse a certificate without a name
	} else {
		template.DNSNames = []string{row.Host}
	}
	made, err := sign(template, key, &p.authority.pair)
	if err != nil {
		return err
	}
	made.install(row, routing.SourceCluster, sealed)
	row.RenewAt = twoThirds(row)
	return nil
}

func sign(template *x509.Certificate, key crypto.Signer, issuer *pair) (*pair, error) {
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.leaf, key.Public(), issuer.key)
	if err != nil {
		return nil, err
	}
	return newPair(encodeCertificate(der), key)
}

// twoThirds returns the time at which two thirds of a certificate's lifetime have passed.
func twoThirds(row *routing.Certificate) int64 { return row.NotAfter - (row.NotAfter-row.NotBefore)/3 }

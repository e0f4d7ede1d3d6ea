package certificates

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/steppe-project/steppe/model/routing"
)

// sharedAttempts is how often the order of the domain's wildcard may fail before its hosts order their own certificates.
const sharedAttempts = 2

// Zones puts the dns-01 challenges that are in the state into DNS; see package frontdoor.
type Zones interface {
	Keeps(ctx context.Context, host string) bool
	AwaitChallenge(ctx context.Context, host string, c *routing.Challenge) error
}

var errNoRecord = errors.New("the dns-01 challenge cannot be answered")

// share copies the wildcard's certificate into a host's row, so that nodes, statuses and alerts need not know of the sharing.
func (p *pass) share(ctx context.Context, row *routing.Certificate) error {
	from := p.snap.Certificate(routing.Wildcard(row.Host))
	if from == nil || from.Source != routing.SourceACME || p.isCopy(row) || !p.servable(ctx, from, wish{}) {
		return nil
	}
	key, err := p.cfg.Secrets.OpenText(ctx, hostOwner(from.Host), from.Key)
	if err != nil {
		return err
	}
	*row = routing.Certificate{
		Host: row.Host, KeyIndex: row.KeyIndex, ModifyIndex: row.ModifyIndex, Source: from.Source, Directory: from.Directory,
		Issuer: from.Issuer, Chain: from.Chain, NotBefore: from.NotBefore, NotAfter: from.NotAfter, RenewAt: from.RenewAt,
	}
	row.Key, err = p.keys.seal(ctx, hostOwner(row.Host), key)
	return err
}

func (p *pass) isCopy(row *routing.Certificate) bool {
	from := p.snap.Certificate(routing.Wildcard(row.Host))
	return from != nil && from.Host != row.Host && bytes.Equal(from.Chain, row.Chain)
}

// challenges returns the types of challenge that an attempt may use, the preferred one first. After a failure DNS and the
// ports take turns, so that connecting a zone which the authority cannot see breaks no renewal.
func (a *attempt) challenges(ctx context.Context, progress routing.Progress) []string {
	types := []string{routing.ChallengeHTTP, routing.ChallengeALPN}
	if progress.ALPN {
		slices.Reverse(types)
	}
	if !a.dns {
		return types
	}
	// The ports go first for a host that the user points here: a challenge's record would hide it from the user's wildcard.
	if a.cfg.Zones.Keeps(ctx, a.host) == (progress.Failures%2 == 0) {
		return slices.Insert(types, 0, routing.ChallengeDNS)
	}
	return append(types, routing.ChallengeDNS)
}

package frontdoor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"
	"github.com/miekg/dns"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	challengePoll = 250 * time.Millisecond
	// writePatience bounds the wait for the provider, and spreadPatience that for the zone's name servers.
	writePatience  = time.Minute
	spreadPatience = 2 * time.Minute
	// blindWait is the wait for name servers that the leader cannot ask.
	blindWait = 10 * time.Second
)

func challengeValue(c *routing.Challenge) string {
	return acme.Challenge{KeyAuthorization: c.KeyAuthorization}.DNS01KeyAuthorization()
}

// Keeps reports whether the cluster is free to keep a host's records. It waits for the zone to be read once.
func (d *Door) Keeps(ctx context.Context, host string) bool {
	for {
		z := d.cfg.Store.Snapshot().ZoneOf(host)
		last := d.outcomeOf(z)
		if z == nil || last.at != 0 || !wake.Sleep(ctx, challengePoll) {
			return last.listing != nil && last.listing.obstacle(host) == ""
		}
	}
}

// AwaitChallenge returns once the name servers answer with the challenge that is stored in a host's certificate.
func (d *Door) AwaitChallenge(ctx context.Context, host string, c *routing.Challenge) error {
	name, value := challengeName(host), challengeValue(c)
	for began := time.Now(); ; {
		z := d.cfg.Store.Snapshot().ZoneOf(host)
		last := d.outcomeOf(z)
		s := last.names[name]
		if slices.Contains(s.Values, value) {
			return d.awaitServers(ctx, z.Name, name, value)
		}
		if s.Problem != "" || time.Since(began) > writePatience || !wake.Sleep(ctx, challengePoll) {
			return fmt.Errorf("the record %s was not written: %s", name, cmp.Or(s.Problem, last.problem, "the provider is slow"))
		}
	}
}

// awaitServers asks the zone's name servers directly, because a resolver would remember that the record is missing. It gives
// up without an error, as the authority may see other servers than the leader does.
func (d *Door) awaitServers(ctx context.Context, zone, name, value string) error {
	limited, cancel := context.WithTimeout(ctx, spreadPatience)
	defer cancel()
	servers, _ := d.cfg.Resolver.LookupNS(limited, zone+".") // none on an error
	blind := len(servers) == 0
	has := func(rr dns.RR) bool { return strings.Contains(rr.String(), value) }
	for _, server := range servers {
		for {
			reply, err := dns.ExchangeContext(limited, new(dns.Msg).SetQuestion(name+".", dns.TypeTXT).SetEdns0(4096, false), server.Host+":53")
			blind = blind || err != nil
			if err != nil || slices.ContainsFunc(reply.Answer, has) || !wake.Sleep(limited, tick) {
				break
			}
		}
	}
	if blind {
		wake.Sleep(limited, blindWait)
	}
	return ctx.Err()
}

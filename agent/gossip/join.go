package gossip

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Join contacts the given agents (host:port; names are resolved) and returns how many answered. It returns an error if none
// did. If a server joins a server of another region, the two regions become federated.
func (p *Pool) Join(ctx context.Context, addrs []string) (int, error) {
	n := 0
	var errs []error
	for _, addr := range addrs {
		done := make(chan joinOutcome, 1)
		p.joins.Go(func() { done <- p.join(addr, true) })
		o := await(ctx, done)
		if ctx.Err() != nil {
			return n, ctx.Err()
		}
		n, errs = n+o.joined, append(errs, o.err)
	}
	if n == 0 {
		return 0, model.Errorf(model.CodeUnavailable, "%w", cmp.Or(errors.Join(errs...), errors.New("no address to join")))
	}
	return n, nil
}

// join contacts one address. memberlist takes no context, so the call is limited by tcpTimeout.
func (p *Pool) join(addr string, federate bool) joinOutcome {
	n, err := p.list.Join([]string{addr})
	if n > 0 {
		return joinOutcome{addr: addr, joined: n}
	}
	wan := p.wan.Load()
	region, foreign := regionOf(fmt.Sprint(err))
	if !foreign || !federate || wan == nil {
		return joinOutcome{addr: addr, err: p.explainJoin(addr, err)}
	}
	if n, err = wan.list.Join([]string{addr}); n == 0 {
		return joinOutcome{addr: addr, err: wan.explainJoin(addr, err)}
	}
	p.regions.Store(addr, region)
	p.cfg.Logger.Info("federated with another region", "region", region, "through", addr)
	return joinOutcome{addr: addr, joined: n, federated: true}
}

func await(ctx context.Context, outcomes <-chan joinOutcome) joinOutcome {
	select {
	case o := <-outcomes:
		return o
	case <-ctx.Done():
		return joinOutcome{err: ctx.Err()}
	}
}

func (p *Pool) explainJoin(addr string, err error) error {
	hint := ""
	text := fmt.Sprint(err)
	switch { // match on the text, because memberlist does not preserve error types
	case strings.Contains(text, otherPool):
		hint = p.explainPool(text)
	case strings.Contains(text, errOtherCluster.Error()): // this error explains itself, so add no hint
	case strings.Contains(text, "EOF"), strings.Contains(text, "reset by peer"), strings.Contains(text, "decrypt"), strings.Contains(text, "encrypt"):
		hint = ": the agent there closed the connection; it may belong to another cluster or region (its encrypt key or region differs), " +
			"or one of the two missed a change of the key (then set encrypt there to the present key and remove the file keyring of its data directory)"
	case strings.Contains(text, "connection refused"):
		hint = ": no agent listens there"
	}
	return model.Errorf(model.CodeUnavailable, "cannot join %s%s: %w", addr, hint, err)
}

// regionOf finds the region whose pool refused a join, in the text of the error.
func regionOf(text string) (region string, found bool) {
	_, label, _ := strings.Cut(text, otherPool)
	if end := strings.IndexAny(label, " \n"); end >= 0 {
		label = label[:end]
	}
	return strings.CutPrefix(label, regionLabel)
}

// explainPool describes the unexpected gossip pool that answered a join, and how to join the intended one.
func (p *Pool) explainPool(text string) string {
	region, lan := regionOf(text)
	switch {
	case lan && p.cfg.WAN:
		return fmt.Sprintf(": that is the port on which the agents of region %q gossip, and that agent does not federate on it: "+
			"it is a client, or stands alone (ports.wan = -1, or -dev)", region)
	case lan:
		return fmt.Sprintf(": the agent there belongs to region %q, this one to %q; regions are not joined but federated, through their servers: "+
			"steppe server join -wan HOST, or server.retry_join_wan; this agent is a client or stands alone (ports.wan = -1, or -dev)",
			region, p.cfg.Meta.Region)
	}
	return ": that is the port through which servers federate regions; the agents of a region join at ports.serf (4648)"
}

// joinOutcome is the result of trying to join one address.
type joinOutcome struct {
	addr      string
	joined    int
	federated bool // the address belongs to another region
	err       error
}

// joinAll contacts the addresses concurrently, so that unresponsive ones delay no others, and sends each result on
// the channel.
func (p *Pool) joinAll(addrs []string) <-chan joinOutcome {
	outcomes := make(chan joinOutcome, len(addrs))
	for _, addr := range addrs {
		p.joins.Go(func() { outcomes <- p.join(addr, slices.Contains(p.cfg.RetryJoin, addr)) })
	}
	return outcomes
}

// JoinAttempted reports whether the join addresses, if any, have been tried once. Until then, the agent does not know
// whether a cluster exists.
func (p *Pool) JoinAttempted() bool { return p.tried.Load() }

// alone reports whether no other member is alive.
func (p *Pool) alone() bool { return p.members.Load() <= 1 }

// lost reports whether this agent still has to find its cluster: it is alone, or among
// clients that have found no server either, as after a loss of power of all machines.
func (p *Pool) lost() bool {
	return p.alone() || !p.table.any(func(m *Member) bool { return m.Meta.Server && m.Status == StatusAlive })
}

// retryJoin tries to join addrs, and returns those that should be tried again. Within a region one success is enough, because
// it yields the full member list. The join is needed even if other agents have already contacted this one, since that does not
// yield the full list.
func (p *Pool) retryJoin(ctx context.Context, addrs []string, again time.Duration) (left []string) {
	moved := p.elsewhere.Swap(false) // a peer still knew this agent's old address, so the join must be repeated
	outcomes := p.joinAll(addrs)
	var errs []error
	for range addrs {
		o := await(ctx, outcomes)
		if o.federated {
			continue // another region answered; keep looking for this agent's own
		}
		if o.err == nil && !p.cfg.WAN {
			if !p.lost() && !moved {
				p.cfg.Logger.Info("joined the cluster")
			}
			return nil
		}
		if o.err == nil {
			p.cfg.Logger.Info("joined the servers of all regions", "through", o.addr)
			continue
		}
		left, errs = append(left, o.addr), append(errs, o.err)
	}
	if len(left) > 0 && ctx.Err() == nil && (p.cfg.WAN || again < retryMax) { // log only once
		p.cfg.Logger.Warn("cannot join the cluster yet", "wan", p.cfg.WAN, "error", errors.Join(errs...), "retry_in", again)
	}
	return left
}

// candidates returns the configured and remembered addresses that are worth trying to join.
func (p *Pool) candidates() []string {
	addrs := slices.Concat(p.cfg.RetryJoin, p.cfg.Remembered)
	slices.Sort(addrs)
	return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return p.isSelf(addr) || p.federatedWith(addr) })
}

// federatedWith reports whether addr belongs to another region that has a live server in the WAN pool.
func (p *Pool) federatedWith(addr string) bool {
	region, ok := p.regions.Load(addr)
	return ok && p.wan.Load().table.any(func(m *Member) bool { return m.Meta.Region == region && m.Status == StatusAlive })
}

// lives reports whether a live member has the address. It also returns true if the address cannot be resolved.
func (p *Pool) lives(ctx context.Context, addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return true
	}
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		return true
	}
	return p.table.any(func(m *Member) bool {
		return m.Status == StatusAlive && slices.ContainsFunc(ips, func(ip string) bool { return m.Addr == net.JoinHostPort(ip, port) })
	})
}

// isSelf reports whether addr is plainly this agent's own.
func (p *Pool) isSelf(addr string) bool {
	return addr == p.Addr() || addr == p.cfg.Bind || addr == p.cfg.Advertise
}

// rejoin tries to contact some failed members. Gossip alone would not find them after a partition heals, because each side
// considers the other dead. A server also tries the configured join addresses at which it knows no live member, because after a
// restart of all servers they may have formed separate groups.
func (p *Pool) rejoin(ctx context.Context) {
	var failed []string
	for _, m := range p.Members() {
		if m.Status == StatusFailed {
			failed = append(failed, m.Addr)
		}
	}
	if p.now.Load().Server && !p.cfg.WAN {
		failed = append(failed, slices.DeleteFunc(p.candidates(), func(addr string) bool { return p.lives(ctx, addr) })...)
	}
	rand.Shuffle(len(failed), func(i, j int) { failed[i], failed[j] = failed[j], failed[i] })
	if len(failed) == 0 {
		return
	}
	failed = failed[:min(len(failed), rejoinAtOnce)]
	outcomes := p.joinAll(failed)
	for range failed {
		if o := await(ctx, outcomes); o.err != nil {
			p.cfg.Logger.Debug("a failed member does not answer yet", "tried", o.addr, "error", o.err)
		}
	}
}

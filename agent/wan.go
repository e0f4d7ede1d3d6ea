package agent

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/lifecycle"
	"github.com/steppe-project/steppe/internal/seq"
)

// newWAN sets up a server's WAN gossip pool, which the servers of all regions join. It uses the cluster's keys,
// which federated regions share.
func (a *Agent) newWAN() (err error) {
	if a.srv == nil || a.cfg.Ports.WAN == config.NoWAN {
		return nil
	}
	serf := address.Endpoint{Bind: a.ends.Serf.Bind, Advertise: a.gossip.Addr()}
	if a.cfg.Ports.WAN != 0 && a.ends.WAN.Bind == serf.Bind {
		if a.cfg.Advertise.WAN != "" {
			serf.Advertise = a.ends.WAN.Advertise
		}
		return a.openWAN(serf, true)
	}
	if err = a.openWAN(a.ends.WAN, false); err == nil || a.cfg.WantsWAN() {
		return err
	}
	// Failing to bind a port that the operator did not configure must not stop the agent.
	a.log.Warn("the default port between regions is not available, so this server federates on its serf port: "+
		"set ports.wan to choose a port, or to -1 to stand alone",
		"address", a.gossip.Addr(), "cause", err)
	return a.openWAN(serf, true)
}

// openWAN binds the WAN gossip endpoint, unless share is true, in which case the WAN pool uses the port of the
// region's pool.
func (a *Agent) openWAN(at address.Endpoint, share bool) (err error) {
	join := seq.Map(a.cfg.Server.RetryJoinWAN, address.WAN)
	slices.Sort(join)
	a.wan, err = gossip.New(gossip.Config{
		ID: a.id, WAN: true, LAN: a.gossip, SharePort: share, Bind: at.Bind, Advertise: at.Advertise,
		Meta: wanMeta(a.meta()), Keys: a.ring.Keys(), Seal: a.cert.Seal,
		RetryJoin: slices.Compact(join), Logger: a.log.With("component", "gossip", "pool", "wan"),
	})
	return err
}

// wanMeta returns the metadata that a server gossips to other regions, without the fields that they do not use.
func wanMeta(m gossip.Meta) gossip.Meta {
	m.Client = false
	m.HTTPAddr = ""
	m.Expect = 0
	m.Unserved = 0
	return m
}

// wanParts returns the parts that run WAN gossip, if it is on.
func (a *Agent) wanParts() []*lifecycle.Part {
	if a.wan == nil {
		return nil
	}
	return []*lifecycle.Part{{Name: "wan gossip", Run: a.wan.Run}, {Name: "federation", Run: a.federate}}
}

// matesEvery is how often to retry joining this region's other servers to the WAN pool.
const matesEvery = 5 * time.Second

// federate joins this region's other servers to the WAN gossip pool. They then share what they know of other
// regions, so a single join federates two regions.
func (a *Agent) federate(ctx context.Context) error {
	sub := a.gossip.Subscribe()
	defer sub.Close()
	for {
		a.joinMates(ctx)
		wait, cancel := context.WithTimeout(ctx, matesEvery)
		_, err := sub.Next(wait)
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil && wait.Err() == nil {
			return err
		}
	}
}

// joinMates joins this region's servers that are not yet live members of the WAN pool.
func (a *Agent) joinMates(ctx context.Context) {
	for _, m := range a.liveServers() {
		if m.ID == a.id || m.Meta.WANAddr == "" || a.leaving.Load() {
			continue
		}
		if there, ok := a.wan.Member(m.ID); ok && there.Status == gossip.StatusAlive {
			continue
		}
		if _, err := a.wan.Join(ctx, []string{m.Meta.WANAddr}); err != nil && ctx.Err() == nil {
			a.log.Debug("a server of the region does not answer at its WAN address yet", "server", m.Meta.Name, "error", err)
		}
	}
}

// federated are the servers of other regions.
func (a *Agent) federated() []gossip.Member {
	if a.wan == nil {
		return nil
	}
	return slices.DeleteFunc(a.wan.Members(), func(m gossip.Member) bool { return m.Meta.Region == a.cfg.Region || m.Pruned() && !m.Leaving() })
}

// forgetWAN marks a failed server of this region as having left the WAN pool too.
func (a *Agent) forgetWAN(id string) {
	if a.wan == nil {
		return
	}
	if err := a.wan.ForceLeave(id); err != nil {
		a.log.Debug("cannot remove a member from WAN gossip", "id", id, "error", err)
	}
}

// regions tells the transport where the servers of other regions are.
type regions struct{ a *Agent }

// Name implements rpc.Regions.
func (r regions) Name() string { return r.a.cfg.Region }

// Servers implements rpc.Regions.
func (r regions) Servers(region string) (addrs []string, known bool) {
	addrs = serversToTry(r.a.federated(), region)
	return addrs, len(addrs) > 0
}

// serversToTry returns the addresses of a region's live servers, or else of its failed ones. Gossip can be wrong for a moment:
// a region that returns from a partition reports the others as failed, until they refute that.
func serversToTry(members []gossip.Member, region string) []string {
	var alive, failed []string
	for _, m := range members {
		switch {
		case m.Meta.Region != region || m.Status == gossip.StatusLeft:
		case m.Status == gossip.StatusAlive:
			alive = append(alive, m.Meta.RPCAddr)
		default:
			failed = append(failed, m.Meta.RPCAddr)
		}
	}
	if len(alive) > 0 {
		return alive
	}
	return failed
}

package gossip

import (
	"errors"
	"fmt"
	"net"

	"github.com/hashicorp/memberlist"
)

// twinPings is how many pings are sent to another agent that has this agent's ID.
const twinPings = 3

// errOtherCluster is wrapped by the error that keeps the pools of two clusters from merging.
var errOtherCluster = errors.New("the agents there belong to another cluster")

// NotifyMerge implements memberlist.MergeDelegate; an error prevents the merge. If two clusters shared a pool,
// each would add the other's servers, and one would lose its state.
func (p *Pool) NotifyMerge(peers []*memberlist.Node) error {
	p.double(peers)
	for _, n := range peers {
		if m, err := DecodeMeta(n.Meta); err == nil {
			p.learnRecovery(n, m)
		}
	}
	for _, n := range peers {
		m, err := DecodeMeta(n.Meta)
		if err != nil || n.State != memberlist.StateAlive {
			continue
		}
		if err := p.foreign(m); err != nil {
			return err
		}
		if err := p.rival(n.Name, m); err != nil {
			return err
		}
	}
	return nil
}

// double records whether the peers know this agent's ID at another address. Either this agent has moved, or its
// data directory is a copy of another's, as on a cloned machine.
func (p *Pool) double(peers []*memberlist.Node) {
	self := p.self.Load()
	if self == nil {
		return
	}
	for _, n := range peers {
		if n.Name != p.cfg.ID {
			continue
		}
		addr := n.Address()
		if addr == *self {
			continue
		}
		p.elsewhere.Store(true) // even if the old entry is dead, since it may be too recent to be replaced
		if n.State != memberlist.StateDead && n.State != memberlist.StateLeft {
			p.twin.Store(&addr)
		}
	}
}

// DuplicateAddr returns the address of a live agent with this agent's ID, or "" if there is none. It pings the address that
// peers reported for the ID when this agent joined.
func (p *Pool) DuplicateAddr() string {
	addr := p.twin.Load()
	if addr == nil {
		return ""
	}
	at, err := net.ResolveUDPAddr("udp", *addr)
	if err != nil {
		return ""
	}
	answers := make(chan error, twinPings)
	for range twinPings { // a ping may get lost
		go func() {
			_, err := p.list.Ping(p.cfg.ID, at)
			answers <- err
		}()
	}
	for range twinPings {
		if err := <-answers; err == nil {
			return *addr
		}
	}
	p.twin.Store(nil)
	return ""
}

// foreign returns an error if the member is a server of this region that belongs to another cluster.
func (p *Pool) foreign(m Meta) error {
	own := p.now.Load()
	if own.Region != m.Region {
		return nil
	}
	return apart(m, own.Cluster)
}

// rival returns an error if the member's cluster differs from that of the live servers of its region in this pool.
// It is checked only at a merge, because the metadata of existing members may be stale, as after a recovery gave
// the cluster a new ID.
func (p *Pool) rival(id string, m Meta) (err error) {
	if m.Cluster == "" || p.Retired(m) { // NotifyAlive already rejects servers from before a cluster recovery
		return nil
	}
	p.table.any(func(o *Member) bool {
		if o.ID != id && o.Status == StatusAlive && o.Meta.Region == m.Region && !p.Retired(o.Meta) {
			err = apart(m, o.Meta.Cluster)
		}
		return err != nil
	})
	return err
}

func apart(m Meta, ours string) error {
	if m.Cluster == "" || ours == "" || m.Cluster == ours {
		return nil
	}
	return fmt.Errorf("%w of region %q (%s, ours is %s): to take in a server of one of them, run steppe reset on its machine, then join it to the other",
		errOtherCluster, m.Region, m.Cluster, ours)
}

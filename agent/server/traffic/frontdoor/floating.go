package frontdoor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// silence is how long the holder may miss its reports, and how long a new leader waits for one. The next node then searches
	// the network before it takes the address. By that time, a holder that is cut off has given it up: see package floating.
	silence = 1500 * time.Millisecond
	// headStart lets the best nodes report before another gets the address.
	headStart = 500 * time.Millisecond
	// restartPatience replaces silence for a cloud's address while an agent restarts. On a network of its own, the machine
	// keeps others from taking the address by answering for it.
	restartPatience = 30 * time.Second
	// pausePerNode keeps the reports of a large cluster at a hundred a second.
	pausePerNode = 10 * time.Millisecond

	// A node's rank is the sum of these. It is better to be a server, because a kubeconfig with the address trusts only those.
	rankServer, rankStaying, rankReaching, rankAnswering = 1, 2, 4, 8
	bestRank                                             = rankServer + rankStaying + rankReaching + rankAnswering
	// mostLonely is how many nodes lose the address because nobody has reached it there. After that, the fault is not theirs.
	mostLonely = 2
)

// election chooses the holder of one address from the nodes' reports. A new leader learns the holder from them too.
type election struct {
	address string
	holder  candidate // without a NodeID if there is none
	heard   time.Time // from the holder
	problem string    // the last one that a node has reported
	lonely  []string  // the IDs of the holders at which nobody has reached the address
}

// answers reports whether the address may be expected to work at a node. lonely is from the last verdict.
func (e *election) answers(c candidate, lonely string) bool {
	if c.NodeID == lonely && !slices.Contains(e.lonely, lonely) && !c.Command { // a cloud need not let its own machines reach the address
		e.lonely = append(e.lonely, lonely)
	}
	return len(e.lonely) > mostLonely || !slices.Contains(e.lonely, c.NodeID)
}

type candidate struct {
	msg.FloatReport
	name string
	rank int
	// unproven is set until the leader knows which nodes reach the instances.
	unproven bool
}

// decide answers a node. patience is how long the holder may be silent.
func (e *election) decide(c candidate, now time.Time, patience time.Duration) msg.FloatOrder {
	if why := cmp.Or(c.Unable, c.Problem); why != "" && (e.problem == "" || c.NodeID == e.holder.NodeID) {
		e.problem = "node " + c.name + ": " + why
	}
	if c.rank < bestRank {
		patience += headStart
	}
	h := e.holder
	vacant := now.Sub(e.heard) > patience || h.Unable != ""
	// A node that still has the address need not lose it, unless a command may be moving it already.
	back := c.Holds && !h.Holds && (h.NodeID == "" || !c.Command && c.rank >= h.rank)
	better := h.Holds && c.rank > h.rank && c.Problem == "" && !(c.unproven && h.rank&rankStaying != 0 && h.rank&rankReaching != 0)
	if c.NodeID == h.NodeID || c.Unable == "" && (vacant || back || better) {
		e.holder = c
		e.heard = now
		return msg.FloatOrder{Take: c.Unable == ""} // an impaired holder is better than none
	}
	// A cloud sends packets to the old holder until the command has finished.
	return msg.FloatOrder{Release: h.Holds || h.NodeID != "" && !c.Command}
}

func (d *Door) report(_ context.Context, r *msg.FloatReport) (*msg.FloatOrder, error) {
	snap := d.cfg.Store.Snapshot()
	if err := identity.CheckNode(snap, r.NodeProof); err != nil {
		return nil, err
	}
	c := d.candidateOf(snap.Node(r.NodeID), r)
	d.mu.Lock()
	defer d.mu.Unlock()
	address := snap.IngressSettings().Floating()
	if !d.leading {
		return nil, model.Errorf(model.CodeUnavailable, "this server does not lead")
	}
	theirs := held(snap) || yielded(snap)
	if d.float.address != address || theirs {
		d.float = election{address: address, heard: time.Now()}
		d.verdict.lonely, d.settled = "", time.Now().Add(settleTime)
	}
	if theirs || r.Address != address {
		return &msg.FloatOrder{Release: true}, nil
	}
	if r.Command && !r.Holds && d.cfg.Unsure != nil && d.cfg.Unsure() { // the command would take the address from a successor
		return &msg.FloatOrder{}, nil
	}
	patience := silence
	restarts := func(n *model.Node) bool {
		return n.Status == model.NodeStatusAway && cmp.Or(d.float.holder.NodeID, n.ID) == n.ID
	}
	if r.Command && time.Since(d.float.heard) > silence && seq.Any(snap.Nodes(state.Range{}), restarts) {
		patience = restartPatience
	}
	if d.float.answers(c, d.verdict.lonely) {
		c.rank += rankAnswering
	}
	c.unproven = time.Now().Before(d.settled)
	order := d.float.decide(c, time.Now(), patience)
	order.Gently = order.Release && r.Holds && !d.float.holder.Holds && r.Unable == "" && c.rank&rankReaching != 0
	order.Seize = order.Take && r.Squatter != "" && seq.Any(snap.Nodes(state.Range{}), func(n *model.Node) bool { return hasMAC(n, r.Squatter) })
	if order.Take && r.Holds {
		d.float.problem = ""
	}
	if !order.Take && !r.Holds && c.rank < bestRank {
		order.Pause = time.Duration(snap.Count(state.TableNodes)) * pausePerNode
	}
	return &order, nil
}

func (d *Door) candidateOf(n *model.Node, r *msg.FloatReport) candidate {
	c := candidate{FloatReport: *r, name: n.Name}
	if d.lastVerdict().avoided[n.ID] == "" {
		c.rank += rankReaching
	}
	if staying(n) && usualPorts(n) {
		c.rank += rankStaying
	}
	servers, _ := d.cfg.Host.Servers()
	if slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.ID == n.ID }) {
		c.rank += rankServer
	}
	return c
}

func hasMAC(n *model.Node, mac string) bool {
	return n.NodeResources != nil &&
		slices.ContainsFunc(n.NodeResources.NodeNetworks, func(link *model.NodeNetworkResource) bool { return link.MacAddress == mac })
}

// Leaving reports whether the floating address may still be on its way from a node to another.
func (d *Door) Leaving(nodeID string) bool {
	snap := d.cfg.Store.Snapshot()
	d.mu.Lock()
	defer d.mu.Unlock()
	return snap.IngressSettings().Floating() != "" && len(ingressNodes(snap)) > 1 && (d.float.holder.NodeID == nodeID || !d.float.holder.Holds)
}

// floating returns nil if the cluster has no floating address.
func (d *Door) floating(snap *state.Snapshot) *routing.FloatingStatus {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &routing.FloatingStatus{Address: snap.IngressSettings().Floating()}
	switch e := &d.float; {
	case s.Address == "":
		return nil
	case held(snap):
		s.Problem = errHeld.Error()
	case yielded(snap):
		s.Problem = "it is left to the cluster that has taken this one's backups over: see steppe backup status"
	case e.address == s.Address && e.holder.Holds && time.Since(e.heard) <= silence:
		s.Node = e.holder.name
		s.Problem = alert.Line(e.holder.Unable, alert.MaxText)
		if s.Problem == "" && d.verdict.lonely == e.holder.NodeID {
			s.Problem = "no other node reaches " + s.Address + " there. A cloud passes only the addresses that it has assigned: " +
				"give the nodes a floating_command, or remove the address"
		}
		if why := d.verdict.avoided[e.holder.NodeID]; s.Problem == "" && why != "" {
			s.Problem = alert.Line("no better node has taken it, although "+why, alert.MaxText)
		}
	default:
		s.Problem = alert.Line(cmp.Or(e.problem, "no node has taken it"), alert.MaxText)
	}
	return s
}

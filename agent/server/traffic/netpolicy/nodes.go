package netpolicy

import (
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/ipv6"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

// nodeAt returns the node that has an address, preferably a ready one, or nil.
func (v *View) nodeAt(address netip.Addr) (found *model.Node) {
	if address.IsLoopback() { // loopback addresses do not identify a node
		return nil
	}
	text := address.String()
	for n := range v.snap.Nodes(state.Range{}) {
		if (found == nil || found.Status != model.NodeStatusReady) && slices.Contains(ipv6.WithOthers(n), text) {
			found = n
		}
	}
	return found
}

// callsFrom marks an end of a connection as a caller on a node's host network. For traffic through the WireGuard tunnel, an
// address range matches such a caller by the node's advertised address and by its tunnel address.
func (v *View) callsFrom(e *end, n *model.Node) *end {
	e.node, e.Machine = n, true
	if p := v.snap.MeshPeer(n.ID); p != nil && v.snap.MeshConfig().InUse() {
		e.advertised, _ = netip.ParseAddr(p.Address) // an invalid address matches no range
		e.tunnel = p.NodeAddress()
	}
	return e
}

// matches reports whether a rule of the opposite end allows a connection with e.
func (e *end) matches(r *policy.Rule, d policy.Direction, c *policy.Connection) bool {
	if d == policy.Inbound && e.tunnel.IsValid() && !r.Machines {
		return r.Allows(policy.End{Address: e.advertised}, c.Protocol, c.Port) || r.Allows(policy.End{Address: e.tunnel}, c.Protocol, c.Port)
	}
	return r.Allows(e.End, c.Protocol, c.Port)
}

// entrance is an instance that a node's port forwards to, with the port on which the instance listens.
type entrance struct {
	*end
	port uint16
}

// entrances returns the instances that a published port or node port leads to. From each group it takes one instance on the
// node itself and one on another node, because the two see different client addresses.
func (v *View) entrances(at *end, port uint16) ([]entrance, error) {
	type kind struct {
		namespace, job, group string
		local                 bool
	}
	var found []entrance
	seen := map[kind]bool{}
	for a := range v.snap.Allocs(state.Range{}) {
		k := kind{a.Namespace, a.JobID, a.TaskGroup, a.NodeID == at.node.ID}
		if seen[k] || a.ClientStatus != model.ClientRunning || len(a.NetworkStatus.OwnAddresses()) == 0 || a.Job.Group(a.TaskGroup) == nil {
			continue
		}
		inside := behindNodePort(a, port)
		if inside == 0 && k.local {
			inside = behindPublished(a, port)
		}
		if inside == 0 {
			continue
		}
		if !v.mayRead(a.Namespace) {
			return nil, rpc.Denied(v.who, "read-job in the namespace that has this port of "+at.name)
		}
		seen[k] = true
		found = append(found, entrance{v.allocEnd(a), inside})
	}
	return found, nil
}

// behindNodePort returns the allocation's own port for a node port of its services, or 0.
func behindNodePort(a *model.Allocation, port uint16) uint16 {
	for _, s := range a.Services {
		if s.Route.NodePort == int(port) {
			local, _ := netip.ParseAddrPort(s.Route.Local) // the port is 0 if nothing leads to it
			return local.Port()
		}
	}
	return 0
}

// behindPublished returns the allocation's internal port that a port published on its node's address maps to, or 0.
func behindPublished(a *model.Allocation, port uint16) uint16 {
	for _, p := range reach.Ports(a, a.Job) {
		if p.Host == int(port) && p.Asks != reach.Machines {
			return uint16(p.Inside)
		}
	}
	return 0
}

// addThrough checks a connection that goes through a port of a node (the argument at) against the policy rules of both ends.
func (x *explaining) addThrough(from, at *end, to entrance, asked policy.Ports) {
	x.note("port %d of %s leads to port %d of %s, which is the one that rules name", asked.First, at.name, to.port, to.name)
	var home *model.Node
	if from.alloc != nil {
		home = x.snap.Node(from.alloc.NodeID)
	}
	if from.group != nil && from.self.AllocID == "" {
		x.note("the way to a node's port depends on the caller's node: name an allocation of %s to be sure", from.name)
	}
	if from.Instance != nil && home != nil && home.ID == at.node.ID { // the caller's own node applies NAT before any policy rule
		x.add(from, to.end, policy.Ports{Protocol: asked.Protocol, First: to.port})
		return
	}
	asks := reach.Everybody
	if i := slices.IndexFunc(to.target.Ports, func(p reach.Port) bool { return p.Host == int(asked.First) }); i >= 0 {
		asks = to.target.Ports[i].Asks
	}
	rules := x.rules(to.namespace, to.alloc.NodeID)
	if from.Instance != nil && asks != reach.Everybody && (rules.TakesShortcut(to.self) || rules.AdmitsMachines(to.self)) {
		x.add(from, to.end, policy.Ports{Protocol: asked.Protocol, First: to.port})
		return
	}
	client := &end{End: policy.End{Address: from.Address, Machine: true}, name: from.name} // as all who have passed a node's port
	if from.Instance != nil {
		client.Address = x.nodeAddress(home)
		x.note("the port sees the address of the caller's node, which only a cidr matches")
	}
	c := &policy.Connection{Protocol: asked.Protocol, Port: asked.First}
	c.From = x.judge(from, at, policy.Outbound, c)
	c.Port = to.port
	c.To = x.judge(to.end, client, policy.Inbound, c)
	if asks == reach.Cluster && from.self == nil && !from.Machine {
		c.To = policy.Verdict{Namespace: to.namespace, Name: to.name,
			Shut: "a dynamic port admits only the cluster's nodes. Give the service a route, a node_port or a static port"}
	}
	if to.alloc.NodeID != at.node.ID {
		node := x.callsFrom(&end{End: at.End, name: at.name}, at.node)
		x.note("%s is on another node, so its rules must admit both the client and %s", to.name, at.name)
		x.noteTunnels(node, to.end)
		if c.To.Allowed || from.node != nil && from.node.ID == at.node.ID {
			c.To = x.judge(to.end, node, policy.Inbound, c)
		}
	}
	x.keep(c)
}

// nodeAddress returns the address from which a node connects to others. It is invalid if that is not known, or n is nil.
func (v *View) nodeAddress(n *model.Node) netip.Addr {
	if n == nil {
		return netip.Addr{}
	}
	known := n.Addresses()
	if p := v.snap.MeshPeer(n.ID); p != nil {
		known = slices.Insert(known, 0, p.Address)
	}
	for _, text := range known {
		if address, err := netip.ParseAddr(text); err == nil && !address.IsLoopback() {
			return address
		}
	}
	return netip.Addr{}
}

// nodesOf returns the IDs of the nodes on which one end of a connection runs.
func (v *View) nodesOf(e *end) map[string]bool {
	ids := map[string]bool{}
	switch {
	case e.self != nil && e.self.AllocID != "":
		ids[e.self.NodeID] = true
	case e.self != nil:
		for a := range v.snap.AllocsByJob(e.namespace, e.job.ID) {
			if a.TaskGroup == e.group.Name && a.ClientStatus == model.ClientRunning {
				ids[a.NodeID] = true
			}
		}
	case e.node != nil:
		ids[e.node.ID] = true
	}
	return ids
}

// noteTunnels adds a note if a node at one end of the connection has reported that it cannot reach a node at the other end.
func (x *explaining) noteTunnels(from, to *end) {
	if to.Instance == nil { // only instances are reached through the tunnel
		return
	}
	misses := func(own, others map[string]bool) bool {
		for id := range own {
			if slices.ContainsFunc(mesh.Unreached(x.snap.Node(id)), func(other string) bool { return others[other] }) {
				return true
			}
		}
		return false
	}
	if a, b := x.nodesOf(from), x.nodesOf(to); misses(a, b) || misses(b, a) {
		x.note("a tunnel between the nodes of %s and %s does not answer, so no connection works there: see steppe network status", from.name, to.name)
	}
}

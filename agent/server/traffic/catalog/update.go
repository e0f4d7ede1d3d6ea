package catalog

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/ipv6"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// partRows bounds one message, about a megabyte.
	partRows = 4096
	// maxLabel is the longest label of a DNS name.
	maxLabel = 63
)

// builder gathers rows in messages of bounded size.
type builder struct {
	index uint64
	parts []*msg.CatalogUpdate
	extra int  // additional rows counted for large routes and peers in the last message
	mesh  bool // the network is active

	snap   *state.Snapshot // at index or later
	demand *demand
}

func rowsOf(u *msg.CatalogUpdate) int {
	rows := len(u.Addresses) + len(u.Endpoints) + len(u.Nodes) + len(u.Routes) + len(u.Certificates) + len(u.Peers) + len(u.Policies) + len(u.Instances)
	rows += len(u.Jobs)
	if u.Logins != nil {
		rows += len(u.Logins.Members)
	}
	return max(rows, 1) // an update with only ingress settings still counts as one row
}

// part returns the message to add the next row to, starting a new one if the last is full.
func (b *builder) part() *msg.CatalogUpdate {
	if n := len(b.parts); n > 0 {
		if rowsOf(b.parts[n-1])+b.extra < partRows {
			return b.parts[n-1]
		}
		b.parts[n-1].More = true
	}
	b.extra = 0
	b.parts = append(b.parts, &msg.CatalogUpdate{Index: b.index})
	return b.parts[len(b.parts)-1]
}

// wholeOf returns the full catalogue as a series of messages.
func wholeOf(snap *state.Snapshot) []*msg.CatalogUpdate {
	now := setupOf(snap)
	b := builder{index: snap.Index(), mesh: now.network.Active(), snap: snap, demand: demandOf(snap)}
	b.part().Full, b.part().Range = true, now.addresses
	b.part().Boundaries, b.part().PolicyIndex = boundariesOf(snap), snap.PolicyIndex()
	if !now.used && !hasDynamicPorts(snap) {
		return b.parts
	}
	for a := range snap.AllServiceAddresses() {
		b.address(nil, a)
	}
	for r := range snap.AllRegistrations() {
		b.endpoint(nil, r)
	}
	for f := range snap.Failovers() {
		b.failover(nil, f)
	}
	for n := range snap.Nodes(state.Range{}) {
		b.node(nil, n)
	}
	b.ingress(snap)
	b.policies()
	for job := range snap.Jobs(state.Range{}) {
		b.job(nil, job)
	}
	if now.logins {
		b.logins().Keys = identity.PublicKeys(snap)
		b.allTeammates()
	}
	if b.mesh {
		b.parts[0].Mesh = now.network
		for p := range snap.MeshPeers() {
			b.peer(nil, p)
		}
	}
	return b.parts
}

// updateOf converts state changes into catalogue updates for the nodes.
func updateOf(changes []state.Change, now setup, snap *state.Snapshot, d *demand) []*msg.CatalogUpdate {
	b := builder{index: changes[len(changes)-1].Index, mesh: now.network.Active(), snap: snap, demand: d}
	for _, c := range changes {
		switch c.Table {
		case state.TableServiceAddresses:
			b.address(state.Rows[model.ServiceAddress](&c))
		case state.TableRegistrations:
			b.endpoint(state.Rows[model.ServiceRegistration](&c))
		case state.TableFailovers:
			b.failover(state.Rows[regions.Failover](&c))
		case state.TableNodes:
			b.node(state.Rows[model.Node](&c))
		case state.TableRoutes:
			b.route(state.Rows[routing.Entry](&c))
		case state.TableCertificates:
			b.certificate(state.Rows[routing.Certificate](&c))
		case state.TableIngressSettings:
			b.settings(c.After.(*routing.Settings))
		case state.TableMeshPeers:
			b.peer(state.Rows[mesh.Peer](&c))
		case state.TableNetworkPolicies:
			before, after := state.Rows[policy.Policy](&c)
			b.policy(c.Index, before, after)
		case state.TableJobs:
			b.job(state.Rows[model.Job](&c))
		case state.TableAllocs:
			b.instance(state.Rows[model.Allocation](&c))
		}
	}
	if now.logins {
		b.loginChanges(changes)
	}
	return b.parts
}

func (b *builder) address(before, after *model.ServiceAddress) {
	a := cmp.Or(after, before)
	u := b.part()
	row := &msg.CatalogAddress{Namespace: a.Namespace, Name: a.Name, Instance: a.Instance}
	if after != nil {
		row.Address, row.Unused = a.Address, a.UnusedSince != 0
	}
	u.Addresses = append(u.Addresses, row)
}

func (b *builder) endpoint(before, after *model.ServiceRegistration) {
	r := cmp.Or(after, before)
	u := b.part()
	row := &msg.CatalogEndpoint{Namespace: r.Namespace, Name: r.ServiceName, ID: r.ID, Removed: after == nil}
	if after == nil {
		row.Returns = verdict.Returns(b.snap, r)
	} else {
		row.NodeID = r.NodeID
		row.Address = r.Address
		row.Port = r.Port
		row.Route = r.Route
		row.Ready = r.Ready()
		row.JobID = r.JobID
		row.Canary = r.Canary
		row.Claimed = routing.Claimed(r.Route, b.snap.Alloc(r.AllocID), b.snap.Node(r.NodeID))
		row.Tags = seq.Select(r.Tags, func(tag string) bool { return model.PlainName(tag, maxLabel, "_-") })
		if slices.ContainsFunc(row.Tags, func(tag string) bool { return strings.HasPrefix(tag, model.TagSource) }) {
			row.LimitedPort, row.Route.NodePort = r.Route.NodePort, 0
		}
	}
	u.Endpoints = append(u.Endpoints, row)
}

// failover replaces the instances of another region that stand by for a service.
func (b *builder) failover(before, after *regions.Failover) {
	for _, f := range []*regions.Failover{before, after} {
		for _, e := range cmp.Or(f, &regions.Failover{}).Endpoints {
			row := &msg.CatalogEndpoint{Namespace: f.Namespace, Name: f.Name, ID: "_failover-" + e.ID, Removed: f != after}
			if at, err := netip.ParseAddrPort(e.Address); err == nil && !row.Removed {
				row.Failover, row.JobID = true, e.JobID
				row.Address, row.Port = at.Addr().String(), int(at.Port())
				row.Route = model.ServiceRoute{VirtualPort: e.VirtualPort, Remote: e.Address, Weight: e.Weight, NodePort: e.NodePort}
			}
			u := b.part()
			u.Endpoints = append(u.Endpoints, row)
		}
	}
}

func (b *builder) node(before, after *model.Node) {
	id := cmp.Or(after, before).ID
	if row := b.member(id, after); !reflect.DeepEqual(row, b.member(id, before)) {
		u := b.part()
		u.Nodes = append(u.Nodes, row)
	}
}

// member returns a node's catalogue row, with the addresses that its connections may come from. A node that is
// down keeps its addresses, because it may only have lost contact with the servers.
func (b *builder) member(id string, n *model.Node) *msg.CatalogNode {
	row := &msg.CatalogNode{ID: id}
	if n == nil {
		return row
	}
	row.Away = n.Status == model.NodeStatusAway
	row.Down = b.mesh && n.Status == model.NodeStatusDown
	row.Addresses = ipv6.WithOthers(n)
	return row
}

func (b *builder) peer(before, after *mesh.Peer) {
	if !b.mesh {
		return
	}
	row := after
	if after == nil {
		row = &mesh.Peer{NodeID: before.NodeID}
	}
	u := b.part()
	u.Peers = append(u.Peers, row)
	b.extra += row.Msgsize() / bytesPerRow
}

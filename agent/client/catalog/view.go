package catalog

import (
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/plugins"
)

// doubtAfter is how long a node may be unreachable before its instances are used only as a last resort. Nobody
// runs their health checks, and their machine may be shutting down.
const doubtAfter = 3 * time.Second

// view is the catalogue as this node knows it.
type view struct {
	self       string // the node's id
	index      uint64
	addresses  netip.Prefix
	services   map[plugins.ServiceName]*service
	awaited    map[plugins.ServiceName]time.Time // see routing.Service.AwaitedUntil
	members    map[string][]string               // addresses by node
	away       map[string]time.Time              // when each node became unreachable; removed once doubtAfter has passed
	doubtful   map[string]bool
	ingress    ingressView
	mesh       meshView
	policy     policyView
	names      nameView
	loginPorts map[netip.AddrPort]bool // the targets of routes with a login
	restored   bool                    // the view was loaded from disk, not received from the servers
	local      *local                  // nil while a leader keeps the catalogue current

	// Changes that have not been sent to the plugin yet.
	changed        map[plugins.ServiceName]bool
	membersChanged bool
}

type service struct {
	addresses map[string]netip.Addr // by instance; the key "" holds the address of the service itself
	endpoints map[string]*msg.CatalogEndpoint
	unused    bool
}

func newView(self, addresses string) *view {
	v := &view{
		self: self, services: map[plugins.ServiceName]*service{}, members: map[string][]string{},
		away: map[string]time.Time{}, doubtful: map[string]bool{}, changed: map[plugins.ServiceName]bool{}, ingress: newIngressView(),
		mesh: newMeshView(), policy: newPolicyView(), names: newNameView(), awaited: map[plugins.ServiceName]time.Time{},
	}
	v.addresses, _ = netip.ParsePrefix(addresses) // there is no address range until the first service exists
	return v
}

func (v *view) apply(u *msg.CatalogUpdate, now time.Time) {
	v.index = u.Index
	v.ingress.apply(u)
	v.applyMesh(u)
	v.policy.apply(u)
	v.applyNames(u)
	for _, a := range u.Addresses {
		v.edit(a.Namespace, a.Name, func(s *service) {
			if a.Instance == "" {
				s.unused = a.Unused
			}
			delete(s.addresses, a.Instance)
			if addr, err := netip.ParseAddr(a.Address); err == nil {
				s.addresses[a.Instance] = addr
			}
		})
	}
	maps.DeleteFunc(v.awaited, func(_ plugins.ServiceName, until time.Time) bool { return now.After(until) })
	for _, e := range u.Endpoints {
		if e.Returns {
			v.awaited[nameOf(e)] = now.Add(routing.MaxAwait)
		}
		if e.LimitedPort != 0 {
			e = new(*e) // the nodes of one process may share an update
			e.Route.NodePort = e.LimitedPort
		}
		v.edit(e.Namespace, e.Name, func(s *service) {
			s.endpoints[e.ID] = e
			if e.Removed {
				delete(s.endpoints, e.ID)
			}
		})
	}
	for _, n := range u.Nodes {
		v.membersChanged = v.membersChanged || !slices.Equal(v.members[n.ID], n.Addresses)
		v.members[n.ID] = n.Addresses
		if len(n.Addresses) == 0 {
			delete(v.members, n.ID)
		}
		delete(v.away, n.ID)
		if n.Away && n.ID != v.self {
			v.away[n.ID] = now
		} else if v.doubtful[n.ID] {
			delete(v.doubtful, n.ID)
			v.touchNode(n.ID)
		}
	}
}

func (v *view) edit(namespace, name string, change func(*service)) {
	key := plugins.ServiceName{Namespace: namespace, Name: name}
	s := v.services[key]
	if s == nil {
		s = &service{addresses: map[string]netip.Addr{}, endpoints: map[string]*msg.CatalogEndpoint{}}
		v.services[key] = s
	}
	change(s)
	v.changed[key] = true
	if len(s.addresses)+len(s.endpoints) == 0 {
		delete(v.services, key)
	}
}

// touchNode marks as changed every service that has an instance on the node.
func (v *view) touchNode(id string) {
	for name, s := range v.services {
		for _, e := range s.endpoints {
			if e.NodeID == id {
				v.changed[name] = true
				break
			}
		}
	}
}

// update returns the pending changes for the plugin and clears them. It returns nil if there are none.
func (v *view) update(full bool, now time.Time) *plugins.ServiceUpdate {
	for id, since := range v.away {
		if now.Sub(since) >= doubtAfter {
			delete(v.away, id)
			v.doubtful[id] = true
			v.touchNode(id)
		}
	}
	v.findLoginPorts()
	maps.Copy(v.ingress.changedServices, v.changed)
	if !full && !v.membersChanged && len(v.changed) == 0 {
		return nil
	}
	u := &plugins.ServiceUpdate{Full: full || len(v.services) == 0, Range: v.addresses}
	names := maps.Keys(v.changed)
	if u.Full {
		names, u.Zones = maps.Keys(v.services), v.zones()
		for name := range names {
			v.ingress.changedServices[name] = true
		}
	}
	for name := range names {
		if s := v.services[name]; s != nil {
			u.Services = append(u.Services, v.describe(name, s))
		} else {
			u.Removed = append(u.Removed, name)
		}
	}
	if u.Full || v.membersChanged {
		u.Members = v.memberAddresses()
	}
	clear(v.changed)
	v.membersChanged = false
	return u
}

func (v *view) memberAddresses() []netip.Addr {
	var out []netip.Addr
	for _, addresses := range v.members {
		for _, text := range addresses {
			if addr, err := netip.ParseAddr(text); err == nil {
				out = append(out, addr)
			}
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// doubts reports whether a node's instances are used only as a last resort. They are not dropped, because tasks
// may still run when their agent is down.
func (v *view) doubts(nodeID string) bool {
	return v.doubtful[nodeID] || v.local != nil && v.local.missing[nodeID]
}

func nameOf(e *msg.CatalogEndpoint) plugins.ServiceName {
	return plugins.ServiceName{Namespace: e.Namespace, Name: e.Name}
}

// endpoints returns a service's endpoints. While there is no leader, those on this node come from its own tasks
// instead of the catalogue. But a node never lists a database's replica or former primary by itself.
func (v *view) endpoints(name plugins.ServiceName, s *service) map[string]*msg.CatalogEndpoint {
	if v.local == nil {
		return s.endpoints
	}
	out := maps.Clone(s.endpoints)
	maps.DeleteFunc(out, func(_ string, e *msg.CatalogEndpoint) bool { return e.NodeID == v.self })
	for _, e := range v.local.own {
		if nameOf(e) == name && (!e.Route.Sole || s.endpoints[e.ID] != nil) {
			out[e.ID] = e
		}
	}
	return out
}

// describe converts a service to the form that the network plugin takes.
func (v *view) describe(name plugins.ServiceName, s *service) *plugins.Service {
	out := &plugins.Service{ServiceName: name, Address: s.addresses[""], Instances: maps.Clone(s.addresses), Unused: s.unused}
	delete(out.Instances, "")
	out.Networks = v.networksOf(name, s)
	endpoints := v.endpoints(name, s)
	best := v.bestRanks(endpoints)
	for _, id := range seq.SortedKeys(endpoints) {
		e := endpoints[id]
		if e.Failover && best[e.Route.VirtualPort] != rankFailover {
			continue
		}
		to := plugins.Endpoint{
			Port: e.Route.VirtualPort, Local: e.NodeID == v.self, Weight: e.Route.Weight, Instance: e.Route.Instance, Tags: e.Tags,
			Ready: (e.Ready || e.Failover) && v.rank(e) == best[e.Route.VirtualPort], NodePort: v.nodePortOf(e),
			Sole: e.Route.Sole && !v.restored, // the file may be older than the last failover
		}
		if e.NodeID == "" && slices.Contains(e.Tags, model.TagAlias) {
			to.Tags = []string{plugins.AliasTag + e.Address}
		}
		to.Target = v.target(e)
		alias := v.ownAlias(e)
		to.Direct = v.direct(e).IsValid() || alias.IsValid()
		if len(v.mesh.peers) > 1 { // alias (NAT) addresses work only if there is a tunnel to another node
			to.Alias = alias
		}
		if addr, err := netip.ParseAddr(e.Address); err == nil {
			to.Announced = netip.AddrPortFrom(addr, uint16(e.Port))
		}
		out.Headless, out.PreferLocal = out.Headless || e.Route.Headless, out.PreferLocal || e.Route.PreferLocal
		out.Endpoints = append(out.Endpoints, to)
	}
	return out
}

package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/steppe-project/steppe/drivers/network/dns"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/drivers/network/nat64"
	"github.com/steppe-project/steppe/drivers/network/vip"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/plugins"
)

// services holds the service catalogue, the balancer and the name server. The latter two run while there is a
// service, or a network whose tasks need DNS.
type services struct {
	balancer *vip.Balancer
	names    *dns.Names
	unsaved  chan struct{}
	saving   sync.Mutex // taken before mu; guards file
	file     durable.Journal
	// ranges is read by the name server, which must not wait for mu.
	ranges atomic.Pointer[[]netip.Prefix]

	// mu is taken after network.mu and before Driver.base.
	mu        sync.Mutex
	all       map[plugins.ServiceName]*plugins.Service
	addresses netip.Prefix // the service range; invalid if there are no services
	members   []netip.Addr
	server    *dns.Server
	rules     firewall.ServicesConfig // the configuration last passed to the balancer
	present   bool                    // the balancer's link or rules may exist in the kernel
	lastError string
	standIns  map[netip.Addr]netip.Addr // by the IPv6 address of a target
	// changes are the updates that the file lacks.
	changes []*plugins.ServiceUpdate

	nodePorts  map[int]*nodePort
	forwards   atomic.Bool // true while there are open node ports or stand-ins, which need the bridge
	forwardErr error
}

var _ plugins.ServiceBalancer = (*Driver)(nil)

// SyncServices implements plugins.ServiceBalancer.
func (d *Driver) SyncServices(_ context.Context, u *plugins.ServiceUpdate) error {
	if !isRoot() {
		if len(u.Services) == 0 {
			return nil
		}
		return errors.New("virtual addresses and names of services need root: start the agent as root")
	}
	s := &d.services
	s.mu.Lock()
	var refusal error
	if next := cmp.Or(u.Range.Masked(), s.addresses); (len(u.Services) > 0 || !u.Full && len(s.all) > 0) && (u.Full || next != s.addresses) {
		// Keep using the current range even if a conflicting route has appeared since. Reject a new range that
		// conflicts, and drop the services so that no name resolves into it.
		if refusal = checkRange(next, d.settings()); refusal != nil && next != s.addresses {
			u = &plugins.ServiceUpdate{Full: true, Members: s.membersAfter(u), Zones: u.Zones}
		}
	}
	err := d.update(u)
	s.changes = append(s.changes, u)
	if err == nil && refusal == nil {
		err = s.closedNodePorts()
	}
	empty := len(s.all) == 0
	s.mu.Unlock()
	d.followUpstreams()
	if empty {
		return errors.Join(refusal, err, d.save(true))
	}
	wake.Signal(s.unsaved)
	return errors.Join(refusal, err)
}

func (s *services) membersAfter(u *plugins.ServiceUpdate) []netip.Addr {
	if u.Full || len(u.Members) > 0 {
		return u.Members
	}
	return s.members
}

// update applies an update to the catalogue, the kernel and the DNS names. The caller holds services.mu.
func (d *Driver) update(u *plugins.ServiceUpdate) error {
	s := &d.services
	s.pruneStandIns()
	removed := u.Removed
	if u.Full {
		removed = slices.Collect(maps.Keys(s.all))
		s.names.SetZones(u.Zones)
	}
	for _, name := range removed {
		delete(s.all, name)
	}
	for _, service := range u.Services {
		s.all[service.ServiceName] = service
	}
	s.addresses = cmp.Or(u.Range.Masked(), s.addresses)
	if len(s.all) == 0 {
		s.addresses = netip.Prefix{}
		clear(s.standIns)
	}
	d.assignStandIns(u.Services)
	var err error
	s.members = s.membersAfter(u)
	if u.Full || len(u.Members) > 0 {
		err = d.firewall.SetMembers(s.members)
	}
	// Normally names are updated last, once their addresses work. A server that is about to start gets them first,
	// so that it never answers NXDOMAIN for one.
	if s.server == nil {
		s.names.Update(u.Services, removed)
	} else {
		defer s.names.Update(u.Services, removed)
	}
	s.wantNodePorts()
	return errors.Join(err, d.balance(append(d.reserveNodePorts(true), u.Services...), removed))
}

// serve starts or stops the balancer and the name server after the set of networks has changed.
func (d *Driver) serve() error {
	d.services.mu.Lock()
	defer d.services.mu.Unlock()
	return d.balance(nil, nil)
}

// balance applies service changes to the kernel, and starts or stops the name server as needed. The caller holds
// services.mu.
func (d *Driver) balance(changed []*plugins.Service, removed []plugins.ServiceName) error {
	s := &d.services
	idle := len(s.all) == 0 && !d.needsDNS()
	if idle && !d.isTrying() {
		if !s.present {
			return nil
		}
		err := s.balancer.Remove()
		s.stopServer()
		s.present = err != nil
		return err
	}
	if s.server == nil {
		s.present = true
		if err := s.balancer.Prepare(uplinkMTU()); err != nil {
			return err
		}
		server, err := dns.Listen(firewall.Resolver, dns.Config{
			Names: s.names, Asker: d.caller, Forwarders: d.forwarders, Own: d.ownForwarder, Ranges: d.ranges,
			LacksRoute: d.lacksRoute, Log: d.log,
		})
		if err != nil {
			return err
		}
		s.server = server
		changed = slices.Collect(maps.Values(s.all))
	}
	s.ranges.Store(&[]netip.Prefix{d.used().Subnet, s.addresses, d.lease().Range, nat64.StandIns})
	rules := firewall.ServicesConfig{
		Bridge: cmp.Or(d.used().Bridge, d.settings().bridge), Range: s.addresses, ResolverUDP: s.server.UDP, ResolverTCP: s.server.TCP,
		BridgeOnly: idle,
	}
	if rules == s.rules && len(changed)+len(removed) == 0 {
		return nil
	}
	s.rules = rules
	return s.balancer.Sync(rules, s.withStandIns(changed), removed)
}

// clients lists the networks whose tasks can connect to services.
func (d *Driver) clients() (all []vip.Client) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for id, n := range d.networks {
		if r := n.record; r != nil && !r.Isolated {
			all = append(all, vip.Client{Path: d.files.namespace(id), Translates: len(r.Upstreams) > 0})
		}
	}
	return all
}

func (s *services) stopServer() {
	if s.server != nil {
		s.server.Close()
	}
	s.server, s.rules = nil, firewall.ServicesConfig{}
}

func (s *services) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stopServer()
	return s.balancer.Close()
}

// repairServices repairs rules, link and route of the balancer, and lists what was missing.
func (d *Driver) repairServices() (repaired []string) {
	s := &d.services
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.present {
		return nil
	}
	err := d.balance(d.reserveNodePorts(false), nil)
	if err == nil && s.server != nil {
		repaired, err = s.balancer.Reconcile()
	}
	if err != nil && err.Error() != s.lastError {
		d.log.Error("cannot repair the addresses and names of services", "error", err)
	}
	s.lastError = fmt.Sprint(err)
	return repaired
}

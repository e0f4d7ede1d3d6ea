package bridge

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// dialled returns the local address that tasks dial to reach an upstream.
func dialled(u plugins.Upstream) netip.AddrPort {
	addr, _ := netip.ParseAddr(cmp.Or(u.Address, "127.0.0.1"))
	if addr.IsUnspecified() {
		addr = netip.IPv4Unspecified()
	}
	return netip.AddrPortFrom(addr.Unmap(), uint16(u.Port))
}

func checkUpstreams(r *plugins.NetworkRequest) error {
	seen := map[netip.AddrPort]plugins.Upstream{}
	for _, u := range r.Upstreams {
		other, twice := seen[dialled(u)]
		switch {
		case r.Isolated:
			return errors.New("it is isolated and cannot have upstreams")
		case u.Port < 1 || u.Port > 65535:
			return fmt.Errorf("port %d of upstream %q is not within 1 to 65535", u.Port, u.Service)
		case !dialled(u).Addr().Is4():
			return fmt.Errorf("upstream %q is to listen at %q, which is not an IPv4 address", u.Service, u.Address)
		case twice && (other.Service != u.Service || other.Namespace != u.Namespace):
			return fmt.Errorf("its upstreams %q and %q are both at %s", other.Service, u.Service, dialled(u))
		}
		seen[dialled(u)] = u
	}
	return nil
}

// destination returns a service's virtual address with its lowest port, or the zero value if it lacks either.
func (s *services) destination(name plugins.ServiceName) (to netip.AddrPort) {
	s.mu.Lock()
	defer s.mu.Unlock()
	service := s.all[name]
	if service == nil || !service.Address.Is4() {
		return to
	}
	for _, e := range service.Endpoints {
		if e.Port > 0 && (!to.IsValid() || e.Port < int(to.Port())) {
			to = netip.AddrPortFrom(service.Address, uint16(e.Port))
		}
	}
	return to
}

// insideRules are the rules that a network's namespace should have.
func (d *Driver) insideRules(r *record) firewall.Inside {
	in := firewall.Inside{Upstreams: map[netip.AddrPort]netip.AddrPort{}}
	for _, u := range r.Upstreams {
		in.Upstreams[dialled(u)] = d.services.destination(plugins.ServiceName{Namespace: cmp.Or(u.Namespace, r.Namespace, defaultNamespace), Name: u.Service})
	}
	for _, p := range r.Ports {
		if p.Loopback {
			in.Loopback = append(in.Loopback, uint16(cmp.Or(p.To, p.HostPort)))
		}
	}
	return in
}

// ruleInside updates the firewall rules inside a network's own namespace. Most networks never have any.
func (d *Driver) ruleInside(n *network) error {
	in := d.insideRules(n.record)
	if maps.Equal(in.Upstreams, n.inside.Upstreams) && slices.Equal(in.Loopback, n.inside.Loopback) {
		return nil
	}
	err := netns.Within(d.files.namespace(n.id), func() error {
		if err := in.Install(); err != nil {
			return err
		}
		if err := sysctl("net/ipv4/conf/all/route_localnet", "1"); err != nil {
			return err
		}
		if len(n.inside.Upstreams) > 0 {
			// on an error, the entries expire eventually
			_, _ = netlink.ConntrackDeleteFilters(netlink.ConntrackTable, unix.AF_INET, movedUpstreams{n.inside, in})
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("rules for upstreams and loopback ports: %w", err)
	}
	n.inside = in
	return nil
}

// movedUpstreams is a conntrack filter for the UDP flows of upstreams whose destination has changed.
type movedUpstreams struct{ was, now firewall.Inside }

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (m movedUpstreams) MatchConntrackFlow(f *netlink.ConntrackFlow) bool {
	for from, to := range m.was.Upstreams {
		if f.Forward.Protocol == unix.IPPROTO_UDP && f.Forward.DstPort == from.Port() && m.now.Upstreams[from] != to {
			return true
		}
	}
	return false
}

// maxFollowing bounds the threads that change the rules of networks at once.
const maxFollowing = 16

// followUpstreams points all upstreams at their services' current addresses. reconcile retries failures.
func (d *Driver) followUpstreams() {
	var ids []string
	d.mu.Lock()
	for id, n := range d.networks {
		if r := n.record; r != nil && (len(r.Upstreams) > 0 || slices.ContainsFunc(r.Ports, func(p plugins.PublishedPort) bool { return p.Loopback })) {
			ids = append(ids, id)
		}
	}
	d.mu.Unlock()
	var all errgroup.Group
	all.SetLimit(maxFollowing)
	for _, id := range ids {
		all.Go(func() error {
			n := d.lockNetwork(id)
			defer d.unlockNetwork(n)
			if n.record == nil || !netns.Exists(d.files.namespace(id)) {
				return nil
			}
			if err := d.ruleInside(n); err != nil {
				d.logRepairError(id, err)
			}
			return nil
		})
	}
	_ = all.Wait() // errors are logged
}

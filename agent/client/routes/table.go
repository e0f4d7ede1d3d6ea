package routes

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// takenPorts returns the ingress ports that jobs occupy, each with the name of its owner.
func (m *Manager) takenPorts(tasks map[int]TaskPort) map[int]string {
	taken := map[int]string{}
	for _, port := range m.cfg.Ports {
		if owner, has := tasks[port]; has {
			taken[port] = fmt.Sprintf("job %q", owner.JobID)
		} else if service, has := m.catalog.NodePorts[port]; has {
			taken[port] = fmt.Sprintf("the node port of service %q", service)
		}
	}
	return taken
}

// table is the routing table of this node, which is changed in place.
type table struct {
	routing.Table
	cfg Config
	// changes are those that the proxy lacks. They do not suffice until isSent is set.
	changes routing.Changes
	isSent  bool
	// doubtful has the services with an instance that may be private, as the catalogue lists them. Their rows depend on the node's ports.
	doubtful map[string]*routing.Service
	// tasks are the ports that those rows were last filtered by, unless isUnfiltered is set.
	tasks        map[int]TaskPort
	isUnfiltered bool
}

func newTable(cfg Config) *table {
	return &table{cfg: cfg, doubtful: map[string]*routing.Service{}, Table: routing.Table{
		Services: map[string]*routing.Service{}, KeyPairs: map[string]*routing.KeyPair{}, Challenges: map[string]*routing.Challenge{},
		Users: map[string]*routing.Users{}, Redirecting: map[string]bool{},
	}}
}

// unsent returns the changes for the proxy.
func (t *table) unsent() *routing.Changes {
	if !t.isSent {
		return nil
	}
	return &t.changes
}

func (t *table) markSent(hasArrived bool) { t.changes, t.isSent = routing.Changes{}, hasArrived }

// apply takes an update. The proxy must get it before the next, and after followPorts.
func (t *table) apply(u *Update) {
	t.Entries, t.AccessLog, t.Logins = u.Entries, u.Settings.AccessLog, u.Logins
	t.changes.Added, t.changes.Removed = u.Added, u.Removed
	t.isUnfiltered = true
	for key, s := range u.Services {
		delete(t.doubtful, key)
		if s != nil && slices.ContainsFunc(s.Instances, mayBePrivate) {
			t.doubtful[key] = s
		} else {
			t.setService(key, s)
		}
	}
	for host, certificate := range u.Certificates {
		t.setCertificate(host, cmp.Or(certificate, &msg.CatalogCertificate{}))
	}
	t.TrustedProxies = nil
	for _, text := range u.Settings.TrustedProxies {
		if prefix, err := model.ParseAddressRange(text); err == nil { // the leader has already validated the range
			t.TrustedProxies = append(t.TrustedProxies, prefix)
		}
	}
}

func (t *table) setService(key string, s *routing.Service) {
	t.changes.Services = append(t.changes.Services, key)
	t.Services[key] = s
	if s == nil {
		delete(t.Services, key)
	}
}

func (t *table) setCertificate(host string, c *msg.CatalogCertificate) {
	t.changes.Redirecting = t.changes.Redirecting || t.Redirecting[host] != c.Redirects
	t.Redirecting[host] = true
	if !c.Redirects {
		delete(t.Redirecting, host)
	}
	if c.Challenge != t.Challenges[host] {
		t.changes.Hosts = append(t.changes.Hosts, host)
	}
	t.Challenges[host] = c.Challenge
	if c.Challenge == nil {
		delete(t.Challenges, host)
	}
}

// followPorts updates what depends on the ports of the node's tasks, and reports whether that has changed.
func (t *table) followPorts(u *Update, tasks map[int]TaskPort) (changed bool) {
	if !t.isUnfiltered && maps.Equal(tasks, t.tasks) {
		return false
	}
	t.tasks, t.isUnfiltered = tasks, false
	owners := t.owners(u)
	for key, listed := range t.doubtful {
		namespace, _, _ := strings.Cut(key, "/")
		s, had := t.withoutPrivate(listed, namespace, owners), t.Services[key]
		if had == nil || !had.AwaitedUntil.Equal(s.AwaitedUntil) || !slices.Equal(had.Instances, s.Instances) {
			t.setService(key, s)
			changed = true
		}
	}
	if owners != nil && !slices.ContainsFunc(u.Entries, (*routing.Entry).AsksOutside) {
		owners = nil
	}
	if !reflect.DeepEqual(owners, t.Owners) {
		t.Owners, changed = owners, true
	}
	return changed
}

// owners extends the catalogue's address owners with details that only this node knows: its bridge, all its addresses, and
// ports without a service.
func (t *table) owners(u *Update) *routing.Owners {
	if u.Owners == nil {
		return nil
	}
	o, self := *u.Owners, u.Machine
	o.Ranges = append(slices.Clip(o.Ranges), t.cfg.Bridge)
	o.Machines = maps.Clone(o.Machines)
	own, _ := net.InterfaceAddrs() // on an error, the catalogue still has the important addresses
	for _, a := range own {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			o.Machines[prefix.Addr()] = cmp.Or(o.Machines[prefix.Addr()], self)
		}
	}
	if floating, err := netip.ParseAddr(u.Settings.FloatingAddress); err == nil { // whoever holds it has the node ports
		o.Machines[floating] = self
	}
	o.Ports = maps.Clone(o.Ports)
	o.Ports[self] = maps.Clone(o.Ports[self])
	for port, task := range t.tasks {
		o.Ports[self][uint16(port)] = task.Namespace
	}
	return &o
}

func mayBePrivate(i routing.Instance) bool {
	return i.Claimed || model.NodeLocal(i.Address.Addr().WithZone(""))
}

// withoutPrivate drops service instances whose address is private to the node, unless a task of the same namespace owns that
// port. A job can register any address, so it could otherwise use the ingress to expose the node's local services, the cloud
// metadata service, or instances of other namespaces.
func (t *table) withoutPrivate(s *routing.Service, namespace string, owners *routing.Owners) *routing.Service {
	private := func(i routing.Instance) bool {
		address := i.Address.Addr().WithZone("")
		own := address.IsLoopback() && (t.cfg.Loopback || t.tasks[int(i.Address.Port())].Namespace == namespace)
		return model.NodeLocal(address) && !own || i.Claimed && owners.Foreign(namespace, i.Address)
	}
	if !slices.ContainsFunc(s.Instances, private) {
		return s
	}
	return &routing.Service{Instances: slices.DeleteFunc(slices.Clone(s.Instances), private), AwaitedUntil: s.AwaitedUntil}
}

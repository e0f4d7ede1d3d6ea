package catalog

import (
	"cmp"
	"maps"
	"net/netip"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/plugins"
)

// ingressView is the part of the node's service catalogue that the ingress proxy needs.
type ingressView struct {
	entries      map[string]*routing.Entry
	keys         []string // of entries, sorted
	certificates map[string]*msg.CatalogCertificate
	settings     msg.CatalogIngress
	logins       *routing.Logins // replaced at each change; nil if no route has a login
	// leadingTo has the entries by the services that they name. withLogin has those with a login.
	leadingTo map[plugins.ServiceName][]*routing.Entry
	withLogin map[*routing.Entry]bool

	// These have changed since the last update of the ingress.
	hasNewEntries, hasNewSettings bool
	changedHosts                  map[string]bool
	changedServices               map[plugins.ServiceName]bool

	// published is that update, or nil. The other fields sum up all so far: the entries in force, the services that lead to an address
	// that a job has set, and the services of the node ports.
	published *routes.Update
	inForce   map[*routing.Entry]bool
	claiming  map[plugins.ServiceName]bool
	nodePorts map[plugins.ServiceName][]int
}

func newIngressView() ingressView {
	return ingressView{
		entries: map[string]*routing.Entry{}, certificates: map[string]*msg.CatalogCertificate{},
		leadingTo: map[plugins.ServiceName][]*routing.Entry{}, withLogin: map[*routing.Entry]bool{},
		changedHosts: map[string]bool{}, changedServices: map[plugins.ServiceName]bool{},
		inForce: map[*routing.Entry]bool{}, claiming: map[plugins.ServiceName]bool{}, nodePorts: map[plugins.ServiceName][]int{},
	}
}

// servicesOf returns the services that an entry names, for requests or for forward authentication.
func servicesOf(e *routing.Entry) []plugins.ServiceName {
	names := seq.Map(e.Services(), func(name string) plugins.ServiceName {
		return plugins.ServiceName{Namespace: e.ServiceNamespace(), Name: name}
	})
	if auth := e.Route.ForwardAuth; auth != nil {
		if name, _ := auth.Service(); name != "" {
			seq.AddOnce(&names, plugins.ServiceName{Namespace: e.Namespace, Name: name})
		}
	}
	return names
}

func (v *ingressView) removeEntry(key string) {
	e := v.entries[key]
	if e == nil {
		return
	}
	at, _ := slices.BinarySearch(v.keys, key)
	v.keys = slices.Delete(v.keys, at, at+1)
	delete(v.entries, key)
	delete(v.withLogin, e)
	for _, name := range servicesOf(e) {
		v.changedServices[name] = true
		v.leadingTo[name] = slices.DeleteFunc(v.leadingTo[name], func(other *routing.Entry) bool { return other == e })
		if len(v.leadingTo[name]) == 0 {
			delete(v.leadingTo, name)
		}
	}
}

func (v *ingressView) addEntry(key string, e *routing.Entry) {
	at, _ := slices.BinarySearch(v.keys, key)
	v.keys = slices.Insert(v.keys, at, key)
	v.entries[key] = e
	if e.Route.Login != nil {
		v.withLogin[e] = true
	}
	for _, name := range servicesOf(e) {
		v.changedServices[name] = true
		v.leadingTo[name] = append(v.leadingTo[name], e)
	}
}

func (v *ingressView) apply(u *msg.CatalogUpdate) {
	for _, r := range u.Routes {
		v.hasNewEntries = true
		v.removeEntry(r.Key)
		if r.Entry != nil && r.Entry.Route != nil {
			v.addEntry(r.Key, r.Entry)
		}
	}
	for _, c := range u.Certificates {
		v.certificates[c.Host], v.changedHosts[c.Host] = c, true
		if c.KeyIndex == 0 && c.Challenge == nil {
			delete(v.certificates, c.Host)
		}
	}
	if u.Ingress != nil {
		v.settings = *u.Ingress
	}
	if u.Logins != nil {
		v.logins = changedLogins(cmp.Or(v.logins, &routing.Logins{}), u.Logins)
	}
	v.hasNewSettings = v.hasNewSettings || u.Ingress != nil || u.Logins != nil
}

func changedLogins(before *routing.Logins, change *msg.CatalogLogins) *routing.Logins {
	next := &routing.Logins{Keys: before.Keys, Members: map[string]string{}}
	if len(change.Keys) > 0 {
		next.Keys = change.Keys
	}
	maps.Copy(next.Members, before.Members)
	maps.Copy(next.Members, change.Members)
	maps.DeleteFunc(next.Members, func(_, rights string) bool { return rights == "" })
	return next
}

// addTo adds the view to a full update. ACME challenges are left out, because they will have ended by the time the saved update is read.
func (v *ingressView) addTo(u *msg.CatalogUpdate) {
	u.Ingress = new(v.settings)
	if v.logins != nil {
		u.Logins = &msg.CatalogLogins{Keys: v.logins.Keys, Members: v.logins.Members}
	}
	for key, e := range v.entries {
		u.Routes = append(u.Routes, &msg.CatalogRoute{Key: key, Entry: e})
	}
	for host, c := range v.certificates {
		u.Certificates = append(u.Certificates, &msg.CatalogCertificate{Host: host, KeyIndex: c.KeyIndex, Redirects: c.Redirects})
	}
}

// routes returns the next update of the ingress, or nil if nothing has changed for it. It follows a call of update.
func (v *view) routes() *routes.Update {
	in := &v.ingress
	last := cmp.Or(in.published, &routes.Update{})
	u := &routes.Update{Full: in.published == nil, Entries: last.Entries, Settings: in.settings, Logins: in.logins}
	if in.hasNewEntries {
		in.followEntries(u)
	}
	for host := range in.changedHosts {
		seq.Put(&u.Certificates, host, in.certificates[host])
	}
	for name := range in.changedServices {
		v.followService(name, u)
	}
	for name, ports := range in.nodePorts {
		for _, port := range ports {
			seq.Put(&u.NodePorts, port, name.Name)
		}
	}
	if len(in.claiming) > 0 || slices.ContainsFunc(u.Entries, (*routing.Entry).AsksOutside) {
		u.Owners, u.Machine = v.owners()
	}
	hasNewRows := len(u.Added)+len(u.Removed)+len(u.Services)+len(u.Certificates) > 0
	hasNewAddresses := !maps.Equal(last.NodePorts, u.NodePorts) || !reflect.DeepEqual(last.Owners, u.Owners)
	isNew := u.Full || in.hasNewSettings || hasNewRows || hasNewAddresses
	in.hasNewEntries, in.hasNewSettings = false, false
	in.changedHosts, in.changedServices = map[string]bool{}, map[plugins.ServiceName]bool{}
	if !isNew {
		return nil
	}
	in.published = u
	return u
}

// followEntries finds the entries that are in force. It looks at all, because a route can guard or block others.
func (v *ingressView) followEntries(u *routes.Update) {
	before := u.Entries
	u.Entries = routing.InForce(seq.Map(v.keys, func(key string) *routing.Entry { return v.entries[key] }))
	for _, e := range before {
		v.inForce[e] = false
	}
	for _, e := range u.Entries {
		if _, had := v.inForce[e]; !had {
			u.Added = append(u.Added, e)
		}
		v.inForce[e] = true
	}
	for _, e := range seq.Select(before, func(e *routing.Entry) bool { return !v.inForce[e] }) {
		u.Removed = append(u.Removed, e)
		delete(v.inForce, e)
	}
}

// followService adds to an update what a change of a service, or of the routes to it, means for the ingress.
func (v *view) followService(name plugins.ServiceName, u *routes.Update) {
	in := &v.ingress
	delete(in.nodePorts, name)
	for _, e := range cmp.Or(v.services[name], &service{}).endpoints {
		if e.Route.NodePort != 0 {
			in.nodePorts[name] = append(in.nodePorts[name], e.Route.NodePort)
		}
	}
	delete(in.claiming, name)
	var routed *routing.Service
	if len(in.leadingTo[name]) > 0 {
		routed = v.instances(name)
		if slices.ContainsFunc(routed.Instances, func(i routing.Instance) bool { return i.Claimed }) {
			in.claiming[name] = true
		}
	}
	if routed != nil || in.hasNewEntries { // otherwise no route has led to it before either
		seq.Put(&u.Services, routing.Key(name.Namespace, name.Name), routed)
	}
	v.followRoutedPorts(name)
}

// instances lists the ready instances of a service that this node can reach.
func (v *view) instances(name plugins.ServiceName) *routing.Service {
	out := &routing.Service{AwaitedUntil: v.awaited[name]}
	s := v.services[name]
	if s == nil {
		return out
	}
	endpoints := v.endpoints(name, s)
	best := v.bestRanks(endpoints)
	for _, id := range seq.SortedKeys(endpoints) {
		e := endpoints[id]
		address := v.target(e)
		failsOver := e.Failover && best[e.Route.VirtualPort] == rankFailover
		if (e.Ready || failsOver) && address.Port() != 0 {
			out.Instances = append(out.Instances, routing.Instance{
				ID: id, JobID: e.JobID, Address: address, VirtualPort: e.Route.VirtualPort, Weight: max(e.Route.Weight, 1), Canary: e.Canary,
				Standby: v.rank(e) < rankFailover || e.Route.PreferLocal && e.NodeID != v.self, Claimed: s.claimed(e),
			})
		}
	}
	return out
}

// target returns the address at which this node reaches an endpoint. It is invalid if there is none.
func (v *view) target(e *msg.CatalogEndpoint) netip.AddrPort {
	if direct := v.direct(e); direct.IsValid() {
		return direct
	}
	text := e.Route.Remote
	if e.NodeID == v.self {
		text = e.Route.Local
	}
	address, _ := netip.ParseAddrPort(text)
	return address
}

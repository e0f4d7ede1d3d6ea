package proxy

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// table is a routing.Table made ready for requests. Its maps are never changed.
type table struct {
	*routing.Table
	matcher      *routing.Matcher
	routes       map[*routing.Entry]*route
	byKey        map[string]*route
	meters       map[Labels]*meter
	endpoints    map[target]*endpoint
	certificates map[string]*certificate
	listeners    map[string]*certificate // see listenerCertificates
	// accounts holds the parsed user lists. Routes that take their users from the same Steppe variable share one entry.
	accounts map[*routing.Users]accounts
	// loginPage and passes are nil unless a route has a login. loginHosts has the hosts of those routes.
	loginPage  *route
	passes     *passes
	loginHosts map[string]bool
	// replaced is closed when a newer table replaces this one.
	replaced chan struct{}
}

// route is a routing entry with the data derived from it. It is immutable.
type route struct {
	*model.Route
	*routeState
	sources
	entry *routing.Entry
	key   string // identifies the route's routeState
	meter *meter

	allow []netip.Prefix
	// listed are the users that the route defines inline. stored are the users from the Steppe variable that the route refers to.
	listed, stored accounts
	authURL        *url.URL
	// used are the endpoints of its instances.
	used []*endpoint
	// awaitedUntil is the latest AwaitedUntil of its services.
	awaitedUntil time.Time
}

// sources are the parts of the routing table, other than the route's own entry, that a route was built from. The route is
// rebuilt when they change.
type sources struct {
	service, authService *routing.Service
	users                *routing.Users
}

// routeState is the state of a route that survives changes to its settings or instances.
type routeState struct {
	// id identifies the route in the limiter.
	id                     uint64
	instances, authServers balancer
	// credit is the counter for the weighted round robin among routes that match equally well.
	credit int
	// held counts the requests that wait for an instance to start. wantedAt is when the proxy last asked the agent to start one.
	held     atomic.Int64
	wantedAt atomic.Pointer[time.Time]
}

var lastRouteID atomic.Uint64

func (t *table) trusts(address netip.Addr) bool { return inRanges(t.TrustedProxies, address) }

func inRanges(ranges []netip.Prefix, address netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(r netip.Prefix) bool { return r.Contains(address) })
}

// compiler builds a table, and reuses the unchanged parts of the previous one.
type compiler struct {
	*Proxy
	old, next *table
}

func (p *Proxy) compile(old *table, t *routing.Table) *table {
	next := &table{
		Table: t, matcher: old.matcher, certificates: p.parseCertificates(old.certificates, t.KeyPairs),
		routes: make(map[*routing.Entry]*route, len(t.Entries)), byKey: make(map[string]*route, len(t.Entries)),
		meters: map[Labels]*meter{}, endpoints: map[target]*endpoint{}, accounts: map[*routing.Users]accounts{}, replaced: make(chan struct{}),
	}
	if !slices.Equal(old.Entries, t.Entries) {
		next.matcher = routing.NewMatcher(t.Entries)
	}
	next.listeners = listenerCertificates(t.Entries, next.certificates)
	c := compiler{p, old, next}
	for _, e := range t.Entries { // unchanged routes first, so that no new route inherits their runtime state
		if r := old.routes[e]; r != nil && r.sources == c.sourcesOf(r) && len(e.Earlier) == 0 {
			c.add(r)
		}
	}
	for _, e := range t.Entries {
		if next.routes[e] == nil {
			c.add(c.route(e))
		}
	}
	next.prepareLogins(old)
	return next
}

func (c compiler) add(r *route) {
	c.next.routes[r.entry] = r
	c.next.byKey[r.key] = r
	c.next.meters[r.meter.Labels] = r.meter
	if r.users != nil {
		c.next.accounts[r.users] = r.stored
	}
	for _, e := range r.used {
		c.next.endpoints[e.target] = e
	}
}

// sourcesOf looks up the data that a route depends on in the new routing table.
func (c compiler) sourcesOf(r *route) sources {
	e := r.entry
	s := sources{service: c.next.Services[routing.Key(e.ServiceNamespace(), e.Service)]}
	if r.ForwardAuth != nil {
		name, _ := r.ForwardAuth.Service()
		s.authService = c.next.Services[routing.Key(e.Namespace, name)]
	}
	if variable := e.UsersVariable(); variable != "" {
		s.users = c.next.Users[routing.Key(e.Namespace, variable)]
	}
	return s
}

func (c compiler) route(e *routing.Entry) *route {
	r := &route{Route: e.Route, entry: e}
	r.sources = c.sourcesOf(r)
	r.key = fmt.Sprintf("%q %v %q", []string{e.Namespace, e.JobID, e.Service, e.Port, e.Host, r.Path}, r.Exact, r.MatchHeaders)
	for c.next.byKey[r.key] != nil {
		r.key += "+"
	}
	if old := c.old.byKey[r.key]; old != nil {
		r.routeState = old.routeState
	} else {
		r.routeState = &routeState{id: lastRouteID.Add(1)}
	}
	labels := Labels{e.Namespace, e.JobID, e.Service, e.Host, cmp.Or(e.PartOf, r.Path)}
	r.meter = cmp.Or(c.next.meters[labels], c.old.meters[labels], &meter{Metrics: Metrics{Labels: labels, Serial: lastRouteID.Add(1)}})
	for _, text := range r.Allow {
		if allowed, err := model.ParseAddressRange(text); err == nil { // admission rejects invalid ranges; here they match nobody
			r.allow = append(r.allow, allowed)
		}
	}
	c.setAccounts(r)
	c.leaving = slices.Concat(c.leaving, r.instances.set(c.instancesOf(r)), r.authServers.set(c.authServersOf(r)))
	return r
}

// setAccounts sets a route's accounts. It reuses unchanged ones, so that their cached password checks survive.
func (c compiler) setAccounts(r *route) {
	if r.BasicAuth == nil {
		return
	}
	if old := c.old.byKey[r.key]; old != nil && old.BasicAuth != nil && slices.Equal(old.BasicAuth.Users, r.BasicAuth.Users) {
		r.listed = old.listed
	} else {
		r.listed = accountsOf(r.BasicAuth.Users)
	}
	switch {
	case r.users == nil:
	case c.next.accounts[r.users] != nil:
		r.stored = c.next.accounts[r.users]
	case c.old.accounts[r.users] != nil:
		r.stored = c.old.accounts[r.users]
	default:
		r.stored = accountsOf(r.users.Lines)
	}
}

// instancesOf returns a route's instances, and sets the route's awaitedUntil.
func (c compiler) instancesOf(r *route) []candidate {
	if r.Redirect != nil {
		return nil
	}
	if r.entry.LeadsToAgent() {
		agent := target{address: RegistrySocket, protocol: model.RouteHTTP, unix: true}
		return []candidate{{routing.Instance{ID: r.entry.JobID, Weight: 1}, c.endpoint(r, agent)}}
	}
	var list []candidate
	for _, name := range r.entry.Services() {
		service := cmp.Or(c.next.Services[routing.Key(r.entry.ServiceNamespace(), name)], &routing.Service{})
		if service.AwaitedUntil.After(r.awaitedUntil) {
			r.awaitedUntil = service.AwaitedUntil
		}
		for _, in := range service.Instances {
			if r.entry.LeadsTo(in.ID, in.JobID, in.VirtualPort) {
				to := target{address: in.Address.String(), protocol: cmp.Or(r.Protocol, model.RouteHTTP), serverName: r.TLSServerName}
				list = append(list, candidate{in, c.endpoint(r, to)})
			}
		}
	}
	return list
}

// authServersOf returns a route's authentication servers, and sets the route's authURL.
func (c compiler) authServersOf(r *route) []candidate {
	if r.ForwardAuth == nil {
		return nil
	}
	u, err := url.Parse(r.ForwardAuth.URL)
	if err != nil {
		c.log.Error("the URL of a forward authentication is not valid, so its route refuses all requests", "host", r.entry.Host, "job", r.entry.JobID)
		return nil
	}
	r.authURL = u
	port := u.Port()
	if port == "" {
		port = defaultPort(u.Scheme)
	}
	if name, _ := r.ForwardAuth.Service(); name == "" {
		to := target{address: net.JoinHostPort(u.Hostname(), port), protocol: u.Scheme, serverName: u.Hostname(), author: r.entry.Namespace}
		return []candidate{{endpoint: c.endpoint(r, to)}}
	}
	if r.authService == nil {
		return nil
	}
	all := r.authService.Instances
	onePort := !slices.ContainsFunc(all, func(in routing.Instance) bool { return in.VirtualPort != all[0].VirtualPort })
	var list []candidate
	for _, in := range all {
		if strconv.Itoa(in.VirtualPort) == port || u.Port() == "" && onePort {
			list = append(list, candidate{in, c.endpoint(r, target{address: in.Address.String(), protocol: u.Scheme})})
		}
	}
	return list
}

func (c compiler) endpoint(r *route, to target) *endpoint {
	e := cmp.Or(c.next.endpoints[to], c.old.endpoints[to])
	if e == nil {
		e = &endpoint{target: to, table: &c.table}
	}
	c.next.endpoints[to] = e
	r.used = append(r.used, e)
	return e
}

func defaultPort(scheme string) string {
	if scheme == "https" {
		return "443"
	}
	return "80"
}

package proxy

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// shared holds values that several routes may use, until the last of them has left.
type shared[K comparable, V any] map[K]*sharedValue[V]

type sharedValue[V any] struct {
	value V
	users int
}

func (s shared[K, V]) take(key K, create func() V) V {
	if s[key] == nil {
		s[key] = &sharedValue[V]{value: create()}
	}
	s[key].users++
	return s[key].value
}

// release reports whether the value has had no other user.
func (s shared[K, V]) release(key K) (wasLast bool) {
	s[key].users--
	if s[key].users > 0 {
		return false
	}
	delete(s, key)
	return true
}

// source is a service or a variable of users, by its routing.Key.
type source struct {
	key     string
	isUsers bool
}

// sourcesOf lists what a route is built from, besides its entry.
func sourcesOf(e *routing.Entry) []source {
	all := seq.Map(e.Services(), func(name string) source { return source{key: routing.Key(e.ServiceNamespace(), name)} })
	if auth := e.Route.ForwardAuth; auth != nil {
		name, _ := auth.Service()
		all = append(all, source{key: routing.Key(e.Namespace, name)})
	}
	if variable := e.UsersVariable(); variable != "" {
		all = append(all, source{routing.Key(e.Namespace, variable), true})
	}
	return all
}

// compiler builds a table from the previous one.
type compiler struct {
	*Proxy
	old, next *table
}

// compile returns the table for t, and the routes of the old one that it has replaced or dropped.
func (p *Proxy) compile(old *table, t *routing.Table, changes *routing.Changes) (next *table, stale []*route) {
	next = &table{
		Table: t, matcher: old.matcher, certificates: p.parseCertificates(old.certificates, t.KeyPairs, changes.Hosts),
		routes: maps.Clone(old.routes), byKey: maps.Clone(old.byKey), replaced: make(chan struct{}),
	}
	if changed := slices.Concat(changes.Added, changes.Removed); len(changed) > 0 {
		next.matcher = old.matcher.With(t.Entries, changed)
	}
	next.listeners = listenerCertificates(t.Entries, next.certificates)
	c := compiler{p, old, next}
	stale = seq.Map(changes.Removed, c.remove)
	for e := range c.readersOf(changes) {
		stale = append(stale, old.routes[e])
		c.add(c.route(e, old.routes[e].key))
	}
	for _, e := range changes.Added {
		key := fmt.Sprintf("%q %v %q", []string{e.Namespace, e.JobID, e.Service, e.Port, e.Host, e.Route.Path}, e.Route.Exact, e.Route.MatchHeaders)
		for next.byKey[key] != nil {
			key += "+"
		}
		c.add(c.route(e, key))
	}
	next.prepareLogins(old)
	return next, stale
}

// readersOf returns the entries whose services or users have changed.
func (c compiler) readersOf(changes *routing.Changes) map[*routing.Entry]bool {
	all := map[*routing.Entry]bool{}
	for _, key := range changes.Services {
		maps.Copy(all, c.readers[source{key: key}])
	}
	for _, key := range changes.Users {
		maps.Copy(all, c.readers[source{key, true}])
	}
	return all
}

func (c compiler) add(r *route) {
	c.next.routes[r.entry] = r
	c.next.byKey[r.key] = r
	for _, s := range sourcesOf(r.entry) {
		if c.readers[s] == nil {
			c.readers[s] = map[*routing.Entry]bool{}
		}
		c.readers[s][r.entry] = true
	}
}

func (c compiler) remove(e *routing.Entry) *route {
	r := c.old.routes[e]
	delete(c.next.routes, e)
	delete(c.next.byKey, r.key)
	for _, s := range sourcesOf(e) {
		delete(c.readers[s], e)
		if len(c.readers[s]) == 0 {
			delete(c.readers, s)
		}
	}
	return r
}

// release gives up what a route of an earlier table has shared with others.
func (p *Proxy) release(r *route) {
	p.meters.release(r.meter.Labels)
	if r.users != nil {
		p.accounts.release(r.users)
	}
	for _, e := range r.used {
		if p.endpoints.release(e.target) {
			e.close()
		}
	}
}

// route builds a route, with the runtime state that its key has had.
func (c compiler) route(e *routing.Entry, key string) *route {
	r := &route{Route: e.Route, entry: e, key: key}
	if old := c.old.byKey[r.key]; old != nil {
		r.routeState = old.routeState
	} else {
		r.routeState = &routeState{id: lastRouteID.Add(1)}
	}
	labels := Labels{e.Namespace, e.JobID, e.Service, e.Host, cmp.Or(e.PartOf, r.Path)}
	r.meter = c.meters.take(labels, func() *meter { return &meter{Metrics: Metrics{Labels: labels, Serial: lastRouteID.Add(1)}} })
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
	if variable := r.entry.UsersVariable(); variable != "" {
		r.users = c.next.Users[routing.Key(r.entry.Namespace, variable)]
	}
	if r.users != nil {
		r.stored = c.accounts.take(r.users, func() accounts { return accountsOf(r.users.Lines) })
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
	name, _ := r.ForwardAuth.Service()
	if name == "" {
		to := target{address: net.JoinHostPort(u.Hostname(), port), protocol: u.Scheme, serverName: u.Hostname(), author: r.entry.Namespace}
		return []candidate{{endpoint: c.endpoint(r, to)}}
	}
	all := cmp.Or(c.next.Services[routing.Key(r.entry.Namespace, name)], &routing.Service{}).Instances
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
	e := c.endpoints.take(to, func() *endpoint { return &endpoint{target: to, table: &c.table} })
	r.used = append(r.used, e)
	return e
}

func defaultPort(scheme string) string {
	if scheme == "https" {
		return "443"
	}
	return "80"
}

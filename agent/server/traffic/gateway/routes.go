package gateway

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

// route is an HTTPRoute or GRPCRoute.
type route struct {
	*object[routeSpec]
	// parents are the references to Steppe's Gateways.
	parents []*parent
	// refusal keeps all of the route from being served, and badRef one of its backends.
	refusal, badRef problem
	// unread is set if it was refused before its backends were looked up.
	unread bool
	// lacks lists what else is not served as written.
	lacks   []string
	entries []*routing.Entry
}

type parent struct {
	ref     reference
	refusal problem
	hosts   []string // those that are to be served
}

// site says how the listeners of a route serve one of its hosts.
type site struct {
	plain, secure bool
	certificate   kube.Key
	// generated is set for the name of a Gateway, which, like other names below the cluster's domain, needs no entry in route_hosts.
	generated bool
}

func (r *route) id() model.NamespacedID {
	return model.NamespacedID{Namespace: r.row.Key.Namespace, ID: routing.ObjectID(r.row.Key.Kind, r.row.Key.Name)}
}

func (p *pass) judgeRoute(o *object[routeSpec]) *route {
	r := &route{object: o}
	sites, attached := map[string]site{}, map[*listener]bool{}
	for _, ref := range o.Spec.ParentRefs {
		key := ref.key(kube.Key{Namespace: o.row.Key.Namespace, Group: kube.Gateway, Kind: gatewayKind})
		if g := p.gateways[key]; g != nil {
			ref.Group, ref.Kind = &key.Group, key.Kind
			r.parents = append(r.parents, p.attach(r, ref, g, sites, attached))
		}
	}
	if len(r.parents) == 0 {
		return r
	}
	hosts := max(1, len(sites)) // without any, its rules are still read for the status
	if r.refusal = p.reserve(r, size{entries: hosts * r.entriesPerHost()}); r.refusal.exists() {
		r.unread = true
		return r
	}
	rules, bytes := p.readRules(r), 0
	for _, rule := range rules {
		bytes += len(sites) * rule.Msgsize()
	}
	if !r.refusal.exists() {
		r.refusal = p.reserve(r, size{bytes: bytes})
	}
	if r.refusal.exists() {
		return r
	}
	for l := range attached {
		l.attached++
	}
	for _, host := range seq.SortedKeys(sites) {
		for _, rule := range rules {
			r.entries = append(r.entries, p.entry(r, rule, host, sites[host]))
		}
	}
	return r
}

// size measures entries.
type size struct{ entries, bytes int }

// Limits of a namespace's entries. A small object can make a thousand, and every server and node keeps them all.
const maxEntries, maxBytes = 10_000, 16 << 20

// maxRouteBytes limits the entries of one object, which each of its changes writes to the log.
const maxRouteBytes = 2 << 20

// entriesPerHost is the most that the rules can make.
func (r *route) entriesPerHost() (n int) {
	for _, rule := range r.Spec.Rules {
		n += max(1, len(rule.Matches)) * max(1, len(rule.BackendRefs))
	}
	return max(1, n)
}

// reserve counts a route's entries against its namespace, or says why there is no room.
func (p *pass) reserve(r *route, more size) problem {
	used := p.used[r.row.Key.Namespace]
	used = size{used.entries + more.entries, used.bytes + more.bytes}
	switch {
	case more.entries > model.MaxJobRoutes || more.bytes > maxRouteBytes:
		return unsupported("Its hosts, matches and backends make more than %d routes or %d MiB: divide it, or use a wildcard.",
			model.MaxJobRoutes, maxRouteBytes>>20)
	case used.entries > maxEntries || used.bytes > maxBytes:
		return unsupported("With the older objects of its namespace, its hosts, matches and backends make more than %d routes or %d MiB: "+
			"delete some, or use wildcards.", maxEntries, maxBytes>>20)
	}
	p.used[r.row.Key.Namespace] = used
	return problem{}
}

// attach adds the listeners that take a route through one of its references, and their hosts.
func (p *pass) attach(r *route, ref reference, g *gateway, sites map[string]site, attached map[*listener]bool) *parent {
	out := &parent{ref: ref}
	named := seq.Select(g.listeners, func(l *listener) bool {
		return cmp.Or(ref.SectionName, l.Name) == l.Name && cmp.Or(ref.Port, l.Port) == l.Port
	})
	willing := seq.Select(named, func(l *listener) bool { return p.admits(g, l, r.row.Key) })
	fitting := seq.Select(willing, func(l *listener) bool { return len(g.hostsOf(l, r.Spec.Hostnames)) > 0 })
	switch {
	case len(named) == 0:
		out.refusal = problemf("NoMatchingParent", "The Gateway has no listener of that sectionName and port.")
	case len(willing) == 0:
		out.refusal = problemf("NotAllowedByListeners", "No listener takes it: see the Gateway's status and allowedRoutes.")
	case len(fitting) == 0:
		out.refusal = problemf("NoMatchingListenerHostname", "No listener has one of its hostnames.")
	}
	for _, l := range fitting {
		attached[l] = true
		if l.badCertificate.exists() {
			r.lack("The listener %s does not serve it until its certificate is valid.", l.Name)
			continue
		}
		add := func(host string, certificate kube.Key, generated bool) {
			s := sites[host]
			sites[host] = site{s.plain || !l.secure(), s.secure || l.secure(), cmp.Or(s.certificate, certificate), s.generated || generated}
			out.hosts = append(out.hosts, host)
		}
		for _, host := range g.hostsOf(l, r.Spec.Hostnames) {
			add(host, l.certificate, false)
			if host == model.AnyHost && g.name != "" {
				add(g.name, kube.Key{}, true)
			}
		}
	}
	return out
}

// entry returns a copy of a rule's entry for one host.
func (p *pass) entry(r *route, rule *routing.Entry, host string, s site) *routing.Entry {
	e := &routing.Entry{Service: rule.Service, Host: host, Route: new(*rule.Route), Gateway: new(*rule.Gateway)}
	e.Route.HTTPS, e.Route.Certificate = model.HTTPSOptional, s.certificate.VariablePath()
	if s.certificate.Namespace != r.row.Key.Namespace {
		e.Gateway.CertificateNamespace = s.certificate.Namespace
	}
	if !s.secure {
		e.Route.HTTPS = model.HTTPSOff
		e.Route.MatchHeaders = with(e.Route.MatchHeaders, routing.MatchScheme, "http")
	} else if !s.plain {
		e.Route.MatchHeaders = with(e.Route.MatchHeaders, routing.MatchScheme, "https")
	}
	if err := model.CheckHost(host); err != nil {
		e.Problem = err.Error()
	} else if ns := p.snap.Namespace(r.row.Key.Namespace); ns != nil && !s.generated {
		e.Problem = p.owners.Violation(ns, e)
	}
	if above := p.loginAbove(r.row.Key.Namespace, e); above != nil && e.Problem == "" {
		e.Problem = fmt.Sprintf("%s%s would get around the login of %s: make it an open path of that login", host, e.Route.Path, above.Owner())
	}
	return e
}

// loginAbove returns the route whose login an entry would take a path from, or nil.
func (p *pass) loginAbove(namespace string, e *routing.Entry) *routing.Entry {
	if !p.snap.HasLogins() {
		return nil
	}
	if p.served == nil {
		p.served = routing.NewMatcher(routing.InForce(slices.Collect(p.snap.Routes())))
	}
	if above := p.served.LoginAbove(e); above != nil && above.Namespace == namespace {
		return above
	}
	return nil
}

// with returns a copy of a map with one more key.
func with(values map[string]string, key, value string) map[string]string {
	out := map[string]string{}
	maps.Copy(out, values)
	out[key] = value
	return out
}

// accepted returns why a route is not served through a parent, or else the problems of the parts that are not. stored are its entries.
func (r *route) accepted(through *parent, stored []*routing.Entry) (refusal problem, lacks []string) {
	if refusal = cmp.Or(through.refusal, r.refusal); refusal.exists() {
		return refusal, nil
	}
	stored = seq.Select(stored, func(e *routing.Entry) bool { return slices.Contains(through.hosts, e.Host) })
	lacks = slices.Clone(r.lacks)
	for _, e := range stored {
		if !e.Served() {
			seq.AddOnce(&lacks, e.Problem+".")
		}
	}
	if len(stored) > 0 && !slices.ContainsFunc(stored, (*routing.Entry).Served) {
		return problemf("HostnameConflict", "It is not served: %s.", stored[0].Problem), nil
	}
	return problem{}, lacks
}

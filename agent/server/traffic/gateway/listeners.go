package gateway

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

// certificateOption, as "auto" among the TLS options of a listener, has the cluster get the certificates of its hosts.
const certificateOption = "steppe.io/certificate"

// gateway is a Gateway of one of Steppe's classes.
type gateway struct {
	*object[gatewaySpec]
	refusal   problem
	listeners []*listener
	// name is its own host below the cluster's domain, or "". All Gateways share the nodes' addresses, so only this name tells
	// apart those that take any host.
	name string
}

type listener struct {
	listenerSpec
	kinds []string
	// refusal keeps routes from attaching. With badCertificate they attach, but are not served.
	refusal, badKind, badCertificate problem
	// certificate is a Secret, or has no name if the cluster gets the certificates.
	certificate kube.Key
	attached    int
}

func (l *listener) secure() bool { return l.Protocol == "HTTPS" }

func (p *pass) judgeGateway(o *object[gatewaySpec]) *gateway {
	g := &gateway{object: o, refusal: gatewayRefusal(o)}
	for _, spec := range o.Spec.Listeners {
		l := &listener{listenerSpec: spec}
		l.Hostname = model.CanonicalHost(l.Hostname)
		l.refusal = p.listenerRefusal(g, l)
		l.readKinds()
		if l.secure() {
			l.badCertificate = p.findCertificate(o.row.Key, l)
		}
		g.listeners = append(g.listeners, l)
	}
	domain := p.snap.IngressSettings().Domain
	name := routing.GeneratedHost(domain, o.row.Key.Namespace, o.row.Key.Name)
	if domain != "" && model.CheckHost(name) == nil && slices.ContainsFunc(g.listeners, func(l *listener) bool { return l.Hostname == "" }) {
		g.name = name
	}
	return g
}

// gatewayRefusal finds what may have been meant to keep a Gateway private, or cannot be done for all of it.
func gatewayRefusal(o *object[gatewaySpec]) problem {
	annotations := map[string]string{}
	maps.Copy(annotations, o.Spec.Infrastructure.Annotations)
	maps.Copy(annotations, o.Metadata.Annotations)
	switch e := kube.ExposureOf("LoadBalancer", annotations, "", nil); {
	case o.unreadable != nil:
		return problemf("Invalid", "It cannot be read: %v.", o.unreadable)
	case o.Spec.Infrastructure.ParametersRef != nil:
		return problemf("InvalidParameters", "The ingress takes no parameters: remove infrastructure.parametersRef.")
	case slices.ContainsFunc(o.Spec.Addresses, func(a struct{ Type, Value string }) bool { return a.Value != "" || a.Type == "NamedAddress" }):
		return problemf("UnsupportedAddress", "The ingress listens at the addresses of all nodes: remove spec.addresses if the Gateway may be public.")
	case e.Private != "" || e.Ranges != nil:
		return problemf("Invalid", "The annotation %s limits its clients, and the ingress serves everybody: remove it if the Gateway may be public.",
			cmp.Or(e.Private, kube.RangesAnnotation))
	case o.Spec.TLS.Backend != nil:
		return problemf("Invalid", "The ingress shows backends no certificate: remove tls.backend.")
	}
	return problem{}
}

func (p *pass) listenerRefusal(g *gateway, l *listener) problem {
	usual, attribute := routing.DefaultHTTPPort, routing.AttrHTTPPort
	if l.secure() {
		usual, attribute = routing.DefaultHTTPSPort, routing.AttrHTTPSPort
	}
	listens := func(n *model.Node) bool { return n.Attributes[attribute] == strconv.Itoa(int(l.Port)) }
	options := maps.Clone(l.TLS.Options)
	if options[certificateOption] == "auto" {
		delete(options, certificateOption)
	}
	switch {
	case l.Protocol != "HTTP" && !l.secure():
		return problemf("UnsupportedProtocol", "The ingress speaks HTTP and HTTPS: for %s, give the Service type: LoadBalancer.", l.Protocol)
	case int(l.Port) != usual && !seq.Any(p.snap.Nodes(state.Range{}), listens):
		return problemf("PortUnavailable", "The ingress does not serve %s at port %d: write port %d.", l.Protocol, l.Port, usual)
	case l.secure() && (g.Spec.TLS.Frontend != nil || l.TLS.FrontendValidation != nil):
		return problemf("UnsupportedValue", "The ingress does not check the certificates of clients: remove that setting if everybody may connect.")
	case len(options) > 0:
		return problemf("UnsupportedValue", "The TLS option %s is unknown: the only one is %s: auto.", seq.SortedKeys(options)[0], certificateOption)
	}
	return problem{}
}

func (l *listener) readKinds() {
	var known []string
	if l.Protocol == "HTTP" || l.secure() {
		known = []string{httpKind, grpcKind}
	}
	if len(l.AllowedRoutes.Kinds) == 0 {
		l.kinds = known
	}
	for _, ref := range l.AllowedRoutes.Kinds {
		if key := ref.key(kube.Key{Group: kube.Gateway}); key.Group != kube.Gateway || !slices.Contains(known, key.Kind) {
			l.badKind = problemf("InvalidRouteKinds", "The listener cannot take a %s: the ingress serves HTTPRoutes and GRPCRoutes.", key.Kind)
		} else {
			seq.AddOnce(&l.kinds, key.Kind)
		}
	}
}

func (p *pass) findCertificate(of kube.Key, l *listener) problem {
	const invalid = "InvalidCertificateRef"
	if len(l.TLS.CertificateRefs) == 0 && l.TLS.Options[certificateOption] == "" {
		return problemf(invalid, "It has no certificate: name a Secret in tls.certificateRefs, or set the TLS option %s: auto.", certificateOption)
	}
	for _, ref := range slices.Backward(l.TLS.CertificateRefs) { // the first one is served
		key := ref.key(kube.Key{Namespace: of.Namespace, Kind: "Secret"})
		if !p.permits(of, key) {
			return notPermitted(key)
		}
		if key.Group != "" || key.Kind != "Secret" {
			return problemf(invalid, "The certificate %s is not a Secret of the core group.", key.Name)
		}
		if err := p.checkSecret(key); err != nil {
			return problemf(invalid, "The Secret %s cannot be used: %v.", key.Name, err)
		}
		l.certificate = key
	}
	return problem{}
}

// permits reports whether an object may refer to another, which needs a ReferenceGrant if that is in another namespace.
func (p *pass) permits(from, to kube.Key) bool {
	return from.Namespace == to.Namespace || slices.ContainsFunc(p.grants, func(g *object[grantSpec]) bool {
		names := func(r reference) bool {
			key := r.key(kube.Key{})
			return key.Group == to.Group && key.Kind == to.Kind && cmp.Or(key.Name, to.Name) == to.Name
		}
		return g.row.Key.Namespace == to.Namespace && slices.ContainsFunc(g.Spec.To, names) && slices.ContainsFunc(g.Spec.From, func(r reference) bool {
			return r.key(kube.Key{}) == kube.Key{Namespace: from.Namespace, Group: from.Group, Kind: from.Kind}
		})
	})
}

// notPermitted does not say whether the object exists, which its reader may not be allowed to know.
func notPermitted(to kube.Key) problem {
	return problemf("RefNotPermitted", "The %s %s is in the namespace %s: add a ReferenceGrant there.", to.Kind, to.Name, to.Namespace)
}

// admits reports whether a listener takes a route.
func (p *pass) admits(g *gateway, l *listener, route kube.Key) bool {
	if g.refusal.exists() || l.refusal.exists() || !slices.Contains(l.kinds, route.Kind) {
		return false
	}
	switch allowed := l.AllowedRoutes.Namespaces; allowed.From {
	case "All":
		return true
	case "Selector":
		labels := map[string]string{}
		if ns := p.snap.Namespace(route.Namespace); ns != nil {
			maps.Copy(labels, ns.Meta)
		}
		labels["kubernetes.io/metadata.name"] = route.Namespace
		return allowed.Selector.matches(labels)
	case "", "Same":
		return route.Namespace == g.row.Key.Namespace
	}
	return false
}

// covers reports whether a name or wildcard stands for all that another does. An empty one stands for every host.
func covers(pattern, host string) bool {
	suffix, wildcard := strings.CutPrefix(pattern, "*")
	return pattern == "" || pattern == host || wildcard && strings.HasSuffix(host, suffix)
}

// hostsOf returns the hosts that a listener and a route have in common, without those that a more specific listener takes.
func (g *gateway) hostsOf(l *listener, wanted []string) (hosts []string) {
	if len(wanted) == 0 {
		wanted = []string{""}
	}
	for _, host := range wanted {
		if host = model.CanonicalHost(host); covers(host, l.Hostname) {
			host = l.Hostname
		}
		takes := func(other *listener) bool {
			return other.Port == l.Port && !covers(other.Hostname, l.Hostname) && covers(other.Hostname, host)
		}
		if covers(l.Hostname, host) && !slices.ContainsFunc(g.listeners, takes) {
			hosts = append(hosts, cmp.Or(host, model.AnyHost))
		}
	}
	return hosts
}

package dns

import (
	"cmp"
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/plugins"
)

const (
	defaultNamespace = "default"
	// addrZone gives every address a name, in hexadecimal, because the target of an SRV record must be a name.
	addrZone = "addr.steppe"
)

// Names finds services by name. It is safe for concurrent use.
type Names struct {
	mu sync.RWMutex
	// services is keyed by lower-case name. Among names that differ only in case, the lower-case one comes first.
	services map[plugins.ServiceName][]*plugins.Service
	// projects maps NAME to the sorted domains PROJECT_default that have a service NAME.PROJECT_default.
	projects map[plugins.ServiceName][]string
	zones    []plugins.Zone
}

// NewNames returns an empty Names.
func NewNames() *Names {
	return &Names{services: map[plugins.ServiceName][]*plugins.Service{}, projects: map[plugins.ServiceName][]string{}}
}

// inProject splits a key NAME.PROJECT_default into the plain name and the project's domain.
func inProject(key plugins.ServiceName) (plain plugins.ServiceName, domain string, ok bool) {
	key.Name, domain = cutLast(key.Name, ".")
	return key, domain, key.Name != "" && strings.HasSuffix(domain, plugins.ProjectDomain)
}

func folded(n plugins.ServiceName) plugins.ServiceName {
	return plugins.ServiceName{Namespace: strings.ToLower(n.Namespace), Name: strings.ToLower(n.Name)}
}

// Update atomically replaces some services and removes others. The caller must not modify the services afterwards.
func (n *Names) Update(services []*plugins.Service, removed []plugins.ServiceName) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, name := range removed {
		n.remove(name)
	}
	for _, s := range services {
		n.remove(s.ServiceName)
		key := folded(s.ServiceName)
		if plain, domain, ok := inProject(key); ok && len(n.services[key]) == 0 {
			n.projects[plain] = append(n.projects[plain], domain)
			slices.Sort(n.projects[plain])
		}
		n.services[key] = append(n.services[key], s)
		slices.SortFunc(n.services[key], func(a, b *plugins.Service) int {
			return cmp.Or(cmp.Compare(b.Namespace, a.Namespace), cmp.Compare(b.Name, a.Name))
		})
	}
}

func (n *Names) remove(name plugins.ServiceName) {
	key := folded(name)
	n.services[key] = slices.DeleteFunc(n.services[key], func(s *plugins.Service) bool { return s.ServiceName == name })
	if len(n.services[key]) > 0 {
		return
	}
	delete(n.services, key)
	if plain, domain, ok := inProject(key); ok {
		n.projects[plain] = slices.DeleteFunc(n.projects[plain], func(d string) bool { return d == domain })
		if len(n.projects[plain]) == 0 {
			delete(n.projects, plain)
		}
	}
}

// below returns the part of name before zone, and whether name is in that zone.
func below(name, zone string) (string, bool) {
	if name == zone {
		return "", true
	}
	return strings.CutSuffix(name, "."+zone)
}

func cutLast(name, separator string) (before, last string) {
	i := strings.LastIndex(name, separator)
	return name[:max(i, 0)], name[i+1:]
}

// find resolves a lower-case name for a client, using its search domains. zone is set if the name is in one of our zones.
func (n *Names) find(name string, caller Caller) (found *match, zone string) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	bare := lookup{n, cmp.Or(caller.Namespace, defaultNamespace), caller.Search, caller.networks()}
	l := bare
	if caller.inProject() { // with a full name, it reaches the other jobs of its namespace too
		l.networks = append(slices.Clip(l.networks), plugins.SharedNetwork)
		if rest, ok := below(name, strings.ToLower(caller.SearchDomain())); ok && rest != "" {
			return bare.in(bare.asker, rest), plugins.ServiceDomain
		}
	}
	if text, ok := below(name, addrZone); ok && text != "" {
		b, err := hex.DecodeString(text)
		if addr, ok := netip.AddrFromSlice(b); ok && err == nil {
			found = &match{service: &plugins.Service{Address: addr}}
		}
		return found, "steppe"
	}
	for _, zone := range []string{plugins.ServiceDomain, "svc.cluster.local", "svc"} {
		if rest, ok := below(name, zone); ok {
			found = l.qualified(rest)
			if found == nil && zone == "svc" {
				found = l.in(l.asker, name) // "svc" may be a service's name rather than the zone
			}
			if found == nil && !strings.Contains(rest, ".") {
				found = parent
			}
			return found, zone
		}
	}
	if rest, ok := below(name, "consul"); ok {
		return cmp.Or(l.consul(rest), l.in(l.asker, name), parents[name]), "consul"
	}
	if _, ok := below(name, "localhost"); ok {
		return nil, ""
	}
	found = cmp.Or(bare.in(l.asker, name), l.qualified(name))
	for _, zone := range []string{"steppe", "cluster.local", defaultNamespace} {
		if _, ok := below(name, zone); ok {
			return cmp.Or(found, parents[name]), zone
		}
	}
	return found, ""
}

// parent is the lookup result for a name that exists but has no records. It must not be NXDOMAIN, because some resolvers would
// apply that to all names below it.
var (
	parent  = &match{service: &plugins.Service{}}
	parents = map[string]*match{"steppe": parent, addrZone: parent, "cluster.local": parent, "consul": parent, "service.consul": parent}
)

// lookup resolves names for a client in one namespace. Its user holds Names.mu.
type lookup struct {
	names *Names
	asker string
	// search are the domains that are tried first for names in the client's own namespace.
	search []string
	// networks are those on which it sees the plain names of its own namespace.
	networks []string
}

// sees reports whether the client may find a service, which may be nil, by a plain name.
func (l lookup) sees(s *plugins.Service) bool {
	return s == nil || len(s.Networks) == 0 || s.Namespace != l.asker || slices.Contains(l.networks, plugins.UsedService+s.Name) ||
		slices.ContainsFunc(s.Networks, func(network string) bool { return slices.Contains(l.networks, network) })
}

// hasJob reports whether a job still declares or runs the service. A service that only keeps its address after its job is gone must not
// shadow other names.
func hasJob(s *plugins.Service) bool { return s != nil && (!s.Unused || len(s.Endpoints) > 0) }

func hasTag(s *plugins.Service, tag string) bool {
	return s != nil && slices.ContainsFunc(s.Endpoints, (&match{service: s, tag: tag}).tagged)
}

func (l lookup) service(namespace, name string) *plugins.Service {
	var search []string
	if strings.EqualFold(namespace, l.asker) {
		search = l.search
	}
	for _, domain := range search {
		if s := l.named(namespace, name+"."+domain); hasJob(s) && l.sees(s) {
			return s
		}
	}
	key := plugins.ServiceName{Namespace: strings.ToLower(namespace), Name: name}
	plain, project, namesProject := inProject(key)
	exact := l.named(namespace, name)
	if !namesProject && !l.sees(exact) {
		exact = nil
	}
	if hasJob(exact) {
		return exact
	}
	for _, network := range search { // fall back to another project that has joined the same Compose network
		for _, domain := range l.names.projects[key] {
			if s := l.named(namespace, name+"."+domain); hasTag(s, plugins.NetworkTag+strings.ReplaceAll(network, ".", "_")) && l.sees(s) {
				return s
			}
		}
	}
	if namesProject { // try the plain name: a project that owns it does not register the qualified one
		if s := l.named(namespace, plain.Name); hasTag(s, plugins.ProjectTag+strings.TrimSuffix(project, plugins.ProjectDomain)) {
			return s
		}
	}
	return exact
}

// named finds the service of exactly this name.
func (l lookup) named(namespace, name string) *plugins.Service {
	// The client's namespace and the default namespace must match in case, too.
	exact := ""
	if strings.EqualFold(namespace, l.asker) {
		exact = l.asker
	} else if namespace == defaultNamespace {
		exact = namespace
	}
	for _, s := range l.names.services[plugins.ServiceName{Namespace: strings.ToLower(namespace), Name: name}] {
		if exact == "" || s.Namespace == exact {
			return s
		}
	}
	if exact == defaultNamespace && name == kubernetesAPI.Name {
		return kubernetesAPI
	}
	return nil
}

// kubernetesAPI is the service that each pod has on its own loopback interface.
var kubernetesAPI = &plugins.Service{
	ServiceName: plugins.ServiceName{Namespace: defaultNamespace, Name: "kubernetes"}, Address: netip.MustParseAddrPort(plugins.KubernetesAPI).Addr(),
}

// qualified looks up a name of the form NAME.NAMESPACE.
func (l lookup) qualified(name string) *match {
	rest, namespace := cutLast(name, ".")
	return l.in(namespace, rest)
}

// in looks up a name in a namespace. For a service db, it understands these forms: db, 0.db, db-0.db, db-0, HOST.db, _db._tcp,
// _port._tcp.db, the Compose container name shop-db-1, and Swarm's shop_db, tasks.db and tasks.shop_db.
func (l lookup) in(namespace, name string) *match {
	if service, ok := strings.CutPrefix(name, tasksPrefix); ok {
		if m := l.tasks(namespace, service); m != nil {
			return m
		}
	}
	if s := l.service(namespace, name); s != nil {
		return &match{service: s}
	}
	instance := func(service, id string) *match {
		s := l.service(namespace, service)
		if s == nil || id == "" || !s.Instances[id].IsValid() && !slices.ContainsFunc(s.Endpoints, func(e plugins.Endpoint) bool { return e.Instance == id }) {
			return nil
		}
		return &match{service: s, instance: id}
	}
	for i, c := range name {
		if c != '.' {
			continue
		}
		head, service := name[:i], name[i+1:]
		if s := l.service(namespace, service); s != nil {
			if m := (&match{service: s, tag: "host-" + head}).first(); m != nil {
				return m
			}
		}
		if m := instance(service, strings.TrimPrefix(head, service+"-")); m != nil {
			return m
		}
		if proto, rest, _ := strings.Cut(service, "."); strings.HasPrefix(head, "_") && (proto == "_tcp" || proto == "_udp") {
			if s := l.service(namespace, cmp.Or(rest, head[1:])); s != nil && rest != "" {
				return &match{service: s, port: head[1:]}
			} else if s != nil {
				return &match{service: s}
			}
		}
	}
	if m := instance(cutLast(name, "-")); m != nil {
		return m
	}
	if s := cmp.Or(l.container(namespace, name, "-"), l.container(namespace, name, "_"), l.ofProject(namespace, name, "_")); s != nil {
		return &match{service: s}
	}
	return nil
}

// tasksPrefix and the name of a service are Swarm's name for its instances.
const tasksPrefix = "tasks."

func (l lookup) tasks(namespace, service string) *match {
	s := cmp.Or(l.service(namespace, service), l.ofProject(namespace, service, "_"))
	if s == nil {
		return nil
	}
	// Without the cluster's network, a headless service of that name gives each instance an address.
	if own := l.named(namespace, tasksPrefix+strings.ToLower(s.Name)); hasJob(own) {
		return &match{service: own}
	}
	return &match{service: s, each: true}
}

// container looks up PROJECT-SERVICE-NUMBER, the name that Compose gives a container. It also accepts underscores as
// separators, which Compose v1 used.
func (l lookup) container(namespace, name, separator string) *plugins.Service {
	rest, number := cutLast(name, separator)
	if n, err := strconv.Atoi(number); err != nil || n < 1 {
		return nil
	}
	return l.ofProject(namespace, rest, separator)
}

// ofProject looks up the names of a project and its service, joined by a separator that either may contain too.
func (l lookup) ofProject(namespace, name, separator string) *plugins.Service {
	for i := range len(name) {
		service, ok := strings.CutPrefix(name[i:], separator)
		if !ok {
			continue
		}
		if s := l.service(namespace, service+"."+name[:i]+plugins.ProjectDomain); s != nil {
			return s
		}
	}
	return nil
}

// consul finds NAME.service and NAME.service.DATACENTER, where NAME may also be TAG.web or
// _web._TAG. These names have no namespace: the asker's is tried, then the default one.
func (l lookup) consul(name string) *match {
	rest, ok := below(name, "service")
	if !ok {
		name, _ = cutLast(name, ".")
		if rest, ok = below(name, "service"); !ok {
			return nil
		}
	}
	tag, service, _ := strings.Cut(rest, ".")
	if head, last := cutLast(rest, "."); strings.HasPrefix(head, "_") && strings.HasPrefix(last, "_") {
		tag = last[1:]
		service = head[1:]
	}
	for _, namespace := range []string{l.asker, defaultNamespace} {
		if m := l.in(namespace, rest); m != nil {
			return m
		}
		if s := l.service(namespace, service); s != nil {
			if m := (&match{service: s, tag: tag}); slices.ContainsFunc(s.Endpoints, m.tagged) {
				return m
			}
			return nil
		}
	}
	return nil
}

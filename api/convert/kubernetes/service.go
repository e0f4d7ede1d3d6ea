package kubernetes

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/podname"
)

const podNameLabel = podname.Label

type service struct {
	serviceSpec
	name      string
	labels    labels
	nodePorts map[int][]int // node ports by service port
	sets      int           // number of StatefulSets that a headless Service selects
	workloads []*workload
	exposure  kube.Exposure
}

func (s *service) headless() bool { return s.ClusterIP == "None" }

// endpoint is one service block, which maps a Service port to a target port of the pod. Both may be 0.
type endpoint struct {
	*service
	port, target int
}

// hostPort is a port of the pod's node that leads to the pod.
type hostPort struct {
	static, target int
	network        string
}

func (d *document) checkPort(in origin, key string, port int, protocol string) {
	if port < 1 || port > model.MaxPort {
		d.fail(in.line(key), "%s must be from 1 to %d", key, model.MaxPort)
	}
	if d.oneOf(in, "protocol", protocol, "TCP", "UDP", "SCTP") == "SCTP" {
		d.note(in.line("protocol"), refused, "SCTP: ports take TCP and UDP only: use one of these")
	}
}

func (d *document) readService() {
	s := &service{name: d.name, labels: d.Metadata.Labels, nodePorts: map[int][]int{}}
	d.read(d.Spec, "spec", &s.serviceSpec)
	d.all.services[d.sibling("", d.name)] = s
	s.PublishNotReadyAddresses = s.PublishNotReadyAddresses || d.Metadata.Annotations["service.alpha.kubernetes.io/tolerate-unready-endpoints"] == "true"
	s.Type = d.oneOf(s.origin, "type", s.Type, "ClusterIP", "NodePort", "LoadBalancer", "ExternalName")
	found, names := d.selected(&selector{MatchLabels: s.Selector})
	switch {
	case s.Type == "ExternalName":
		d.readAlias(s)
		return
	case len(s.Selector) == 0 && !d.late():
		d.note(s.line("selector"), refused, "it has no selector: write one, or give the application the external address itself")
		return
	case s.Selector[podNameLabel] != "" && !d.late():
		d.note(s.line("selector"), refused, "selector: a service has all instances of a job: delete this Service, and connect to %s", s.Selector[podNameLabel])
		return
	case len(s.Ports) == 0 && !s.headless():
		d.fail(s.line("ports"), "it has no ports: add ports: [{port: 80}]")
	}
	if len(s.Selector) == 0 {
		d.checkService(s, nil)
		d.note(0, mapped, "service %q, which leads to the Endpoints or EndpointSlices that are written for it", d.name)
		return
	}
	d.checkService(s, found)
	if len(found) == 0 {
		d.awaitLabels(s)
		return
	}
	s.workloads = found
	d.note(0, mapped, "service %q of job %s", d.name, names)
	for _, p := range s.Ports {
		d.route(s, p, found)
	}
	if !s.headless() {
		return
	}
	for _, w := range found {
		w.announceAll(s) // the Service's name resolves to the pod itself, so expose all its ports
		if w.stateful() {
			s.sets++
		}
	}
	if s.sets > 1 {
		d.note(s.line("selector"), differs,
			"selector: each pod's own name leads to that pod; among the Service's addresses, equal ordinals of the StatefulSets share one")
	}
}

func (d *document) readAlias(s *service) {
	switch line := s.line("externalName"); {
	case !d.late():
		d.note(line, refused, "externalName: there are no aliases: give the application the external name itself")
	case strings.Contains(s.ExternalName, "*") || model.CheckHost(strings.TrimSuffix(s.ExternalName, ".")) != nil:
		d.fail(line, "externalName must be a host name in lower case, such as db.example.com")
	default:
		d.note(0, mapped, "service %q, which is another name for %s", d.name, s.ExternalName)
	}
}

// checkService validates a Service even if it selects no pods, so that an invalid one is not stored for later
// workloads.
func (d *document) checkService(s *service, found []*workload) {
	for _, p := range s.Ports {
		d.checkPort(p.origin, "port", p.Port, p.Protocol)
		d.checkPort(p.origin, "targetPort", cmp.Or(portNumber(p.TargetPort), p.Port), "")
		d.checkPort(p.origin, "nodePort", cmp.Or(p.NodePort, p.Port), "")
	}
	if d.late() {
		d.checkPortList(s)
	}
	d.checkExposure(s, found)
	if s.ClusterIP != "" && !s.headless() {
		d.note(s.line("clusterIP"), differs, "clusterIP: the service gets another address; its name stays")
	}
	if d.oneOf(s.origin, "internalTrafficPolicy", s.InternalTrafficPolicy, "Cluster", "Local") == "Local" {
		d.note(s.line("internalTrafficPolicy"), differs, "internalTrafficPolicy: a node without an instance uses those of others")
	}
	if d.oneOf(s.origin, "externalTrafficPolicy", s.ExternalTrafficPolicy, "Cluster", "Local") == "Local" {
		line := s.line("externalTrafficPolicy")
		if d.late() && !slices.ContainsFunc(found, func(w *workload) bool { return !w.late() }) {
			d.note(line, differs, "externalTrafficPolicy: a node without a ready pod forwards connections, and the pod then sees that node's address")
		} else {
			d.note(line, differs, "externalTrafficPolicy: every node takes connections, and an instance on another node does not see the client's address")
		}
	}
	if s.TrafficDistribution != "" && s.TrafficDistribution != "PreferSameNode" {
		d.note(s.line("trafficDistribution"), differs, "trafficDistribution: the same node is preferred, but not the same zone")
	}
	switch {
	case d.oneOf(s.origin, "sessionAffinity", s.SessionAffinity, "None", "ClientIP") == "None", s.headless():
	case d.late() && !slices.ContainsFunc(found, func(w *workload) bool { return !w.late() }):
		d.note(s.line("sessionAffinity"), differs, "sessionAffinity: a client keeps its pod only as long as the same pods are ready")
	case len(found) == 0:
	case len(found) == 1 && found[0].most() <= 1 && found[0].Kind != "DaemonSet":
		d.note(s.line("sessionAffinity"), differs, "sessionAffinity: a client keeps its instance only while there is just one")
	default:
		d.note(s.line("sessionAffinity"), refused, "sessionAffinity: each connection may reach another instance: delete it if the application allows that")
	}
}

// checkPortList compares a Service's ports with one another.
func (d *document) checkPortList(s *service) {
	names, protocols, targets := map[string]bool{}, map[int]string{}, map[int]int{}
	for _, p := range s.Ports {
		protocol, target := cmp.Or(p.Protocol, "TCP"), (&workload{document: d}).endpointFor(s, p).target
		switch {
		case d.all.editing && (names[p.Name] || p.Name == "" && len(s.Ports) > 1):
			d.fail(p.line("name"), "name: each of several ports needs a name of its own")
		case d.all.editing && strings.Contains(protocols[p.Port], protocol):
			d.fail(p.line("port"), "port %d is listed twice for %s: delete one", p.Port, protocol)
		case target != 0 && cmp.Or(targets[p.Port], target) != target && !s.headless():
			d.note(p.line("port"), refused, oneTarget, p.Port)
		}
		names[p.Name], targets[p.Port] = true, target
		protocols[p.Port] += protocol
	}
}

const oneTarget = "port %d takes TCP and UDP to one targetPort: give both the same"

// endpointFor returns the endpoint for a port of a Service. Its target is 0 if the pod lacks the target port.
func (w *workload) endpointFor(s *service, p servicePort) endpoint {
	if p.TargetPort == "" || p.TargetPort == "0" {
		p.TargetPort = strconv.Itoa(p.Port)
	}
	e := endpoint{s, p.Port, portNumber(p.TargetPort, w.containers()...)}
	if s.headless() {
		e.port = e.target
	}
	return e
}

// route maps one port of a Service to the workloads that have its target port.
func (d *document) route(s *service, p servicePort, to []*workload) {
	routed := false
	for _, w := range to {
		e := w.endpointFor(s, p)
		if e.target == 0 {
			continue
		}
		routed = true
		if slices.ContainsFunc(w.endpoints, func(o endpoint) bool { return o.service == s && o.port == e.port && o != e }) {
			d.note(p.line("port"), refused, oneTarget, p.Port)
			continue
		}
		w.announce(e)
	}
	if routed && s.Type != "ClusterIP" && s.exposure.Private == "" {
		d.publish(s, p)
	}
	if !routed {
		d.note(p.line("targetPort"), differs,
			"targetPort: no container has a port named %q, so port %d leads nowhere, as in Kubernetes; if it should, write the number", p.TargetPort, p.Port)
	}
}

// publish chooses the node ports for one port of a Service.
func (d *document) publish(s *service, p servicePort) {
	take := func(n int) {
		d.all.published[n] = true
		s.nodePorts[p.Port] = append(s.nodePorts[p.Port], n)
		d.note(p.line("nodePort"), mapped, "%s: port %d of every node leads to port %d", s.Type, n, p.Port)
	}
	if s.Type == "LoadBalancer" && s.nodePorts[p.Port] == nil {
		if d.all.published[p.Port] {
			d.note(p.line("port"), differs, "LoadBalancer: another Service has port %d of the nodes", p.Port)
		} else {
			take(p.Port)
			d.all.result.AdviseOnNodePort(p.Port,
				fmt.Sprintf("Service %q has type LoadBalancer, which opens its port on every node: change port, or write type: NodePort and set nodePort",
					s.name))
		}
	}
	switch {
	case p.NodePort == 0, slices.Contains(s.nodePorts[p.Port], p.NodePort):
	case d.all.published[p.NodePort]:
		d.note(p.line("nodePort"), refused, "nodePort: %d is taken by another Service or port: choose another", p.NodePort)
	default:
		take(p.NodePort)
	}
	start := int(crc32.ChecksumIEEE(fmt.Appendf(nil, "%s/%s:%d", d.namespace, s.name, p.Port)) % kube.NodePortCount)
	for i := 0; s.nodePorts[p.Port] == nil; i++ {
		if n := kube.FirstNodePort + (start+i)%kube.NodePortCount; !d.all.published[n] {
			take(n)
			d.all.result.AdviseOnNodePort(n, fmt.Sprintf("the number was derived from the name of Service %q: set nodePort for its port %d", s.name, p.Port))
		} else if i == kube.NodePortCount {
			d.note(p.line("port"), refused, "no node port is left: write type: ClusterIP")
			return
		}
	}
}

// nodePortsOf returns the node ports for e, one per service block, or a single 0 if there are none. It skips a
// port that the pod itself binds on its node.
func (w *workload) nodePortsOf(e endpoint) (ports []int) {
	if e.exposure.Ranges != nil { // a service block cannot enforce them
		return []int{0}
	}
	for _, n := range e.nodePorts[e.port] {
		if w.pod.HostNetwork && n == e.target || slices.ContainsFunc(w.ports, func(p hostPort) bool { return p.static == n }) {
			w.note(0, differs, "the pod itself holds port %d, so that is open on its own node only", n)
		} else {
			ports = append(ports, n)
		}
	}
	if ports == nil {
		return []int{0}
	}
	return ports
}

func (w *workload) open(p hostPort) {
	if !slices.Contains(w.ports, p) {
		w.spend(itemCost)
		w.ports = append(w.ports, p)
	}
}

func (w *workload) announce(e endpoint) {
	if !slices.Contains(w.endpoints, e) {
		w.spend(itemCost)
		w.endpoints = append(w.endpoints, e)
	}
}

// portNumber resolves a port given by number or by name. It returns 0 if no container has a port of that name.
func portNumber(port string, of ...container) int {
	for _, c := range of {
		for _, p := range c.Ports {
			if p.Name == port && port != "" {
				return p.ContainerPort
			}
		}
	}
	n, _ := strconv.Atoi(port)
	return n
}

// announceAll makes a Service expose all ports that the containers declare, or else those that their images
// expose.
func (w *workload) announceAll(s *service) {
	has := func() bool { return slices.ContainsFunc(w.endpoints, func(e endpoint) bool { return e.service == s }) }
	for _, c := range w.containers() {
		for _, p := range c.Ports {
			w.announce(endpoint{s, p.ContainerPort, p.ContainerPort})
		}
	}
	if has() {
		return
	}
	for _, c := range w.pod.Containers {
		ports, guessed := w.imagePorts(c.Image)
		for _, port := range ports {
			w.announce(endpoint{s, port, port})
			if guessed {
				w.note(c.line("image"), differs, "port %d is guessed from the image's name; to be sure, add ports: [{containerPort: %[1]d}]", port)
			}
		}
	}
	if has() {
		return
	}
	if !w.all.editing { // Kubernetes API clients expect a DNS name only with a Service
		w.note(w.pod.Containers[0].line(""), differs, "no port is known; if others connect to %q, add ports: [{containerPort: NUMBER}]", s.name)
	}
	if s.headless() || w.probed() {
		w.announce(endpoint{service: s})
	}
}

func (w *workload) probed() bool {
	return slices.ContainsFunc(w.containers(), func(c container) bool { return cmp.Or(c.ReadinessProbe, c.LivenessProbe, c.StartupProbe) != nil })
}

// ownPorts adds the pod's host ports, and the service blocks that it needs although the manifests define no
// Service.
func (w *workload) ownPorts() {
	listens := false
	before := len(w.endpoints)
	for _, c := range w.containers() {
		for _, p := range c.Ports {
			w.checkPort(p.origin, "containerPort", p.ContainerPort, p.Protocol)
			listens = true
			if w.pod.HostNetwork {
				p.HostPort = p.ContainerPort
			}
			if p.HostPort > 0 {
				w.open(hostPort{p.HostPort, p.ContainerPort, w.hostNetworkOf(p)})
			}
		}
	}
	free := func(name string) bool { return name != "" && w.all.services[w.sibling("", name)] == nil }
	s := &service{name: w.id}
	switch {
	case free(w.spec.ServiceName):
		s.name, s.ClusterIP = w.spec.ServiceName, "None"
	case len(w.endpoints) == 0 && (listens || !w.batch() && w.Kind != "Pod"):
	// probes become checks, which must be in a service block
	case w.probed() && !w.late() && !slices.ContainsFunc(w.endpoints, func(e endpoint) bool { return !e.PublishNotReadyAddresses }):
	default:
		return
	}
	if w.late() && !free(s.name) {
		return
	}
	for !free(s.name) {
		s.name += "-pods"
	}
	w.all.services[w.sibling("", s.name)] = s
	w.announceAll(s)
	if len(w.endpoints) > before {
		w.note(0, mapped, "service %q is added for its pods", s.name)
	}
}

// network writes the network block, with only the ports that the manifest publishes. Services refer to other ports
// by number, which makes them reachable from within the cluster only.
func (w *workload) network(g *convert.Block) {
	n := g.Add("network").Set("mode", "bridge")
	if w.pod.HostNetwork {
		n.Set("mode", "host")
	}
	for _, p := range w.ports {
		b := n.Add("port", fmt.Sprint("node_", p.static)).Set("static", p.static).Set("host_network", p.network)
		if !w.pod.HostNetwork {
			b.Set("to", p.target)
		}
	}
	dns := w.pod.DNSConfig
	if w.oneOf(w.pod.origin, "dnsPolicy", w.pod.DNSPolicy, "ClusterFirst", "ClusterFirstWithHostNet", "Default", "None") != "None" && dns.Nameservers != nil {
		w.note(dns.line("nameservers"), differs, "nameservers: only the node's name server is asked; add these to the agent's dns_forwarders")
		dns.Nameservers = nil
	}
	if w.late() && !w.pod.HostNetwork && !hasWord("None Default", w.pod.DNSPolicy) { // programs read the cluster's domain from it
		dns.Searches = slices.Concat([]string{w.namespace + ".svc.cluster.local"}, dns.Searches)
	}
	options := seq.Map(dns.Options, func(o nameValue) string { return strings.TrimSuffix(o.Name+":"+o.Value, ":") })
	if len(dns.Nameservers)+len(dns.Searches)+len(options) > 0 {
		n.Add("dns").Set("servers", dns.Nameservers).Set("searches", dns.Searches).Set("options", options)
	}
	if dns.Nameservers != nil && w.late() {
		n.One("dns").Set("direct", true)
	}
}

func (w *workload) subdomain() string { return cmp.Or(w.spec.ServiceName, w.pod.Subdomain) }

func (w *workload) writeServices(g *convert.Block) {
	if w.Kind == "Job" && w.pod.Subdomain != "" {
		w.note(w.pod.line("subdomain"), differs, "subdomain: a pod loses its name and address the moment it ends, so it must wait for peers that need it")
	}
	if w.late() {
		w.writeBoundServices(g)
		return
	}
	first := true
	for _, e := range w.endpoints {
		for _, nodePort := range w.nodePortsOf(e) {
			b := w.writeService(g, e, nodePort)
			w.writeRoutes(b, e)
			if !e.PublishNotReadyAddresses {
				w.checks(b, e, first)
				first = false
			}
		}
	}
	w.writePodNames(g)
	w.writeLiveness(g)
}

// writePodNames registers each pod's name as a separate service when several StatefulSets share a headless Service. Otherwise
// the name of one set's pod 0 would also resolve to pod 0 of every other set.
func (w *workload) writePodNames(g *convert.Block) {
	for _, e := range w.endpoints {
		if w.sharesOrdinals(e) && e.name == w.subdomain() {
			b := g.Add("service").Set("name", w.hostname().text(convert.Literal)+"."+e.name)
			if e.target > 0 {
				b.Set("port", strconv.Itoa(e.target))
			}
		}
	}
}

func (w *workload) sharesOrdinals(e endpoint) bool { return w.stateful() && e.sets > 1 }

func (w *workload) writeService(g *convert.Block, e endpoint, nodePort int) *convert.Block {
	b := g.Add("service").Set("name", e.name)
	if e.target > 0 {
		b.Set("port", strconv.Itoa(e.target))
	}
	if e.port != e.target {
		b.Set("virtual_port", e.port)
	}
	if nodePort > 0 {
		b.Set("node_port", nodePort)
	}
	if e.headless() {
		b.Set("headless", true)
	}
	if e.name == w.subdomain() && !w.sharesOrdinals(e) {
		b.Set("tags", []string{"host-" + w.hostname().text(convert.Literal)})
	}
	if e.InternalTrafficPolicy == "Local" || e.TrafficDistribution != "" {
		b.Set("prefer_local", true)
	}
	return b.Set("meta", literals(e.labels))
}

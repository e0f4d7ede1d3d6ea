package kubernetes

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

const selectsNothing = "selector: it matches no pod in these files: correct it, or give the workload's file too, as in steppe apply DIR"

type service struct {
	serviceSpec
	name   string
	labels labels
}

func (s *service) headless() bool { return s.ClusterIP == "None" }

// endpoint is a service block: a port of the service leads to one of the pod. Both may be 0.
type endpoint struct {
	*service
	port, target int
}

// nodePort is a port of the node that leads to the pod; the scheduler chooses it if static is 0.
type nodePort struct {
	static, target int
	from           *document // the Service, or the workload for a hostPort
	line           int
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
	s := &service{name: d.name, labels: d.Metadata.Labels}
	d.read(d.Spec, "spec", &s.serviceSpec)
	d.all.services[d.sibling("", d.name)] = s
	s.PublishNotReadyAddresses = s.PublishNotReadyAddresses || d.Metadata.Annotations["service.alpha.kubernetes.io/tolerate-unready-endpoints"] == "true"
	s.Type = d.oneOf(s.origin, "type", s.Type, "ClusterIP", "NodePort", "LoadBalancer", "ExternalName")
	found, names := d.selected(&selector{MatchLabels: s.Selector})
	switch {
	case s.Type == "ExternalName" && child(s.node, "externalName").Value != "":
		return // that field has the note
	case len(s.Selector) == 0:
		d.note(s.line("selector"), refused, "it has no selector: write one, or give the application the external address itself")
		return
	case len(found) == 0:
		d.note(s.line("selector"), refused, selectsNothing)
		return
	case len(s.Ports) == 0 && !s.headless():
		d.fail(s.line("ports"), "it has no ports: add ports: [{port: 80}]")
	}
	d.note(0, mapped, "service %q of job %s", d.name, names)
	if s.ClusterIP != "" && !s.headless() {
		d.note(s.line("clusterIP"), differs, "clusterIP: the service gets another address; its name stays")
	}
	if d.oneOf(s.origin, "internalTrafficPolicy", s.InternalTrafficPolicy, "Cluster", "Local") == "Local" {
		d.note(s.line("internalTrafficPolicy"), differs, "internalTrafficPolicy: a node without an instance uses those of others")
	}
	if s.TrafficDistribution != "" && s.TrafficDistribution != "PreferSameNode" {
		d.note(s.line("trafficDistribution"), differs, "trafficDistribution: the same node is preferred, but not the same zone")
	}
	for _, p := range s.Ports {
		d.route(s, p, found)
	}
	sets := 0
	for _, w := range found {
		if s.headless() { // the name stands for the pod, with all of its ports
			w.announceAll(s)
		}
		if w.Kind == "StatefulSet" && s.headless() {
			sets++
		}
	}
	if sets > 1 {
		d.note(s.line("selector"), refused, "selector: equal ordinals of the StatefulSets would share an address: give each its own headless Service")
	}
}

// route leads one port of a Service to the workloads that have its target.
func (d *document) route(s *service, p servicePort, to []*workload) {
	d.checkPort(p.origin, "port", p.Port, p.Protocol)
	if p.TargetPort == "" || p.TargetPort == "0" {
		p.TargetPort = strconv.Itoa(p.Port)
	}
	routed := false
	for _, w := range to {
		e := endpoint{s, p.Port, portNumber(p.TargetPort, w.containers()...)}
		if e.target == 0 {
			continue
		}
		d.checkPort(p.origin, "targetPort", e.target, "")
		if routed = true; s.headless() {
			e.port = e.target
		}
		if slices.ContainsFunc(w.endpoints, func(o endpoint) bool { return o.service == s && o.port == e.port && o != e }) {
			d.note(p.line("port"), refused, "port %d takes TCP and UDP to one targetPort: give both the same", p.Port)
			continue
		}
		if w.announce(e); s.Type != "ClusterIP" {
			d.publish(s, p, w, e.target)
		}
	}
	if !routed {
		d.note(p.line("targetPort"), refused, "targetPort: no container has a port named %q: write its number", p.TargetPort)
	}
}

func (d *document) publish(s *service, p servicePort, w *workload, target int) {
	statics := []int{p.NodePort}
	if s.Type == "LoadBalancer" {
		statics = slices.DeleteFunc([]int{p.Port, p.NodePort}, func(n int) bool { return n == 0 })
	}
	for _, static := range statics {
		port := nodePort{static, target, d, p.line("nodePort")}
		switch {
		case w.opens(port):
			continue
		case w.pod.HostNetwork:
			port.static = target
			d.note(port.line, differs, "%s: with hostNetwork, the node's port is the pod's own, %d", s.Type, target)
		case static == 0:
			d.note(port.line, differs, "%s: each instance gets a free port of its node for port %d, which steppe ps shows; nodePort fixes the number", s.Type, p.Port)
		case d.all.published[static]:
			port.static = 0
			d.note(port.line, differs, "%s: port %d of the nodes is taken, so job %q gets a free one, which steppe ps shows", s.Type, static, w.id)
		default:
			d.all.published[static] = true
			d.note(port.line, differs, "%s: port %d is open only on the node of the instance that it leads to", s.Type, static)
		}
		w.open(port)
	}
}

func (w *workload) opens(p nodePort) bool {
	return slices.ContainsFunc(w.ports, func(o nodePort) bool { return o.static == p.static && o.target == p.target })
}

func (w *workload) open(p nodePort) {
	if !w.opens(p) {
		w.ports = append(w.ports, p)
	}
}

func (w *workload) announce(e endpoint) {
	if !slices.Contains(w.endpoints, e) {
		w.endpoints = append(w.endpoints, e)
	}
}

// portNumber reads a port's number or name; 0 if no container has the name.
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

// announceAll gives a service the ports that the containers declare, or else those of their images.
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
		ports, guessed := w.all.options.Ports(c.Image)
		for _, port := range ports {
			if w.announce(endpoint{s, port, port}); guessed {
				w.note(c.line("image"), differs, "port %d is guessed from the image's name; to be sure, add ports: [{containerPort: %[1]d}]", port)
			}
		}
	}
	if has() {
		return
	}
	w.note(w.pod.Containers[0].line(""), differs, "no port is known; if others connect to %q, add ports: [{containerPort: NUMBER}]", s.name)
	if s.headless() || w.probed() {
		w.announce(endpoint{service: s})
	}
}

func (w *workload) probed() bool {
	return slices.ContainsFunc(w.containers(), func(c container) bool { return cmp.Or(c.ReadinessProbe, c.LivenessProbe, c.StartupProbe) != nil })
}

// ownPorts adds host ports, and the services that the files lack.
func (w *workload) ownPorts() {
	listens, before := false, len(w.endpoints)
	for _, c := range w.containers() {
		for _, p := range c.Ports {
			w.checkPort(p.origin, "containerPort", p.ContainerPort, p.Protocol)
			if listens = true; w.pod.HostNetwork {
				p.HostPort = p.ContainerPort
			}
			if p.HostPort > 0 {
				w.open(nodePort{p.HostPort, p.ContainerPort, w.document, p.line("hostPort")})
			}
		}
	}
	free := func(name string) bool { return name != "" && w.all.services[w.sibling("", name)] == nil }
	s := &service{name: w.id}
	switch {
	case free(w.spec.ServiceName):
		s.name, s.ClusterIP = w.spec.ServiceName, "None"
	case len(w.endpoints) == 0 && (listens || !w.batch() && w.Kind != "Pod"):
	case w.probed() && !slices.ContainsFunc(w.endpoints, func(e endpoint) bool { return !e.PublishNotReadyAddresses }): // checks need a service
	default:
		return
	}
	for !free(s.name) {
		s.name += "-pods"
	}
	w.all.services[w.sibling("", s.name)] = s
	if w.announceAll(s); len(w.endpoints) > before {
		w.note(0, mapped, "service %q is added for its pods", s.name)
	}
}

// splits tells whether one instance gets a group of its own for the fixed ports of Services.
// A node has each port once, so the replicas could not share a node otherwise.
func (w *workload) splits() bool {
	i := slices.IndexFunc(w.ports, func(p nodePort) bool { return p.static > 0 })
	if i < 0 || w.count < 2 || w.distinct || w.pod.HostNetwork || slices.ContainsFunc(w.ports, func(p nodePort) bool { return p.from == w.document }) {
		return false
	}
	p := w.ports[i]
	if w.stateful() || w.batch() || w.budget != nil {
		p.from.note(p.line, differs, "each of the %d instances of job %q takes port %d, and so needs a node of its own", w.count, w.id, p.static)
		return false
	}
	p.from.note(p.line, differs, "port %d leads to one of the %d instances, in the group %q; the service's name leads to all", p.static, w.count, w.id+"-public")
	return true
}

// network publishes only what the manifest publishes. Services name other ports by number,
// which opens them to the cluster alone.
func (w *workload) network(g *convert.Block, ports []nodePort) {
	n := g.Add("network").Set("mode", "bridge")
	if w.pod.HostNetwork {
		n.Set("mode", "host")
	}
	for _, p := range ports {
		if p.static == 0 {
			n.Add("port", fmt.Sprint("to_", p.target)).Set("to", p.target)
		} else if b := n.Add("port", fmt.Sprint("node_", p.static)).Set("static", p.static); !w.pod.HostNetwork {
			b.Set("to", p.target)
		}
	}
	dns := w.pod.DNSConfig
	if w.oneOf(w.pod.origin, "dnsPolicy", w.pod.DNSPolicy, "ClusterFirst", "ClusterFirstWithHostNet", "Default", "None") != "None" && dns.Nameservers != nil {
		w.note(dns.line("nameservers"), differs, "nameservers: only the node's name server is asked; add these to the agent's dns_forwarders")
		dns.Nameservers = nil
	}
	var options []string
	for _, o := range dns.Options {
		options = append(options, strings.TrimSuffix(o.Name+":"+o.Value, ":"))
	}
	if len(dns.Nameservers)+len(dns.Searches)+len(options) > 0 {
		n.Add("dns").Set("servers", dns.Nameservers).Set("searches", dns.Searches).Set("options", options)
	}
}

func (w *workload) subdomain() string { return cmp.Or(w.spec.ServiceName, w.pod.Subdomain) }

func (w *workload) writeServices(g *convert.Block) {
	first, times := true, map[endpoint]int{}
	for _, e := range w.endpoints {
		b := g.Add("service").Set("name", e.name)
		if e.target > 0 {
			// Blocks of one name must differ in their port's text, so a repeated target gets a leading zero.
			key := endpoint{service: e.service, target: e.target}
			b.Set("port", strings.Repeat("0", times[key])+strconv.Itoa(e.target))
			times[key]++
		}
		if e.port != e.target {
			b.Set("virtual_port", e.port)
		}
		if e.headless() {
			b.Set("headless", true)
		}
		if e.name == w.subdomain() {
			b.Set("tags", []string{"host-" + w.hostname().text(convert.Literal)})
		}
		if e.InternalTrafficPolicy == "Local" || e.TrafficDistribution != "" {
			b.Set("prefer_local", true)
		}
		if b.Set("meta", literals(e.labels)); !e.PublishNotReadyAddresses {
			w.checks(b, e, first)
			first = false
		}
	}
}

// allowance is how many seconds a startup probe gives its container.
func (p *probe) allowance() int {
	if p == nil {
		return 0
	}
	return p.InitialDelaySeconds + p.period()*p.failures()
}

func (p *probe) period() int   { return cmp.Or(p.PeriodSeconds, 10) }
func (p *probe) failures() int { return cmp.Or(p.FailureThreshold, 3) }

// checks writes the probes. Every service block needs readiness, and one is enough for restarts.
func (w *workload) checks(service *convert.Block, e endpoint, restarts bool) {
	for _, c := range w.containers() {
		if p := c.ReadinessProbe; p != nil {
			if w.probe(service, e, c, "ready", p); p.InitialDelaySeconds > 0 {
				w.note(p.line("initialDelaySeconds"), differs, "initialDelaySeconds: the instance is ready as soon as the probe passes")
			}
		}
		if p := c.LivenessProbe; p != nil && restarts {
			grace := seconds(max(1, p.InitialDelaySeconds, c.StartupProbe.allowance()))
			w.probe(service, e, c, "live", p).Add("check_restart").Set("limit", 1).Set("grace", grace) // the limit counts once the check is critical
		}
		switch p := c.StartupProbe; {
		case p == nil:
		case c.ReadinessProbe == nil:
			w.probe(service, e, c, "started", p)
			w.note(c.line("startupProbe"), differs, "startupProbe: it goes on as a readiness probe; only a liveness probe restarts, after %s", seconds(p.allowance()))
		default:
			w.note(c.line("startupProbe"), differs, "startupProbe: the readiness probe takes its place; only a liveness probe restarts, after %s", seconds(p.allowance()))
		}
	}
}

func (w *workload) probe(service *convert.Block, e endpoint, c container, name string, p *probe) *convert.Block {
	b, port := service.Add("check").Set("name", c.Name+"-"+name), ""
	switch {
	case p.Exec != nil && len(p.Exec.Command) > 0:
		var args []string
		for _, arg := range p.Exec.Command[1:] {
			args = append(args, expand(arg, c.written).text(convert.Literal))
		}
		b.Set("type", "script").Set("command", convert.Literal(p.Exec.Command[0])).Set("args", args)
		service.Set("meta", literals(e.labels, labels{"steppe.warnings": "critical"})) // exit code 1 is a failure
	case p.HTTPGet != nil:
		port = p.HTTPGet.Port
		b.Set("type", "http").Set("path", convert.Literal("/"+strings.TrimPrefix(p.HTTPGet.Path, "/")))
		if w.oneOf(p.origin, "scheme", p.HTTPGet.Scheme, "HTTP", "HTTPS") == "HTTPS" {
			b.Set("protocol", "https").Set("tls_skip_verify", true)
		}
		headers := map[string][]string{}
		for _, h := range p.HTTPGet.HTTPHeaders {
			w.checkName(p.line("httpGet"), "the header's name", h.Name)
			headers[h.Name] = append(headers[h.Name], convert.Literal(h.Value))
			b.One("header").Set(h.Name, headers[h.Name])
		}
	case p.TCPSocket != nil:
		port = p.TCPSocket.Port
		b.Set("type", "tcp")
	case p.Grpc != nil:
		port = p.Grpc.Port
		b.Set("type", "grpc").Set("grpc_service", convert.Literal(p.Grpc.Service))
	default:
		w.fail(p.line(""), "a probe needs httpGet, tcpSocket, grpc, or exec with a command")
	}
	if n := cmp.Or(portNumber(port, c), portNumber(port, w.containers()...)); n == 0 && p.Exec == nil {
		w.fail(p.line(""), "the container has no port named %q: write the probe's port as a number", port)
	} else if n != 0 && n != e.target {
		b.Set("port", strconv.Itoa(n))
	}
	b.Set("task", taskName(c.Name)).Set("interval", seconds(p.period())).Set("timeout", seconds(max(1, p.TimeoutSeconds)))
	if p.SuccessThreshold > 1 {
		b.Set("success_before_passing", p.SuccessThreshold)
	}
	return b.Set("failures_before_critical", p.failures())
}

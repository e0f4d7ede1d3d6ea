package kubernetes

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

// allowance returns how many seconds a startup probe gives its container.
func (p *probe) allowance() int {
	if p == nil {
		return 0
	}
	return p.InitialDelaySeconds + p.period()*p.failures()
}

func (p *probe) period() int   { return cmp.Or(p.PeriodSeconds, 10) }
func (p *probe) failures() int { return cmp.Or(p.FailureThreshold, 3) }

// checks converts the probes to checks. Every service block needs the readiness checks, but only one needs those
// that restart the task.
func (w *workload) checks(service *convert.Block, e endpoint, restarts bool) {
	for _, c := range w.containers() {
		if p := c.ReadinessProbe; p != nil {
			check := w.probe(service, e, c, "ready", p)
			w.delay(check, p)
			if w.late() && p.Exec == nil && child(p.node, "httpGet", "host").Value+child(p.node, "tcpSocket", "host").Value == "" {
				check.Set("address_mode", "alloc") // a program that listens only on localhost is not ready
			}
		}
		switch {
		case c.LivenessProbe == nil || !restarts:
		case w.livenessGrace(c) == 0:
			w.liveness(service, e, c)
		default: // the check is in writeLiveness's service, but stored jobs have the meta here too
			failOnWarnings(service, e, c.LivenessProbe)
		}
		switch p := c.StartupProbe; {
		case p == nil, w.late():
		case c.ReadinessProbe == nil:
			w.probe(service, e, c, "started", p)
			w.note(c.line("startupProbe"), differs, "startupProbe: it goes on as a readiness probe; only a liveness probe restarts, after %s",
				seconds(p.allowance()))
		default:
			w.note(c.line("startupProbe"), differs, "startupProbe: the readiness probe takes its place; only a liveness probe restarts, after %s",
				seconds(p.allowance()))
		}
	}
}

// delay gives a check the initial delay of its probe.
func (w *workload) delay(check *convert.Block, p *probe) {
	if p.InitialDelaySeconds > 0 && w.late() {
		check.Set("initial_delay", seconds(p.InitialDelaySeconds))
	} else if p.InitialDelaySeconds > 0 {
		w.note(p.line("initialDelaySeconds"), differs, "initialDelaySeconds: the instance is ready as soon as the probe passes")
	}
}

// failOnWarnings makes exit code 1 of a probe's command a failure, as in Kubernetes, instead of a warning.
func failOnWarnings(service *convert.Block, e endpoint, p *probe) {
	if p.Exec != nil && len(p.Exec.Command) > 0 {
		service.Set("meta", literals(e.labels, labels{"steppe.warnings": "critical"}))
	}
}

func (w *workload) probe(service *convert.Block, e endpoint, c container, name string, p *probe) *convert.Block {
	failOnWarnings(service, e, p)
	return w.fillCheck(service.Add("check").Set("name", c.Name+"-"+name), e, c, p)
}

// request writes the HTTP request of a check or of a hook, which never verifies certificates.
func (w *workload) request(b *convert.Block, in origin, get *httpGet, isCheck bool) {
	b.Set("path", convert.Literal("/"+strings.TrimPrefix(get.Path, "/")))
	if w.oneOf(in, "scheme", get.Scheme, "HTTP", "HTTPS") == "HTTPS" {
		b.Set("protocol", "https")
		if isCheck {
			b.Set("tls_skip_verify", true)
		}
	}
	headers := map[string][]string{}
	for _, h := range get.HTTPHeaders {
		w.checkName(in.line("httpGet"), "the header's name", h.Name)
		headers[h.Name] = append(headers[h.Name], convert.Literal(h.Value))
		b.One("header").Set(h.Name, headers[h.Name])
	}
}

func (w *workload) fillCheck(b *convert.Block, e endpoint, c container, p *probe) *convert.Block {
	port := ""
	switch {
	case p.Exec != nil && len(p.Exec.Command) > 0:
		var args []string
		lookup := func(name string) value {
			v := c.written(name)
			for _, p := range v {
				w.spend(len(p.text))
			}
			return v
		}
		for _, arg := range p.Exec.Command[1:] {
			args = append(args, expand(arg, lookup).text(convert.Literal))
		}
		b.Set("type", "script").Set("command", convert.Literal(p.Exec.Command[0])).Set("args", args)
	case p.HTTPGet != nil:
		port = p.HTTPGet.Port
		w.request(b.Set("type", "http"), p.origin, p.HTTPGet, true)
	case p.TCPSocket != nil:
		port = p.TCPSocket.Port
		b.Set("type", "tcp")
	case p.Grpc != nil:
		port = p.Grpc.Port
		b.Set("type", "grpc").Set("grpc_service", convert.Literal(p.Grpc.Service))
	default:
		w.fail(p.line(""), "a probe needs httpGet, tcpSocket, grpc, or exec with a command")
	}
	switch n := cmp.Or(portNumber(port, c), portNumber(port, w.containers()...)); {
	case n == 0 && p.Exec == nil && p == c.ReadinessProbe && w.late() && (w.all.editing || w.earlier):
		b.Set("port", convert.Literal(port))
		w.note(p.line(""), differs, "the container has no port named %q, so the pod is never ready, as in Kubernetes: write the probe's port as a number", port)
	case n == 0 && p.Exec == nil:
		w.giveUp(p.line(""), "the container has no port named %q: write the probe's port as a number", port)
	case n != 0 && n != e.target:
		b.Set("port", strconv.Itoa(n))
	}
	b.Set("task", taskName(c.Name)).Set("interval", seconds(p.period())).Set("timeout", seconds(max(1, p.TimeoutSeconds)))
	if p.SuccessThreshold > 1 {
		b.Set("success_before_passing", p.SuccessThreshold)
	}
	return b.Set("failures_before_critical", p.failures())
}

// livenessGrace returns for how many seconds the failures of a container's liveness probe are ignored.
func (w *workload) livenessGrace(c container) int {
	switch {
	case c.LivenessProbe == nil:
		return 0
	case w.late(): // it never decides readiness, and the node holds it back until the startup probe has passed
		return 1
	}
	return max(c.LivenessProbe.InitialDelaySeconds, c.StartupProbe.allowance())
}

// writeLiveness puts delayed liveness probes in a separate service that nobody connects to. In the pod's real
// services they would block traffic until their delay had passed.
func (w *workload) writeLiveness(g *convert.Block) {
	var b *convert.Block
	for _, c := range w.containers() {
		if w.livenessGrace(c) == 0 {
			continue
		}
		if b == nil {
			b = g.Add("service").Set("name", w.id+"-liveness").Set("headless", true).Set("on_update", "ignore")
		}
		if w.late() {
			b.Set("name", model.PodChecks+".liveness")
		}
		w.liveness(b, endpoint{service: &service{}}, c)
	}
}

func (w *workload) liveness(service *convert.Block, e endpoint, c container) {
	grace := seconds(max(1, w.livenessGrace(c)))
	check := w.probe(service, e, c, "live", c.LivenessProbe)
	if w.late() {
		w.delay(check, c.LivenessProbe)
	}
	check.Add("check_restart").Set("limit", 1).Set("grace", grace) // 1 is enough: failures count only once the check is critical
}

package kubernetes

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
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
			w.probe(service, e, c, "ready", p)
			if p.InitialDelaySeconds > 0 {
				w.note(p.line("initialDelaySeconds"), differs, "initialDelaySeconds: the instance is ready as soon as the probe passes")
			}
		}
		if c.LivenessProbe != nil && restarts {
			check := w.liveness(service, e, c)
			if c.delaysLiveness() {
				check.Former()
			}
		}
		switch p := c.StartupProbe; {
		case p == nil:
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

func (w *workload) probe(service *convert.Block, e endpoint, c container, name string, p *probe) *convert.Block {
	b := service.Add("check").Set("name", c.Name+"-"+name)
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
		service.Set("meta", literals(e.labels, labels{"steppe.warnings": "critical"})) // make exit code 1 a failure, as in Kubernetes, instead of a warning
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

// delaysLiveness reports whether a container's liveness probe has an initial period in which failures are ignored.
func (c container) delaysLiveness() bool {
	return c.LivenessProbe != nil && max(c.LivenessProbe.InitialDelaySeconds, c.StartupProbe.allowance()) > 0
}

// writeLiveness puts delayed liveness probes in a separate service that nobody connects to. In the pod's real
// services they would block traffic until their delay had passed.
func (w *workload) writeLiveness(g *convert.Block) {
	var b *convert.Block
	for _, c := range w.containers() {
		if !c.delaysLiveness() {
			continue
		}
		if b == nil {
			b = g.Add("service").Recent().Set("name", w.id+"-liveness").Set("headless", true).Set("on_update", "ignore")
		}
		w.liveness(b, endpoint{service: &service{}}, c)
	}
}

func (w *workload) liveness(service *convert.Block, e endpoint, c container) *convert.Block {
	grace := seconds(max(1, c.LivenessProbe.InitialDelaySeconds, c.StartupProbe.allowance()))
	check := w.probe(service, e, c, "live", c.LivenessProbe)
	check.Add("check_restart").Set("limit", 1).Set("grace", grace) // 1 is enough: failures count only once the check is critical
	return check
}

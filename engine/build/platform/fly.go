package platform

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
)

func (r *reader) fly(root *node) {
	root.ignore("app", "primary_region", "vm", "swap_size_mb", "console_command")
	build := root.get("build")
	r.dockerfile(build.get("dockerfile"))
	r.Target = build.get("build-target").or(build.get("build_target")).text()
	for _, arg := range build.get("args").fields() {
		seq.Put(&r.BuildArgs, arg.key, arg.text())
	}
	service := r.flyService(root)
	web := flyWebProcess(service, root.get("processes"))
	r.flyProcesses(root, web)
	forWeb := func(n *node) bool {
		return n.get("processes").empty() || slices.Contains(n.get("processes").texts(), web)
	}
	for _, check := range root.get("checks").fields() {
		if forWeb(check) && r.Port != 0 && port(check.get("port")) == r.Port {
			r.flyCheck(check)
		} else {
			r.leave(check, "the check %s", label(check.key))
		}
	}
	for _, mount := range root.get("mounts").items() {
		mount.ignore("source", "initial_size", "auto_extend_size_threshold", "auto_extend_size_increment", "auto_extend_size_limit")
		if forWeb(mount) {
			r.volume(mount.get("destination"))
		} else {
			r.leave(mount, "a worker's volume (see steppe set -volume)")
		}
	}
	for _, env := range root.get("env").items() {
		for _, v := range env.fields() {
			if r.isNew(v, v.key) {
				r.variable(v.key, v)
			}
		}
	}
}

// flyService reads and returns the first service that speaks HTTP, or nil.
func (r *reader) flyService(root *node) (web *node) {
	isHTTP := func(p *node) bool {
		return slices.Contains(p.get("handlers").texts(), "http") || port(p.get("port")) == 80
	}
	for _, s := range slices.Concat(root.get("http_service").items(), root.get("services").items()) {
		internal := s.get("internal_port")
		if !internal.empty() && port(internal) == 0 {
			r.fail(internal.line, "internal_port must be a number from 1 to 65535")
		}
		number := cmp.Or(port(internal), 8080)
		if web == nil && (s.key == "http_service" || slices.ContainsFunc(s.get("ports").items(), isHTTP)) {
			web, r.Port = s, number
		}
		if number != r.Port {
			r.leave(s, "the service at port %d", number)
			continue
		}
		s.ignore("processes", "ports", "force_https", "auto_start_machines", "tcp_checks")
		for _, check := range slices.Concat(s.get("checks").items(), s.get("http_checks").items()) {
			r.flyCheck(check)
		}
	}
	return web
}

func (r *reader) flyCheck(check *node) {
	check.ignore("type", "interval", "timeout", "grace_period", "restart_limit", "tls_skip_verify")
	r.health(check.get("path"))
}

// flyWebProcess returns the name of the process that gets the requests.
func flyWebProcess(service, processes *node) string {
	if len(processes.fields()) == 0 {
		return "app"
	}
	if service == nil {
		return "web"
	}
	for _, name := range append(service.get("processes").texts(), "app", "web") {
		if processes.get(name).kind != absent {
			return name
		}
	}
	return processes.fields()[0].key
}

// flyProcesses puts the entrypoint before each command, because Fly.io replaces only CMD, and a Procfile replaces both.
func (r *reader) flyProcesses(root *node, web string) {
	experimental := root.get("experimental")
	experimental.ignore("auto_rollback")
	entrypoint := r.entrypoint()
	command := func(n *node) string {
		switch {
		case n.empty():
			return ""
		case n.kind == list:
			return strings.TrimSpace(entrypoint + shellWords(n.texts()))
		}
		return entrypoint + n.text()
	}
	r.process("release", command(root.get("deploy").get("release_command")))
	r.process("web", command(experimental.get("cmd")))
	for _, p := range root.get("processes").fields() {
		switch {
		case p.key == web:
			r.process("web", command(p))
		case p.empty():
			r.leave(root.get("processes"), "the process %s, which has no command", label(p.key))
		default:
			r.worker(p, p.key, command(p))
		}
	}
}

// entrypoint returns what the project's Dockerfile sets itself. Mistakes in that file are left for the build to report.
func (r *reader) entrypoint() string {
	text, err := load(r.files, cmp.Or(r.Dockerfile, "Dockerfile"))
	if err != nil {
		return ""
	}
	return shellWords(dockerfile.Entrypoint(text, dockerfile.Options{Target: r.Target, Args: r.BuildArgs}))
}

// shellWords quotes words, and puts a space after each.
func shellWords(words []string) string {
	var line strings.Builder
	for _, word := range words {
		line.WriteString(hint.Word(word) + " ")
	}
	return line.String()
}

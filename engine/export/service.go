package export

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
)

// composeKeys maps the keys of a container's config to those of a service that take the same values.
var composeKeys = map[string]string{
	"entrypoint": "entrypoint", "work_dir": "working_dir", "init": "init", "hostname": "hostname", "labels": "labels", "privileged": "privileged",
	"cap_add": "cap_add", "cap_drop": "cap_drop", "security_opt": "security_opt", "readonly_rootfs": "read_only", "group_add": "group_add",
	"extra_hosts": "extra_hosts", "dns_servers": "dns", "sysctl": "sysctls", "shm_size": "shm_size", "tmpfs": "tmpfs", "pids_limit": "pids_limit",
	"tty": "tty", "interactive": "stdin_open",
}

// otherKeys are the keys of a container's config that the functions of this package translate.
var otherKeys = []string{"image", "command", "args", "ports", "volumes", "volume_path", "memory_hard_limit"}

var conditions = map[string]string{model.ConditionStarted: "service_started", model.ConditionCompleted: "service_completed_successfully"}

// service is a Compose service that is being made from a task.
type service struct {
	*project
	apps.Unit
	name   string
	values *values
	// out is the service itself, with the mappings needs as its depends_on, and extension as its x-steppe.
	out, needs, extension fields
	mounts                []any
}

func (p *project) addService(ctx context.Context, u apps.Unit) (err error) {
	s := &service{project: p, Unit: u, name: plainName(u.Name()), out: fields{}, needs: fields{}, extension: fields{}}
	if s.values, err = p.valuesOf(ctx, u); err != nil {
		return err
	}
	if err := p.add(s.name, s.out); err != nil {
		return err
	}
	s.addProcess()
	s.addNetwork()
	s.addDependencies()
	for _, step := range []func(context.Context) error{s.addImage, s.addVolumes} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	s.set("depends_on", s.needs)
	s.set("x-steppe", s.extension)
	s.set("volumes", s.mounts)
	if u.Process() != "" {
		s.addIdentity()
	}
	p.env[u.Job.ID] = s.values.env
	return p.addEnv(s.name, s.out, s.values.env)
}

// addIdentity adds what the cluster has told source code about itself, such as the host that it must allow.
func (s *service) addIdentity() {
	if s.live == nil {
		return
	}
	told := map[string]string{apps.EnvRelease: strconv.Itoa(s.live.Number), apps.EnvCommit: s.live.Commit, apps.EnvURL: s.live.URL}
	if address, err := url.Parse(s.live.URL); err == nil {
		told[apps.EnvHost] = address.Hostname()
	}
	var hosts []string
	for _, offered := range s.Group.EachService {
		for _, r := range offered.Routes {
			hosts = append(hosts, hostsOf(s.Unit, r)...)
		}
	}
	told[apps.EnvHosts] = strings.Join(slices.Compact(slices.Sorted(slices.Values(hosts))), ",")
	for name, value := range told {
		if value != "" && s.values.env[name] == "" {
			s.values.env[name] = value
		}
	}
}

// set leaves out a text, list or mapping that is empty.
func (s *service) set(key string, value any) {
	if reflect.ValueOf(value).Len() > 0 {
		s.out[key] = value
	}
}

var configReference = lazy.Regexp(`\$\$\{|%%\{|\$\{[^}]*\}`)

var taskDirs = map[string]string{"${NOMAD_TASK_DIR}": "/local", "${NOMAD_SECRETS_DIR}": "/secrets"}

// resolve evaluates the texts in a value of the container's config, as its node would.
func (s *service) resolve(value any) any {
	switch value := value.(type) {
	case []any:
		return seq.Map(value, s.resolve)
	case float64: // YAML would write a large one with an exponent
		return int64(value)
	case json.Number:
		number, _ := value.Int64()
		return number
	case string:
		return configReference().ReplaceAllStringFunc(value, func(match string) string {
			if !strings.HasPrefix(match, "${") {
				return match[1:]
			}
			text, known := s.values.env[match[2:len(match)-1]]
			if dir := taskDirs[match]; dir != "" {
				return dir
			}
			if !known {
				s.leave("the value of %s in %s", match, s.name)
				return match
			}
			return text
		})
	}
	return value
}

// list returns a list of the container's config.
func (s *service) list(key string) []any {
	items, _ := s.resolve(s.Task.Config[key]).([]any)
	return items
}

func (s *service) addProcess() {
	for _, key := range seq.SortedKeys(s.Task.Config) {
		value := s.resolve(s.Task.Config[key])
		if blocks, _ := value.([]any); len(blocks) == 1 && reflect.ValueOf(blocks[0]).Kind() == reflect.Map { // a job file may write a mapping as a block
			value = blocks[0]
		}
		if composeKeys[key] != "" {
			s.out[composeKeys[key]] = value
		} else if !slices.Contains(otherKeys, key) {
			s.leave("the option %s of %s", key, s.name)
		}
	}
	command := s.list("args")
	if program := s.Task.Config["command"]; program != nil {
		command = append([]any{s.resolve(program)}, command...)
	}
	s.set("command", command)
	s.set("user", s.Task.User)
	s.set("stop_signal", s.Task.KillSignal)
	s.out["stop_grace_period"], s.out["restart"] = s.Task.KillTimeout.String(), "unless-stopped"
	if s.Group.OnSuccess == model.SuccessRepeats {
		s.leave("its pause of %v between two runs", s.Task.RestartPolicy.Delay)
	}
	if s.Group.OnSuccess != "" {
		s.out["restart"] = "on-failure"
	}
	limit, _ := s.resolve(s.Task.Config["memory_hard_limit"]).(int64)
	if mb := cmp.Or(int(limit), s.Task.Resources.MemoryMaxMB, s.Task.Resources.MemoryMB); mb > 0 {
		s.out["mem_limit"] = fmt.Sprintf("%dm", mb)
	}
	if cores := s.Task.Resources.CPULimit; cores > 0 {
		s.out["cpus"] = cores
	}
	if s.Task.Resources.DiskMBps+s.Task.Resources.NetworkMbits > 0 {
		s.leave("the limits of %s for disk and network", s.name)
	}
	switch {
	case apps.RunsOnce(s.Job):
		s.out["restart"], s.out["deploy"] = "no", fields{"mode": "replicated-job"}
	case s.Group.Autoscaled():
		s.leave("the autoscaling of %s", s.name)
	case s.Group.Count != 1:
		s.out["deploy"] = fields{"replicas": s.Group.Count}
	}
	if command := apps.ReleaseCommand(s.Job); command != "" && s.Task == apps.MainTask(s.Group) {
		s.extension["release"] = command
	}
	if len(s.Task.Artifacts)+len(s.Task.Resources.Devices) > 0 || s.Task.PostStart != nil || s.Task.PreStop != nil {
		s.leave("the artifacts, devices or hooks of %s", s.name)
	}
	if c := scriptCheck(s.Task); c != nil {
		test := append([]any{"CMD", c.Command}, seq.Map(c.Args, func(word string) any { return s.resolve(word) })...)
		s.out["healthcheck"] = fields{"test": test, "interval": c.Interval.String(), "timeout": c.Timeout.String()}
	} else if s.Task.ImageCheck == nil && !apps.RunsOnce(s.Job) {
		s.out["healthcheck"] = fields{"disable": true}
	}
}

// scriptCheck returns the check of a task that Compose can run too, or nil.
func scriptCheck(t *model.Task) *model.ServiceCheck {
	for _, s := range t.Services {
		for _, c := range s.Checks {
			if c.Type == "script" {
				return c
			}
		}
	}
	return nil
}

func (s *service) addDependencies() {
	for _, name := range apps.DatabasesOf(s.Job) {
		s.needs[name] = fields{"condition": "service_healthy"}
	}
	for _, use := range links.ServiceUses(s.Job, s.Group) {
		s.leave("%s, which %s uses, and its variables", use.Name, s.name)
	}
	for _, d := range s.Job.DependenciesOf(s.Group) {
		targets := seq.Select(s.units, func(u apps.Unit) bool {
			if d.Job == "" {
				return u.Job == s.Job && u.Group.Name == d.Name
			}
			return u.Job.ID == d.Job && cmp.Or(d.Group, u.Group.Name) == u.Group.Name
		})
		if len(targets) == 0 && s.needs[d.Job] == nil {
			s.leave("%s, on which %s depends", cmp.Or(d.Job, d.Name), s.name)
		}
		for _, u := range targets {
			healthy := "service_started"
			if scriptCheck(u.Task) != nil {
				healthy = "service_healthy"
			}
			s.needs[plainName(u.Name())] = fields{"condition": cmp.Or(conditions[d.Condition], healthy)}
		}
	}
}

// portOf returns the number at which the container listens for a port's label, or 0 if its node chooses that.
func (s *service) portOf(label string) int {
	for _, p := range s.Group.Ports() {
		if p.Label == label {
			return cmp.Or(max(0, p.To), p.Value)
		}
	}
	number, _ := strconv.Atoi(label)
	return number
}

func (s *service) addNetwork() {
	if main := (apps.Unit{Job: s.Job, Group: s.Group, Task: apps.MainTask(s.Group)}); main != s.Unit && slices.Contains(s.units, main) {
		s.out["network_mode"] = "service:" + plainName(main.Name())
		return
	}
	var ports, aliases []string
	var exposed []int
	for _, p := range s.Group.Ports() {
		switch to := s.portOf(p.Label); {
		case to == 0:
			s.leave("the port %s of %s, whose number its node chooses", p.Label, s.name)
		case p.Value == 0:
			ports = append(ports, fmt.Sprintf("127.0.0.1::%d", to))
		case p.HostNetwork == "" || p.HostNetwork == "default":
			address := map[string]string{model.FamilyIPv4: "0.0.0.0:", model.FamilyIPv6: "[::]:"}[p.Family]
			if p.Protocol != "udp" {
				ports = append(ports, fmt.Sprintf("%s%d:%d", address, p.Value, to))
			}
			if p.Protocol != "tcp" {
				ports = append(ports, fmt.Sprintf("%s%d:%d/udp", address, p.Value, to))
			}
		default:
			ports = append(ports, fmt.Sprintf("127.0.0.1:%d:%d", p.Value, to))
		}
	}
	for t, offered := range s.Group.EachService {
		name, _ := s.Job.ServiceName(s.Group, t, offered)
		if name = strings.TrimSuffix(name, "."+append(s.Job.SearchDomains(), "")[0]); name != s.name && !offered.Headless {
			aliases = append(aliases, name)
		}
		port := s.portOf(offered.PortLabel)
		if port == 0 {
			continue
		}
		exposed = append(exposed, port)
		published := slices.ContainsFunc(ports, func(text string) bool { return strings.HasSuffix(text, fmt.Sprint(":", port)) })
		if len(offered.Routes)+offered.NodePort > 0 && !published {
			ports = append(ports, fmt.Sprintf("127.0.0.1::%d", port))
		}
		s.addRoutes(offered.Routes, port)
		if slices.ContainsFunc(offered.Checks, func(c *model.ServiceCheck) bool { return c.Type == "http" }) {
			s.leave("the health path of %s", s.name)
		}
	}
	s.set("ports", ports)
	s.set("expose", slices.Compact(slices.Sorted(slices.Values(exposed))))
	if len(aliases) > 0 {
		s.out["networks"] = fields{"default": fields{"aliases": slices.Compact(slices.Sorted(slices.Values(aliases)))}}
	}
	if s.Group.NetworkPolicy != nil {
		s.leave("the network policy of %s", s.name)
	}
}

// hasRules reports whether a route does more than the export writes down.
func hasRules(r *model.Route) bool {
	plain := &model.Route{Hosts: r.Hosts, Path: r.Path, Exact: r.Exact, StripPrefix: r.StripPrefix, Compress: r.Compress, Weight: r.Weight}
	return !reflect.DeepEqual(r, plain)
}

// ruled reports whether one of the app's routes for a host has rules. The others would then serve its paths without them.
func (p *project) ruled(host string) bool {
	for _, u := range p.units {
		for _, offered := range u.Group.EachService {
			if slices.ContainsFunc(offered.Routes, func(r *model.Route) bool { return hasRules(r) && slices.Contains(hostsOf(u, r), host) }) {
				return true
			}
		}
	}
	return false
}

// hostsOf replaces a name below the cluster's domain, which another cluster does not have.
func hostsOf(u apps.Unit, r *model.Route) []string {
	if len(r.Hosts) == 0 {
		return []string{strings.ReplaceAll(plainName(u.Job.ID), "_", "-") + ".localhost"}
	}
	return r.Hosts
}

func (s *service) addRoutes(routes []*model.Route, port int) {
	for _, r := range routes {
		for _, host := range hostsOf(s.Unit, r) {
			if s.ruled(host) {
				s.leave("the domain %s, which has a password, a redirect or other rules", host)
				continue
			}
			route := fields{"host": host, "port": port, "path": r.Path, "exact": r.Exact, "strip_prefix": r.StripPrefix, "compress": r.Compress}
			maps.DeleteFunc(route, func(_ string, value any) bool { return value == "" || value == false })
			others, _ := s.extension["routes"].([]fields)
			s.extension["routes"] = append(others, route)
		}
	}
}

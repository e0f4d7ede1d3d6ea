package compose

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

var (
	notInImage = lazy.Regexp(`[^a-z0-9]{2,}`)
	shellWord  = lazy.Regexp(`^[\w./:=@,+-]+$`)
	security   = lazy.Regexp(
		`^(no-new-privileges([:=].*)?|seccomp[:=](unconfined|builtin)|apparmor[:=].+|label[:=]disable|systempaths[:=]unconfined|writable-cgroups[:=]true)$`)
)

// image returns the service's image name. Locally built images get a localhost prefix, so that no public registry
// can supply an image of that name.
func (s *service) image() string {
	if s.Build == nil {
		return cmp.Or(s.p.built[strings.TrimSuffix(s.Image, ":latest")], s.Image)
	}
	if s.builtImage != "" {
		return s.builtImage
	}
	_, tag, _ := strings.Cut(path.Base(strings.Split(s.Image, "@")[0]), ":")
	return "localhost/" + strings.Trim(notInImage().ReplaceAllString(strings.ToLower(s.p.Name+"-"+s.Name), "-"), "-_.") + ":" + cmp.Or(tag, "latest")
}

// shellQuote leaves more words bare than hint.Word. Its result is part of jobs, which another spelling would restart.
func shellQuote(word string) string {
	if shellWord().MatchString(word) {
		return word
	}
	return hint.Quote(word)
}

func (s *service) build() {
	b := s.Build
	if b == nil {
		return
	}
	if s.builtImage != "" {
		s.note("build", mapped, "the image is built on the cluster")
		return
	}
	if b.DockerfileInline != "" || len(b.Secrets) > 0 || b.NoCache || len(b.AdditionalContexts) > 0 {
		s.note("build", differs, "the printed command lacks dockerfile_inline, secrets, no_cache and additional_contexts: add their flags")
	}
	words := []string{"docker", "build", "-t", s.image()}
	if file := cmp.Or(b.Dockerfile, "Dockerfile"); file != "Dockerfile" {
		if filepath.IsAbs(b.Context) && !filepath.IsAbs(file) {
			file = filepath.Join(b.Context, file)
		}
		words = append(words, "-f", s.p.shown(file))
	}
	if b.Target != "" {
		words = append(words, "--target", b.Target)
	}
	if s.Platform != "" {
		words = append(words, "--platform", s.Platform)
	}
	for _, name := range keys(b.Args) {
		if value := b.Args[name]; value != nil && !LooksSecret(name, *value) && !s.p.hasPassword(*value) {
			name += "=" + *value
		} else if value != nil {
			s.note("build.args", differs, "%s looks secret, and is not printed: export it before the build", name)
		}
		words = append(words, "--build-arg", name)
	}
	words = append(words, credentials().ReplaceAllString(s.p.shown(b.Context), "://"))
	s.note("build", differs, "this does not build the image. To do so: %s && docker save %s | steppe image load -",
		strings.Join(seq.Map(words, shellQuote), " "), s.image())
}

func (s *service) process() {
	entrypoint, command := seq.Map(s.Entrypoint, s.setting("entrypoint")), seq.Map(s.Command, s.setting("command"))
	if s.Entrypoint != nil && strings.Join(entrypoint, "") == "" { // an empty entrypoint clears the image's
		if entrypoint, command = command, nil; entrypoint == nil {
			s.note("entrypoint", refused, "it is empty: write the program in command")
		}
	}
	s.config.Set("entrypoint", entrypoint).Set("args", command).Set("work_dir", convert.Setting(s.WorkingDir))
	s.p.scanAddresses(strings.Join(slices.Concat(s.Entrypoint, s.Command), " "))
	s.task.Set("user", s.User).Set("kill_timeout", duration(s.StopGracePeriod, 10*time.Second))
	if duration(s.StopGracePeriod, 0) > model.DefaultMaxKillTimeout {
		s.note("stop_grace_period", differs, "a node waits at most an hour, unless its agent's client.max_kill_timeout is raised to %s", s.StopGracePeriod)
	}
	if strings.Trim(s.StopSignal, "0123456789") == "" {
		s.oneOf("stop_signal", s.StopSignal, "a name such as SIGTERM")
	} else {
		s.task.Set("kill_signal", "SIG"+strings.TrimPrefix(strings.ToUpper(s.StopSignal), "SIG"))
	}
	if s.Init != nil {
		s.config.Set("init", *s.Init)
	}
	setNonZero(s.config, "interactive", s.StdinOpen || s.Tty)
	if s.Tty {
		s.config.Set("tty", true)
	}
}

func (s *service) container() {
	c := s.config
	limits := map[string]string{}
	for name, u := range s.Ulimits {
		limits[name] = fmt.Sprintf("%d:%d", cmp.Or(u.Single, u.Soft), cmp.Or(u.Single, u.Hard))
	}
	c.Set("labels", eachValue(s.otherLabels(s.Labels), s.setting("labels"))).Set("sysctl", eachValue(s.Sysctls, convert.Setting)).Set("ulimit", limits)
	s.resolver()
	setNonZero(c, "readonly_rootfs", s.ReadOnly)
	setNonZero(c, "shm_size", int64(s.ShmSize))
	setNonZero(c, "oom_score_adj", s.OomScoreAdj)
	setNonZero(c, "force_pull", s.PullPolicy == "always" && s.image() == s.Image)
	if s.image() == s.Image && !slices.Contains([]string{"", "always", "missing", "if_not_present"}, s.PullPolicy) {
		if s.PullPolicy == "never" && !strings.HasPrefix(s.Image, "localhost/") {
			s.note("pull_policy", differs, "a node that lacks the image pulls it; load it first: docker save %s | steppe image load -", shellQuote(s.Image))
		} else if s.PullPolicy != "never" {
			s.note("pull_policy", differs, "a node pulls an image when it lacks it")
		}
	}
	if l := s.Logging; l != nil && l.Driver == "none" {
		c.Add("logging").Set("type", l.Driver)
	} else if l != nil {
		s.oneOf("logging.driver", l.Driver, "json-file", "local", "none")
	}
}

// resolver writes the hostname, DNS and network settings. A service that shares another's network takes them from
// that one.
func (s *service) resolver() {
	c, h := s.config, s.host
	c.Set("hostname", h.instanceSetting(h.hostname())).Set("extra_hosts", slices.Sorted(slices.Values(h.ExtraHosts.AsList(":"))))
	c.Set("dns_servers", h.nameServers()).Set("dns_search_domains", []string(h.DNSSearch)).Set("dns_options", h.DNSOpts)
	if strings.Contains(h.NetworkMode, ":") { // service.join has already reported this network mode as unsupported
		return
	}
	switch mode := h.oneOf("network_mode", h.NetworkMode, "bridge", "host", "none", "default"); {
	case len(h.guests) == 0 || mode == "host":
		c.Set("network_mode", mode)
	case mode == "none":
		s.group.One("network").Set("mode", mode)
	default:
		s.group.One("network").Set("mode", "bridge")
	}
}

const usualCaps = "audit_write chown dac_override fowner fsetid kill mknod net_bind_service net_raw setfcap setgid setpcap setuid sys_chroot"

// ipc converts the IPC modes that need no privileges, and reports whether it has handled the field.
func (s *service) ipc() bool {
	switch {
	case s.Ipc == "host":
		return false
	case s.sharesIPC():
		s.config.Set("ipc_mode", "group")
	case s.Ipc == "none":
		s.config.Set("ipc_mode", "none")
	case strings.Contains(s.Ipc, ":"):
		s.note("ipc", refused, "only the tasks of one job share it: also write network_mode: %s", s.Ipc)
	default:
		return false
	}
	return true
}

func (s *service) privileges() {
	const needs = `the nodes' agents need plugin "docker" { config { %s } }`
	setNonZero(s.config, "privileged", s.Privileged)
	if s.Privileged {
		s.note("privileged", differs, needs, "allow_privileged = true")
	}
	for _, m := range [][3]string{{"pid", "pid_mode", s.Pid}, {"ipc", "ipc_mode", s.Ipc}, {"uts", "uts_mode", s.Uts}, {"cgroup", "cgroupns", s.Cgroup}} {
		if m[0] == "ipc" && s.ipc() {
			continue
		}
		if s.oneOf(m[0], m[2], "host", "private", "shareable") == "host" {
			s.config.Set(m[1], "host")
			s.note(m[0], differs, needs, "allow_privileged = true")
		}
	}
	if s.oneOf("userns_mode", s.UserNSMode, "host", "auto") == "auto" {
		s.config.Set("userns", true)
	}
	for _, name := range s.CapAdd {
		if name = strings.TrimPrefix(strings.ToLower(name), "cap_"); !slices.Contains(strings.Fields(usualCaps), name) {
			s.note("cap_add", differs, needs, fmt.Sprintf("allow_caps = [..., %q]", name))
		}
	}
	var options, devices []string
	for _, option := range s.SecurityOpt {
		if security().MatchString(option) {
			options = append(options, option)
			if strings.HasPrefix(option, "systempaths") || strings.HasPrefix(option, "writable-cgroups") {
				s.note("security_opt", differs, needs, "allow_privileged = true")
			}
		} else {
			s.oneOf("security_opt", option, "no-new-privileges", "seccomp=unconfined", "apparmor=PROFILE")
		}
	}
	for _, d := range s.Devices {
		if path.IsAbs(d.Source) {
			devices = append(devices, d.Source+":"+d.Target+":"+d.Permissions)
			s.note("devices", differs, needs, fmt.Sprintf("allow_devices = [%q]", d.Source))
		} else {
			s.note("devices", refused, "the scheduler grants CDI devices: write gpus: [{count: 1}] for a GPU, or a path in /dev")
		}
	}
	s.config.Set("cap_add", s.CapAdd).Set("cap_drop", s.CapDrop).Set("security_opt", options).Set("group_add", s.GroupAdd).Set("devices", devices)
}

const (
	leastMemory   = 10
	noMemoryLimit = -1
	// usualCPU, a task's default in MHz, corresponds to Docker's default of usualShares CPU shares.
	usualCPU, usualShares = 100, 1024
)

func megabytes(n types.UnitBytes) int64 {
	if n <= 0 {
		return 0
	}
	return max(leastMemory, (int64(n)-1)>>20+1)
}

func (s *service) resources() {
	limits, reserved := cmp.Or(s.Deploy.Resources.Limits, &types.Resource{}), cmp.Or(s.Deploy.Resources.Reservations, &types.Resource{})
	limit := megabytes(cmp.Or(limits.MemoryBytes, s.MemLimit))
	memory := cmp.Or(megabytes(cmp.Or(reserved.MemoryBytes, s.MemReservation)), model.UnstatedMemoryMB)
	if limit == 0 || limit > memory {
		s.config.Set("memory_hard_limit", cmp.Or(limit, noMemoryLimit))
	} else {
		memory = limit
	}
	b := s.task.Add("resources").Set("memory", memory)
	s.cpu(b, float64(reserved.NanoCPUs), float64(limits.NanoCPUs))
	setNonZero(s.config, "pids_limit", cmp.Or(limits.Pids, s.PidsLimit))
	s.config.Set("cpuset_cpus", s.CPUSet)
	s.gpus(b, reserved.Devices)
}

// cpu writes the reservation and the limit. The arguments are the cores in deploy.resources.
func (s *service) cpu(b *convert.Block, reserved, limit float64) {
	const usualPeriod = 100_000
	mhzOf := func(cores float64) int64 { return int64(math.Round(cores * model.NominalCoreMHz)) }
	mhz := cmp.Or(mhzOf(reserved), (s.CPUShares*usualCPU+usualShares-1)/usualShares)
	most := mhzOf(cmp.Or(limit, float64(s.CPUS), float64(s.CPUQuota)/float64(cmp.Or(s.CPUPeriod, usualPeriod))))
	if most > 0 && mhz > max(most, usualCPU) {
		s.note("cpus", differs, "the service reserves %d MHz and not %d, because this limit allows no more", max(most, usualCPU), mhz)
		mhz = max(most, usualCPU)
	}
	setNonZero(b, "cpu", mhz)
	if most > 0 {
		b.Set("cpu_limit", convert.CPULimit(most))
	}
}

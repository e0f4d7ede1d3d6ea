package kubernetes

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// sharedProcesses is the task that holds the process namespace of a pod with shareProcessNamespace. No container has this name.
const sharedProcesses = "processes_"

var (
	sleeps     = lazy.Regexp(`^(?:\S*sh -c )?(?:\S*/)?sleep (\d{1,6})s?;?\s*$`)
	sysctlName = lazy.Regexp(`^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$`)
)

// always fills a restart block that never gives up.
func (w *workload) always(restart *convert.Block) {
	restart.Set("attempts", model.UnlimitedAttempts).Set("delay", 5*time.Second).Set("mode", model.RestartModeDelay)
	if w.late() {
		restart.Set("delay", 2*time.Second).Set("max_delay", 5*time.Minute)
	}
}

// stopping converts the grace period and the preStop hook. A hook that sleeps does not count towards max_kill_timeout.
func (t *task) stopping() {
	grace := valueOr(t.pod.TerminationGracePeriodSeconds, defaultGraceSeconds)
	if seconds(grace) > model.DefaultMaxKillTimeout {
		t.note(t.pod.line("terminationGracePeriodSeconds"), differs,
			"terminationGracePeriodSeconds: a node waits at most for its max_kill_timeout, by default an hour")
	}
	if h := t.c.Lifecycle.PreStop; h != nil {
		delay := h.Sleep.Seconds
		if m := sleeps().FindStringSubmatch(strings.Join(h.Exec.Command, " ")); m != nil {
			delay, _ = strconv.Atoi(m[1])
		} else if delay == 0 {
			t.hook("pre_stop", h)
		}
		t.block.Set("shutdown_delay", seconds(min(delay, grace)))
		grace -= delay
	}
	t.block.Set("kill_timeout", seconds(max(1, grace))).Set("kill_signal", t.c.Lifecycle.StopSignal)
}

// hook writes the block of a postStart or preStop hook, which may be nil.
func (t *task) hook(name string, h *hook) {
	switch {
	case h == nil:
	case h.Exec.Command != nil:
		b := t.block.Add(name).Set("command", convert.Literal(h.Exec.Command[0]))
		args := seq.Map(h.Exec.Command[1:], convert.Literal)
		b.Set("args", args)
	case h.HTTPGet != nil:
		get, line := h.HTTPGet, h.line("httpGet")
		port := portNumber(get.Port, t.c)
		if port == 0 {
			t.giveUp(line, "the container has no port named %q: write the hook's port as a number", get.Port)
		}
		b := t.block.Add(name).Set("port", strconv.Itoa(port))
		t.request(b, h.origin, &get.httpGet, false)
		if _, err := netip.ParseAddr(get.Host); err == nil {
			b.Set("host", get.Host)
		} else if cmp.Or(get.Host, "localhost") != "localhost" {
			t.note(line, refused, "host: a hook's request goes to the pod or to an IP address: write exec with a command that sends it")
		}
	case h.Sleep.Seconds > 0:
		t.block.Add(name).Set("sleep", seconds(h.Sleep.Seconds))
	}
}

// lifecycle says when the container starts, and what follows its start and its end. index counts the init containers too.
func (t *task) lifecycle(index int) {
	c, isInit := t.c, index < len(t.pod.InitContainers)
	t.stopping()
	if isInit {
		t.block.Add("lifecycle").Set("hook", "prestart")
	}
	t.block.Set("meta", t.taskMeta(index))
	switch {
	case isInit && c.RestartPolicy == "Always":
		t.block.One("lifecycle").Set("sidecar", true)
		if t.batch() {
			t.always(t.block.Add("restart"))
		}
		if c.StartupProbe != nil && !t.late() {
			t.note(c.line("startupProbe"), differs, "startupProbe: later containers start as soon as the sidecar runs")
		}
	case isInit && (cmp.Or(c.ReadinessProbe, c.LivenessProbe, c.StartupProbe) != nil || c.Lifecycle.PostStart != nil):
		t.fail(c.line(""), "an init container with probes or postStart needs restartPolicy: Always")
	case c.RestartPolicy != "" && c.RestartPolicy != t.restart:
		t.note(c.line("restartPolicy"), refused, "restartPolicy: the pod's policy applies to all containers: delete the line")
	case !isInit && t.restart == "Never" && len(t.pod.Containers) > 1 && t.late():
		t.block.Set("fails_alone", true)
	}
	t.hook("post_start", c.Lifecycle.PostStart)
	if c.StartupProbe != nil && t.late() {
		t.delay(t.fillCheck(t.block.Add("startup_check"), endpoint{}, c, c.StartupProbe), c.StartupProbe)
	}
}

func (t *task) taskMeta(index int) labels {
	meta := labels{}
	ordered := index > 0 || t.pod.ShareProcessNamespace
	if main := index - len(t.pod.InitContainers); main >= 0 {
		// A container waits for the postStart hooks before it. It must not wait for a startup probe, which may depend on it.
		earlier := t.pod.Containers[:main]
		ordered = slices.ContainsFunc(earlier, func(c container) bool { return c.Lifecycle.PostStart != nil }) &&
			!slices.ContainsFunc(earlier, func(c container) bool { return c.StartupProbe != nil })
	}
	if ordered {
		meta["steppe.ordered"] = "true"
	}
	switch {
	case cmp.Or(t.c.TerminationMessagePolicy, "File") == "File":
	case !t.late():
		t.note(t.c.line("terminationMessagePolicy"), dropped, "terminationMessagePolicy: steppe logs shows a task's last output")
	default:
		t.oneOf(t.c.origin, "terminationMessagePolicy", t.c.TerminationMessagePolicy, "File", "FallbackToLogsOnError")
		meta[model.MetaTerminationMessage] = "logs"
	}
	return meta
}

// shareProcesses writes the task whose process namespace the containers join. The driver gives it neither an image nor
// privileges. Its settings say so too, for the rules of a namespace.
func (w *workload) shareProcesses(g *convert.Block) {
	if !w.pod.ShareProcessNamespace {
		return
	}
	if w.pod.HostPID {
		w.fail(w.pod.line("shareProcessNamespace"), "the pod has shareProcessNamespace and hostPID: delete one")
	}
	b := g.Add("task", sharedProcesses).Set("driver", "docker").Set("user", "65534")
	b.Add("lifecycle").Set("hook", "prestart").Set("sidecar", true)
	w.always(b.Add("restart"))
	config := b.Add("config").Set("pause", true).Set("image", convert.Setting(strings.TrimSpace(w.pod.Containers[0].Image)))
	config.Set("cap_drop", []string{"ALL"}).Set("security_opt", []string{"no-new-privileges"})
	w.pod.mapUsers(config)
	if w.pod.HostNetwork {
		config.Set("network_mode", "host")
	}
	b.Add("resources").Set("cpu", 1).Set("memory", 2*leastMemory)
}

// mapUsers gives a container of the pod a user namespace, if the pod asks for that.
func (p *podSpec) mapUsers(config *convert.Block) {
	if p.HostUsers != nil && !*p.HostUsers {
		config.Set("userns", true)
	}
}

// sysctls returns the pod's kernel settings.
func (t *task) sysctls() map[string]string {
	pod := t.pod.SecurityContext
	all := map[string]string{}
	var invalid []string
	for _, s := range pod.Sysctls {
		all[s.Name] = convert.Setting(s.Value)
		if !sysctlName().MatchString(s.Name) {
			invalid = append(invalid, fmt.Sprintf("Invalid value: %.80q", s.Name))
		}
	}
	if invalid != nil && (t.late() || !t.earlier) {
		t.fail(pod.line("sysctls"), "sysctls: %s: write a name such as net.core.somaxconn", strings.Join(invalid, ", "))
	}
	return all
}

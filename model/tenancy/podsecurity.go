package tenancy

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// The labels of Kubernetes' Pod Security admission. A namespace stores them in its meta.
const (
	PodSecurityPrefix  = "pod-security.kubernetes.io/"
	PodSecurityEnforce = PodSecurityPrefix + "enforce"
	podSecurityWarn    = PodSecurityPrefix + "warn"
	podSecurityAudit   = PodSecurityPrefix + "audit"
)

// The levels of Pod Security.
const (
	privileged = "privileged"
	baseline   = "baseline"
	restricted = "restricted"
)

// The values that the Pod Security level "baseline" allows.
const (
	baselineCapabilities = "audit_write chown dac_override fowner fsetid kill mknod net_bind_service setfcap setgid setpcap setuid sys_chroot"
	baselineSysctls      = `kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.ip_unprivileged_port_start net.ipv4.tcp_syncookies
		net.ipv4.ping_group_range net.ipv4.ip_local_reserved_ports net.ipv4.tcp_keepalive_time net.ipv4.tcp_fin_timeout
		net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes net.ipv4.tcp_rmem net.ipv4.tcp_wmem`
)

const rootViolation = "a task that may start as root: give it a user other than 0 by number (runAsUser), " +
	"or have the image's user checked with run_as_non_root = true in its config (runAsNonRoot)"

// validatePodSecurity rejects an invalid Pod Security label on the namespace, since a typo would silently disable the protection.
func (n *Namespace) validatePodSecurity() error {
	for _, key := range seq.SortedKeys(n.Meta) {
		if !strings.HasPrefix(key, PodSecurityPrefix) {
			continue
		}
		mode, version := strings.CutSuffix(key, "-version")
		switch value := n.Meta[key]; {
		case mode != PodSecurityEnforce && mode != podSecurityWarn && mode != podSecurityAudit:
			return invalid("namespace %q: %.100q is no label of Pod Security: its modes are enforce, warn and audit", n.Name, key)
		case version && !regexp.MustCompile(`^(latest|v1\.\d+)$`).MatchString(value):
			return invalid("namespace %q: %s is %.100q: write latest, or a version such as v1.34", n.Name, key, value)
		case !version && value != privileged && value != baseline && value != restricted:
			return invalid("namespace %q: %s is %.100q: write privileged, baseline or restricted", n.Name, key, value)
		}
	}
	return nil
}

// podSecurityViolations checks the job and not a manifest, so that the level cannot be bypassed with another file format. As in
// Kubernetes, an unknown level counts as restricted.
func podSecurityViolations(level string, job *model.Job) (list []string) {
	if level == "" || level == privileged {
		return nil
	}
	for _, g := range job.TaskGroups {
		for _, p := range g.Ports() {
			if p.Static {
				list = append(list, fmt.Sprintf("group %q: Pod Security %q forbids the static port %d (hostPort)", g.Name, level, p.Value))
			}
		}
		for _, t := range g.Tasks {
			forbidden := beyondBaseline(g, t)
			if isRestricted(level) && footprint.Driver(t.Driver) == footprint.Container {
				forbidden = append(forbidden, beyondRestricted(t)...)
			}
			for _, what := range forbidden {
				list = append(list, fmt.Sprintf("task %q: Pod Security %q forbids %s", t.Name, level, what))
			}
		}
	}
	return list
}

func isRestricted(level string) bool { return level != "" && level != privileged && level != baseline }

// CheckExecUser refuses a user for `steppe exec -u` that may be root, if the namespace forbids root. An image can give
// any name the ID 0, so only a number is safe.
func (n *Namespace) CheckExecUser(user string) error {
	if (n.rules().NoRoot || isRestricted(n.Meta[PodSecurityEnforce])) && mayBeRoot(&model.Task{Driver: footprint.Container, User: user}) {
		return invalid("namespace %q forbids root, which the user %.100q may be: give -u a number other than 0, or leave it out", n.Name, user)
	}
	return nil
}

func beyondBaseline(g *model.TaskGroup, t *model.Task) (list []string) {
	if footprint.Driver(t.Driver) != footprint.Container {
		return []string{fmt.Sprintf("the driver %q: use a container", t.Driver)}
	}
	f := Footprint(g, t)
	if f.Network == footprint.HostNetwork {
		list = append(list, "the node's network (hostNetwork)")
	}
	for _, take := range f.Takes {
		usual := slices.Contains(strings.Fields(baselineCapabilities), strings.TrimPrefix(string(take.Needs), "cap_"))
		if !take.Implied && !usual {
			list = append(list, take.Setting)
		}
	}
	for _, name := range footprint.Keys(t.Config["sysctl"]) {
		if !slices.Contains(strings.Fields(baselineSysctls), name) {
			list = append(list, "the sysctl "+name)
		}
	}
	return list
}

// beyondRestricted checks the rules of the level "restricted". It does not require a seccomp profile, because a container gets
// the default profile unless it opts out.
func beyondRestricted(t *model.Task) (list []string) {
	if mayBeRoot(t) {
		list = append(list, rootViolation)
	}
	if !keepsPrivileges(footprint.Texts(t.Config["security_opt"])) {
		list = append(list, `gaining privileges: set security_opt = ["no-new-privileges"] (allowPrivilegeEscalation: false)`)
	}
	if !slices.ContainsFunc(footprint.Texts(t.Config["cap_drop"]), func(name string) bool { return strings.EqualFold(name, "all") }) {
		list = append(list, `the default capabilities: set cap_drop = ["ALL"] (capabilities.drop)`)
	}
	for _, name := range footprint.Texts(t.Config["cap_add"]) {
		if footprint.Capability(name) != footprint.Capability("net_bind_service") {
			list = append(list, "adding the capability "+name)
		}
	}
	return list
}

// keepsPrivileges reports whether security options turn no-new-privileges on, and never off again.
func keepsPrivileges(options []string) (on bool) {
	for _, option := range options {
		if value, ok := strings.CutPrefix(option, "no-new-privileges"); ok {
			if value != "" && value != ":true" && value != "=true" {
				return false
			}
			on = true
		}
	}
	return on
}

// mayBeRoot reports whether a task could start with the user ID 0.
func mayBeRoot(t *model.Task) bool {
	user, _, _ := strings.Cut(t.User, ":")
	if id, err := strconv.ParseInt(user, 10, 64); err == nil {
		return int32(id) <= 0
	}
	switch footprint.Driver(t.Driver) {
	case footprint.Container: // an image can map any user name to UID 0
		return user == "root" || t.Config["run_as_non_root"] != true
	case footprint.Exec: // the exec driver's default user is nobody
		return user == "root" || strings.Contains(user, "${")
	}
	return user == "" || user == "root" || strings.Contains(user, "${")
}

package kubernetes

import (
	"cmp"
	"fmt"
	"math"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/devicename"
	"github.com/steppe-project/steppe/model/podname"
)

const (
	mebibyte      = 1 << 20
	leastMemory   = 10
	noMemoryLimit = -1
)

// task holds the state of converting one container to a task.
type task struct {
	*workload
	// tokens counts the projected tokens.
	tokens int

	c             container
	block, config *convert.Block
	env           map[string]value
	unlisted      []wholeStore   // envFrom sources that are not in the files
	overridable   map[string]int // for each name set by envFrom, the first index in unlisted that may override it
	// These are for the late form.
	imported    map[string]value  // what envFrom gives now, for $(NAME) alone
	links       labels            // the meta that concerns the variables of Services
	directories map[string]string // the destinations of templates, by volume
}

// taskName returns a container's task name, avoiding names reserved in the allocation's directory.
func taskName(name string) string {
	if name == "alloc" || name == "tmp" {
		return name + "_"
	}
	return name
}

func (t *task) write(index int, mounts []mount) {
	c := t.c
	t.imported, t.directories, t.links = map[string]value{}, map[string]string{}, labels{}
	t.block.Set("driver", "docker")
	t.lifecycle(index)
	t.environment()
	t.config = t.block.Add("config").Set("image", convert.Setting(strings.TrimSpace(c.Image)))
	t.config.Set("entrypoint", t.arguments("command", c.Command)).Set("args", t.arguments("args", c.Args)).Set("work_dir", convert.Setting(c.WorkingDir))
	_, tag, _ := strings.Cut(path.Base(c.Image), ":")
	switch t.oneOf(c.origin, "imagePullPolicy", c.ImagePullPolicy, "IfNotPresent", "Always", "Never") {
	case "IfNotPresent":
		// The API shows this as the default, where Kubernetes has Always.
		if c.ImagePullPolicy == "" && cmp.Or(tag, "latest") == "latest" && !strings.HasPrefix(c.Image, "localhost/") && t.all.editing && t.late() {
			t.note(c.line("image"), differs,
				"image: latest is pulled when the pods change, and not at each start: name a tag, or write imagePullPolicy: Always")
		}
	case "Always":
		switch {
		case tag != "" && tag != "latest":
			t.config.Set("force_pull", true)
		case strings.HasPrefix(c.Image, "localhost/"):
			t.note(c.line("imagePullPolicy"), differs, "Always: no registry has this image, so the one that was loaded runs")
		default:
			t.config.Set("force_pull", true)
		}
	case "Never":
		t.note(c.line("imagePullPolicy"), differs, "Never: a node that lacks the image pulls it; load it first: docker save %s | steppe image load -", c.Image)
	}
	if c.Stdin || c.Tty {
		t.config.Set("interactive", true)
	}
	if c.Tty {
		t.config.Set("tty", true)
	}
	if len(t.containers()) > 1 && !t.pod.HostIPC {
		t.config.Set("ipc_mode", "group")
	}
	t.pod.mapUsers(t.config)
	if t.pod.ShareProcessNamespace {
		t.config.Set("pid_mode", "task:"+sharedProcesses)
	}
	if t.late() {
		c.TerminationMessagePath = cmp.Or(c.TerminationMessagePath, "/dev/termination-log")
	}
	t.config.Set("termination_log", convert.Setting(c.TerminationMessagePath))
	t.runtime()
	t.names()
	t.user()
	t.privileges()
	t.accountFiles()
	t.expandSubPaths(mounts)
	if len(t.links) > 0 {
		t.block.Set("meta", merged(t.taskMeta(index), t.links))
	}
	t.writeEnv()
	t.mount(mounts)
	t.resources()
}

func (w *workload) podName() value {
	switch {
	case w.Kind == "Pod":
		return plain(w.name)
	case w.Kind == "StatefulSet" || w.spec.CompletionMode == "Indexed":
		return value{{text: w.name + "-"}, {node: "NOMAD_ALLOC_INDEX"}}
	}
	return value{{text: w.name[:min(len(w.name), podname.MaxPrefix)] + "-"}, {node: "NOMAD_SHORT_ALLOC_ID"}}
}

func (w *workload) hostname() value {
	if w.Kind == "Pod" || w.pod.Hostname != "" && w.Kind != "StatefulSet" {
		return plain(fmt.Sprintf("%.63s", cmp.Or(w.pod.Hostname, w.name)))
	}
	return w.podName()
}

func (t *task) names() {
	var hosts []string
	name := t.hostname().text(convert.Setting)
	if t.pod.HostNetwork {
		t.config.Set("network_mode", "host")
	} else {
		t.config.Set("hostname", name)
	}
	if !t.pod.HostNetwork && t.subdomain() != "" {
		whole := fmt.Sprintf("%s.%s.%s.svc.cluster.local", name, convert.Setting(t.subdomain()), t.namespace)
		hosts = []string{whole + ":${NOMAD_ALLOC_IP}"}
		if t.pod.SetHostnameAsFQDN {
			t.config.Set("hostname", whole)
		}
	}
	for _, alias := range t.pod.HostAliases {
		for _, name := range alias.Hostnames {
			t.spend(len(alias.IP))
			hosts = append(hosts, convert.Setting(name+":"+alias.IP))
		}
	}
	t.config.Set("extra_hosts", hosts)
}

func (t *task) user() {
	own, pod := t.c.SecurityContext, t.pod.SecurityContext
	line := func(key string) int {
		if own.node != nil && child(own.node, key).Value != "" {
			return own.line(key)
		}
		return pod.line(key)
	}
	groups := slices.Clone(pod.SupplementalGroups)
	user, group := cmp.Or(own.RunAsUser, pod.RunAsUser), cmp.Or(own.RunAsGroup, pod.RunAsGroup)
	switch {
	case user != nil && group != nil:
		t.block.Set("user", fmt.Sprint(*user, ":", *group))
	case user != nil:
		t.block.Set("user", strconv.Itoa(*user))
	case group != nil:
		groups = append(groups, strconv.Itoa(*group))
		t.note(line("runAsGroup"), differs, "runAsGroup: without runAsUser it is an additional group")
	}
	if nonRoot := valueOr(cmp.Or(own.RunAsNonRoot, pod.RunAsNonRoot), false); nonRoot && user == nil {
		t.config.Set("run_as_non_root", true)
	} else if nonRoot && *user == 0 {
		t.note(line("runAsUser"), refused, "runAsUser: 0 contradicts runAsNonRoot: change one")
	}
	if pod.FsGroup != nil && t.late() {
		t.config.Set("fs_group", *pod.FsGroup)
	} else if pod.FsGroup != nil {
		groups = append(groups, strconv.Itoa(*pod.FsGroup))
		if t.c.VolumeMounts != nil {
			t.note(pod.line("fsGroup"), differs, "fsGroup: the containers join the group, and a volume's files keep their owners")
		}
	}
	t.config.Set("group_add", groups)
}

// usualCapabilities are the Linux capabilities that an agent allows by default.
const usualCapabilities = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"

func (t *task) privileges() {
	own, pod := t.c.SecurityContext, t.pod.SecurityContext
	privileged := func(on bool, in origin, key, setting string, to any) {
		if on {
			t.config.Set(setting, to)
			t.needs.ask(in.line(key), key).privileged = true
		}
	}
	privileged(own.Privileged, own.origin, "privileged", "privileged", true)
	privileged(t.pod.HostPID, t.pod.origin, "hostPID", "pid_mode", "host")
	privileged(t.pod.HostIPC, t.pod.origin, "hostIPC", "ipc_mode", "host")
	if own.ReadOnlyRootFilesystem {
		t.config.Set("readonly_rootfs", true)
	}
	t.config.Set("cap_add", own.Capabilities.Add).Set("cap_drop", own.Capabilities.Drop)
	for _, name := range own.Capabilities.Add {
		if name = strings.TrimPrefix(strings.ToUpper(name), "CAP_"); !hasWord(usualCapabilities, name) {
			p := t.needs.ask(own.line("capabilities"), "capabilities")
			p.capabilities = append(p.capabilities, strings.ToLower(name))
			p.networkAdmin = p.networkAdmin || t.pod.HostNetwork && hasWord("NET_ADMIN NET_RAW ALL", name)
		}
	}
	var options []string
	if !valueOr(own.AllowPrivilegeEscalation, true) {
		options = append(options, "no-new-privileges")
	}
	special := func(p *profile) bool {
		return p != nil && t.oneOf(p.origin, "type", p.Type, "RuntimeDefault", "Unconfined", "Localhost") != "RuntimeDefault"
	}
	if p := cmp.Or(own.SeccompProfile, pod.SeccompProfile); special(p) && p.Type == "Localhost" {
		if !filepath.IsLocal(p.LocalhostProfile) {
			t.fail(p.line("localhostProfile"), "localhostProfile must be a path below the nodes' /var/lib/kubelet/seccomp, such as profiles/web.json")
		}
		options = append(options, "seccomp=localhost/"+convert.Setting(p.LocalhostProfile))
	} else if special(p) {
		options = append(options, "seccomp=unconfined")
		t.needs.ask(p.line("type"), "seccompProfile").privileged = true
	}
	if p := cmp.Or(own.AppArmorProfile, pod.AppArmorProfile); special(p) {
		options = append(options, "apparmor="+convert.Setting(cmp.Or(p.LocalhostProfile, "unconfined")))
		if p.LocalhostProfile == "" {
			t.needs.ask(p.line("type"), "appArmorProfile").privileged = true
		}
	}
	t.config.Set("security_opt", options).Set("sysctl", t.sysctls())
}

var (
	quantityForm = lazy.Regexp(`^(\+?[\d.]+(?:[eE][+-]?\d+)?)([a-zA-Z]*)$`)
	suffixes     = map[string]float64{
		"n": 1e-9, "u": 1e-6, "m": 1e-3, "": 1, "k": 1e3, "M": 1e6, "G": 1e9, "T": 1e12, "P": 1e15,
		"Ki": 1 << 10, "Mi": 1 << 20, "Gi": 1 << 30, "Ti": 1 << 40, "Pi": 1 << 50,
	}
)

// quantity reads a text such as 250m or 1.5Gi; "" is 0.
func (d *document) quantity(line int, key, text string) float64 {
	if m := quantityForm().FindStringSubmatch(cmp.Or(text, "0")); m != nil && suffixes[m[2]] > 0 {
		if n, err := strconv.ParseFloat(m[1], 64); err == nil && n*suffixes[m[2]] <= 1<<50 {
			return n * suffixes[m[2]]
		}
	}
	d.fail(line, "%s is %q: write a quantity such as 250m, 2, 512Mi or 1G", key, text)
	return 0
}

// units returns amount in whole units, rounding up but ignoring floating-point error.
func units(amount, unit float64) int { return int(math.Ceil(amount / unit * (1 - 1e-15))) }

func (r resources) lineOf(part, name string) int {
	if r.node == nil {
		return 0
	}
	return origin{child(r.node, part)}.line(name)
}

// amounts returns a resource's request and limit. The request defaults to the limit.
func (d *document) amounts(r resources, name string, unit float64) (request, limit int) {
	limit = units(d.quantity(r.lineOf("limits", name), name, r.Limits[name]), unit)
	request = units(d.quantity(r.lineOf("requests", name), name, cmp.Or(r.Requests[name], r.Limits[name])), unit)
	if limit > 0 && request > limit {
		d.fail(r.lineOf("requests", name), "the request of %s is above its limit", name)
	}
	return request, limit
}

func (t *task) resources() {
	r, b := t.c.Resources, t.block.Add("resources")
	cpu, cpuLimit := t.amounts(r, "cpu", 1e-3)
	var overhead classTerms // the first container carries that of the pod's runtime
	if t.c.Name == t.pod.Containers[0].Name {
		overhead = t.terms
	}
	if cpu+overhead.CPU > 0 {
		b.Set("cpu", cpu+overhead.CPU)
	}
	if cpuLimit > 0 {
		b.Set("cpu_limit", convert.CPULimit(int64(cpuLimit+overhead.CPU)))
	}
	memory, limit := t.amounts(r, "memory", mebibyte)
	memory = max(leastMemory, cmp.Or(memory, min(limit, model.UnstatedMemoryMB), model.UnstatedMemoryMB))
	memory += overhead.MemoryMB
	if limit > 0 {
		limit += overhead.MemoryMB
	}
	b.Set("memory", memory)
	switch {
	case limit == 0 || limit > memory:
		t.config.Set("memory_hard_limit", cmp.Or(limit, noMemoryLimit))
	case limit < memory:
		t.note(r.lineOf("limits", "memory"), differs, "limits.memory: %s is raised to the minimum, %dMi", r.Limits["memory"], leastMemory)
	}
	known := []string{"cpu", "memory", "ephemeral-storage"}
	for _, name := range keys(literals(r.Requests, r.Limits)) {
		if devicename.Extended(name) {
			if n, _ := t.amounts(r, name, 1); n > 0 {
				vendor, class := devicename.Split(name)
				b.Add("device", vendor+"/"+class).Set("count", n)
			}
		} else if !slices.Contains(known, name) {
			t.note(r.line(""), refused, "nodes have no resource %q: %s", name, suggest(name, known, "delete it, or write a device block in the job file"))
		}
	}
}

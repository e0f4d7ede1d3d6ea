package container

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// taskConfig is a job's config block.
type taskConfig struct {
	image      string
	command    string
	args       []string
	entrypoint []string
	workDir    string
	hostname   string
	labels     map[string]string
	keepsArgs  bool
	runtime    string

	networkMode                      string
	dnsServers, dnsSearch, dnsOption []string
	extraHosts                       []string

	mounts   []mount
	devices  []deviceConfig
	shmBytes int64
	readOnly bool

	privileged, noNewPrivs, unfiltered bool
	apparmor, seccomp                  string
	capAdd, capDrop                    []string
	hostPID, hostIPC, hostUTS          bool
	hostCgroups, writableCgroups       bool
	unmasked                           bool // systempaths=unconfined
	userns                             bool
	ipcMode                            string
	pidTask                            string // the task whose process namespace it joins
	fsGroup                            *int
	groups                             []string

	init, interactive, tty                       bool
	terminationLog                               string
	nonRoot, builder, deployer, pause, envSource bool

	ulimits map[string]string
	sysctl  map[string]string
	limits  limitConfig
	noLogs  bool
	pull    pullConfig

	warnings []string
}

// limitConfig holds the limits that are set in the config block instead of the resources block.
type limitConfig struct {
	pids, oomScoreAdj int64
	cpuHard           bool
	cpuPeriod         int64
	cpuset            string
	memoryMB          int64
}

// pullConfig holds the settings for pulling or loading the image.
type pullConfig struct {
	force, softFail    bool
	timeout            time.Duration
	username, password string
	archive            string
	// blobDir is set by the agent for the base of a build. Jobs cannot set it, because the schema lacks it.
	blobDir string
}

type deviceConfig struct{ host, task, permissions string }

// Values of pid_mode, ipc_mode, uts_mode and cgroupns. Only ipc_mode accepts modeGroup.
const (
	modeHost    = "host"
	modePrivate = "private"
	modeGroup   = "group"
	modeNone    = "none"
)

func parseTask(msgpack []byte) (*taskConfig, error) {
	b := settings.Parse(msgpack)
	t := &taskConfig{
		image: b.String("image"), command: b.String("command"), args: b.Strings("args"), entrypoint: b.Words("entrypoint"),
		workDir: cmp.Or(b.String("work_dir"), b.String("working_dir")), hostname: b.String("hostname"), labels: b.Map("labels"),
		networkMode: b.String("network_mode"), dnsServers: b.Strings("dns_servers"), dnsSearch: b.Strings("dns_search_domains"),
		dnsOption: b.Strings("dns_options"), extraHosts: b.Strings("extra_hosts"),
		readOnly: b.Bool("readonly_rootfs"), privileged: b.Bool("privileged"), apparmor: b.String("apparmor_profile"),
		capAdd: b.Strings("cap_add"), capDrop: b.Strings("cap_drop"), groups: b.Strings("group_add"),
		ulimits: b.Map("ulimit"), sysctl: b.Map("sysctl"), noLogs: b.Bool("disable_log_collection"),
		limits: limitConfig{
			pids: b.Int("pids_limit"), oomScoreAdj: b.Int("oom_score_adj"), cpuHard: b.Bool("cpu_hard_limit"),
			cpuPeriod: b.Int("cpu_cfs_period"), cpuset: b.String("cpuset_cpus"), memoryMB: b.Int("memory_hard_limit"),
		},
		pull: pullConfig{
			force: b.Bool("force_pull"), softFail: b.Bool("auth_soft_fail"),
			timeout: b.Duration("image_pull_timeout"), archive: b.String("load"), blobDir: b.String("blob_dir"),
		},
	}
	var errs []error
	for _, read := range []func(*settings.Block) error{
		t.readModes, t.readUsers, t.readStorage, t.readSecurity, t.readLogging, t.readRest, t.refuse,
	} {
		errs = append(errs, read(b))
	}
	t.warnOfOverruled()
	errs = append(errs, b.Err(), t.check())
	return t, errors.Join(errs...)
}

func (t *taskConfig) check() error {
	var errs []error
	if t.image == "" {
		errs = append(errs, errors.New("image must be set"))
	}
	if t.workDir != "" && !strings.HasPrefix(t.workDir, "/") {
		errs = append(errs, fmt.Errorf("work_dir %q must be an absolute path", t.workDir))
	}
	if t.terminationLog != "" && !strings.HasPrefix(t.terminationLog, "/") {
		errs = append(errs, fmt.Errorf("termination_log %q must be an absolute path", t.terminationLog))
	}
	if strings.Contains(t.pidTask, "/") || t.pidTask == ".." || t.pidTask == "alloc" {
		errs = append(errs, fmt.Errorf("pid_mode: %q is not the name of a task", t.pidTask))
	}
	if t.limits.pids < -1 {
		errs = append(errs, fmt.Errorf("pids_limit %d must not be negative", t.limits.pids))
	}
	if a := t.limits.oomScoreAdj; a < -1000 || a > 1000 {
		errs = append(errs, fmt.Errorf("oom_score_adj %d must be from -1000 to 1000", a))
	}
	return errors.Join(errs...)
}

// warnOfOverruled warns about settings that have no effect because of another setting.
func (t *taskConfig) warnOfOverruled() {
	for _, o := range []struct {
		holds bool
		text  string
	}{
		{t.init && t.hostPID, `init has no effect with pid_mode = "host"`},
		{t.init && t.pidTask != "", "init has no effect in the process namespace of another task"},
		{t.hostname != "" && t.hostUTS, `hostname only changes /etc/hostname with uts_mode = "host"`},
		{t.shmBytes > 0 && (t.hostIPC || t.ipcMode == modeNone), fmt.Sprintf("shm_size has no effect with ipc_mode = %q", t.ipcMode)},
		{t.limits.cpuPeriod > 0 && !t.limits.cpuHard, "cpu_cfs_period has no effect without cpu_hard_limit"},
	} {
		if o.holds {
			t.warnings = append(t.warnings, o.text)
		}
	}
}

// readModes reads which namespaces the task shares with the host.
func (t *taskConfig) readModes(b *settings.Block) error {
	var errs []error
	for _, m := range []struct {
		name string
		host *bool
	}{{"pid_mode", &t.hostPID}, {"ipc_mode", &t.hostIPC}, {"uts_mode", &t.hostUTS}, {"cgroupns", &t.hostCgroups}} {
		mode, ipc := b.String(m.name), m.host == &t.hostIPC
		if ipc {
			t.ipcMode = mode
		}
		switch {
		case slices.Contains([]string{"", modePrivate, "shareable", modeNone}, mode), ipc && mode == modeGroup:
		case m.host == &t.hostPID && strings.HasPrefix(mode, "task:"):
			t.pidTask = strings.TrimPrefix(mode, "task:")
		case mode == modeHost:
			*m.host = true
		case ipc:
			errs = append(errs, fmt.Errorf("ipc_mode %q: put the tasks into one group and set %q in each, or %q for the machine's", mode, modeGroup, modeHost))
		default:
			errs = append(errs, fmt.Errorf("%s %q: a task cannot share a namespace with one specific container; leave it out, or set %q for the machine's",
				m.name, mode, modeHost))
		}
	}
	switch mode, _, _ := strings.Cut(t.networkMode, ":"); mode {
	case "", "default", "bridge", modeHost, "none", "task", "group", "private", "slirp4netns", "pasta":
	case "container":
		errs = append(errs, fmt.Errorf("network_mode %q: put both tasks into one group with network { mode = \"bridge\" }; they then share a network",
			t.networkMode))
	default:
		errs = append(errs, fmt.Errorf("network_mode %q: there are no Docker networks; leave it out, and find other tasks by their services' names",
			t.networkMode))
	}
	return errors.Join(errs...)
}

// noLabels is the message that explains why SELinux label options have no effect.
const noLabels = "containers have no SELinux label of their own, so their files need none"

func (t *taskConfig) readStorage(b *settings.Block) error {
	var errs []error
	add := func(m mount, err error) {
		if err != nil {
			errs = append(errs, err)
			return
		}
		t.warnings = append(t.warnings, m.warnings()...)
		t.mounts = append(t.mounts, m)
	}
	for _, text := range b.Strings("volumes") {
		add(parseVolume(text))
	}
	for _, text := range b.Strings("tmpfs") {
		add(parseTmpfs(text))
	}
	for _, m := range append(b.Blocks("mount"), b.Blocks("mounts")...) {
		add(parseMount(m))
	}
	for _, m := range b.Blocks("volume_path") {
		add(parsePart(m))
	}
	for _, m := range b.Blocks("scratch") {
		add(parseScratch(m))
	}
	if text := b.Text("fs_group"); text != "" {
		gid, err := strconv.ParseFloat(text, 64)
		if err != nil || gid < 0 || gid > math.MaxInt32 {
			errs = append(errs, fmt.Errorf("fs_group %s is not the ID of a group", text))
		}
		t.fsGroup = new(int(gid))
	}
	var err error
	if t.shmBytes, err = parseSize(b.Text("shm_size")); err != nil {
		errs = append(errs, fmt.Errorf("shm_size: %w", err))
	}
	errs = append(errs, t.readDevices(b))
	return errors.Join(errs...)
}

// readDevices reads devices given as blocks, or as strings in Podman's form "host[:task[:rwm]]".
func (t *taskConfig) readDevices(b *settings.Block) error {
	if texts, ok := b.Texts("devices"); ok {
		for _, text := range texts {
			parts := append(strings.Split(text, ":"), "", "")
			t.devices = append(t.devices, deviceConfig{parts[0], parts[1], parts[2]})
		}
		return nil
	}
	for _, d := range b.Blocks("devices") {
		c := deviceConfig{d.String("host_path"), d.String("container_path"), d.String("cgroup_permissions")}
		if c.host == "" {
			return errors.New("devices: host_path must be set")
		}
		t.devices = append(t.devices, c)
	}
	return nil
}

// seccompProfiles is where a kubelet has its profiles, and so where the tools that install them write. Any task may choose one, as
// only root can put it there.
var seccompProfiles = "/var/lib/kubelet/seccomp"

func (t *taskConfig) readSecurity(b *settings.Block) error {
	var errs []error
	for _, option := range b.Strings("security_opt") {
		name, value, _ := strings.Cut(strings.Replace(option, ":", "=", 1), "=")
		switch {
		case name == "no-new-privileges":
			t.noNewPrivs = value != "false"
		case name == "seccomp" && value == "unconfined":
			t.unfiltered = true
		case name == "seccomp" && strings.HasPrefix(value, "localhost/") && filepath.IsLocal(value[len("localhost/"):]):
			t.seccomp = filepath.Join(seccompProfiles, value[len("localhost/"):])
		case name == "apparmor":
			t.apparmor = value
		case name == "systempaths":
			t.unmasked = value == unconfined
		case name == "writable-cgroups":
			t.writableCgroups = value != "false"
		case name == "label" && value == "disable", name == "seccomp" && value == "builtin":
		default:
			errs = append(errs,
				fmt.Errorf("security_opt %q is not supported; there are no-new-privileges, seccomp=unconfined, seccomp=localhost/<file>, "+
					"apparmor=<profile>, systempaths=unconfined and writable-cgroups=true", option))
		}
	}
	return errors.Join(errs...)
}

func (t *taskConfig) readLogging(b *settings.Block) error {
	l := b.Block("logging")
	if l == nil {
		return nil
	}
	kind := cmp.Or(l.String("type"), l.String("driver"))
	if l.Set("config") || l.Set("options") {
		t.warnings = append(t.warnings, "logging: its options have no effect; the task's logs block says how large log files get")
	}
	switch kind {
	case "", "json-file", "local", "k8s-file":
	case "none":
		t.noLogs = true
	default:
		return fmt.Errorf("logging driver %q is not supported: logs are files of the allocation (alloc/logs, "+
			"`alloc logs`), from where a log shipper can take them", kind)
	}
	return nil
}

func (t *taskConfig) readRest(b *settings.Block) error {
	t.init = b.Bool("init")
	t.keepsArgs = t.labels[footprint.KeepsArgs] == "true"
	t.interactive = b.Bool("interactive")
	t.tty = b.Bool("tty")
	t.builder = b.Bool("builder")
	t.deployer = b.Bool("deployer")
	t.pause = b.Bool("pause")
	t.envSource = b.Bool("env_source")
	t.nonRoot = b.Bool("run_as_non_root")
	t.terminationLog = b.String("termination_log")
	if a := b.Block("auth"); a != nil {
		t.pull.username, t.pull.password = a.String("username"), a.String("password")
		for _, name := range []string{"email", "server_address"} { // ignored: the image's name determines the registry
			a.Set(name)
		}
		if verify, set := a.Maybe("tls_verify"); set && !verify {
			t.warnings = append(t.warnings, "auth.tls_verify has no effect: a registry block of the agent with insecure = true turns the check off")
		}
	}
	if h := b.Block("healthchecks"); h != nil {
		h.Set("disable") // an image's HEALTHCHECK runs only for a task with an image_check block
	}
	for _, name := range []string{"ports", "port_map"} { // the agent has already published the ports
		b.Set(name)
	}
	t.runtime = b.String("runtime")
	if t.runtime == "nvidia" {
		t.warnings = append(t.warnings, `runtime "nvidia" has no effect: the task gets the GPUs that the device blocks of its resources ask for`)
	}
	return nil
}

// unsupported maps each rejected setting to a suggested alternative. These settings cannot simply be ignored, because a task
// would depend on them.
var unsupported = map[string]string{
	"volume_driver":   "use a volume block of the group, and volume_mount",
	"storage_opt":     "the group's ephemeral_disk says how much disk there is",
	"isolation":       "it is for Windows; leave it out",
	"mac_address":     "addresses are given by the network",
	"ipv4_address":    "addresses are given by the network; services find one another by name",
	"ipv6_address":    "addresses are given by the network; services find one another by name",
	"network_aliases": "register a service: others find it by its name",
	"socket":          "there is no podman service; leave it out",
}

// harmless lists the settings that can safely be ignored, each with the reason that is shown in a warning.
var harmless = map[string]string{
	"advertise_ipv6_address": "the address that the group's network has is advertised",
	"init_path":              "init = true runs the driver's built-in init",
	"memory_swap":            "tasks do not swap",
	"memory_swappiness":      "tasks do not swap",
	"memory_reservation":     "the resources block's memory is reserved",
}

func (t *taskConfig) refuse(b *settings.Block) error {
	var errs []error
	for name, instead := range unsupported {
		if b.Set(name) {
			errs = append(errs, fmt.Errorf("%s is not supported: %s", name, instead))
		}
	}
	for name, why := range harmless {
		if b.Set(name) {
			t.warnings = append(t.warnings, fmt.Sprintf("%s has no effect: %s", name, why))
		}
	}
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	slices.Sort(t.warnings)
	return errors.Join(errs...)
}

// CheckTask validates a task's encoded config block. It reports only errors that do not depend on the node.
func CheckTask(msgpack []byte) error {
	t, err := parseTask(msgpack)
	return errors.Join(err, t.checkNames())
}

package footprint

import (
	"fmt"
	"math"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// driver lists which settings of a built-in driver can give a task host access, and which are harmless.
type driver struct {
	// always records the host access that does not depend on any single setting.
	always   func(*reading)
	settings []takingSetting
	harmless []string
}

// takingSetting is a driver setting that can give a task access to its node.
type takingSetting struct {
	name string
	read func(r *reading, name string, value any)
	// inner lists the settings nested in this setting's block. Each is either examined by the function read or harmless.
	inner []string
}

var mountSettings = strings.Fields(`type source target destination readonly bind_options bind_options.propagation
	tmpfs_options tmpfs_options.size tmpfs_options.mode tmpfs_options.uid tmpfs_options.gid
	volume_options volume_options.no_copy volume_options.labels
	volume_options.driver_config volume_options.driver_config.name volume_options.driver_config.options`)

var drivers = map[string]*driver{
	Container: {
		always: containerNetwork,
		settings: []takingSetting{
			{name: "network_mode", read: func(*reading, string, any) {}}, // already handled by containerNetwork
			{name: "privileged", read: privileged},
			{name: "pid_mode", read: hostMode(Take{Kind: Processes, Needs: Privileged})},
			{name: "ipc_mode", read: hostMode(Take{Kind: Namespaces, Needs: Privileged, WasExempt: true})},
			{name: "uts_mode", read: hostMode(Take{Kind: Namespaces, Needs: Privileged})},
			{name: "cgroupns", read: hostMode(Take{Kind: ControlGroups, Needs: Privileged})},
			{name: "cap_add", read: capabilities},
			{name: "security_opt", read: securityOptions},
			{name: "apparmor_profile", read: appArmorProfile},
			{name: "devices", read: devices},
			{name: "volumes", read: volumes},
			{name: "mount", read: mounts, inner: mountSettings},
			{name: "mounts", read: mounts, inner: mountSettings},
			{name: "memory_hard_limit", read: memoryLimit},
			{name: "oom_score_adj", read: oomScore},
			{name: "ulimit", read: ulimits},
		},
		harmless: strings.Fields(containerHarmless),
	},
	Exec: {
		always: execUser,
		settings: []takingSetting{
			{name: "pid_mode", read: hostMode(Take{Kind: Processes, Needs: HostPID, WasExempt: true})},
			{name: "ipc_mode", read: hostMode(Take{Kind: Namespaces, Needs: HostIPC, WasExempt: true})},
			{name: "cap_add", read: capabilities},
			{name: "cgroup_v1_override", read: controlGroups},
		},
		// oom_score_adj and pids_limit are harmless, because the driver rejects a negative score and caps pids_limit at the agent's limit.
		harmless: strings.Fields(`command args work_dir cap_drop pids_limit oom_score_adj`),
	},
	RawExec: {
		always: func(r *reading) { r.take(Take{Kind: Machine, Setting: `driver = "raw_exec"`, Needs: Enabled}) },
		// raw_exec already has the whole machine, so no setting can add to that.
		harmless: strings.Fields(`command args work_dir cgroup_v1_override cgroup_v2_override denied_envvars oom_score_adj`),
	},
}

// containerHarmless lists the container settings that need no access to the node, grouped by the reason.
const containerHarmless = "" +
	// These settings affect only the inside of the container. Its tmpfs and /dev/shm count toward its memory.
	`command args entrypoint work_dir working_dir hostname labels dns_servers dns_search_domains dns_options extra_hosts
	tmpfs shm_size readonly_rootfs init interactive tty group_add termination_log
	scratch scratch.name scratch.path scratch.destination scratch.read_only scratch.memory ` +
	// sysctl is harmless, because the runtime accepts only sysctls of kernel namespaces that the task does not share with the node.
	`sysctl ` +
	// These settings only restrict the task further. pids_limit is capped at the agent's limit.
	`run_as_non_root userns userns_mode cap_drop cpu_hard_limit cpu_cfs_period cpuset_cpus pids_limit disable_log_collection ` +
	// These settings use only the ports and volumes that the group was granted.
	`ports port_map volume_path volume_path.volume volume_path.path volume_path.destination volume_path.read_only
	volume_path.files volume_path.from_image fs_group ` +
	// A builder does nothing unless the servers have written its job, and its steps are containers with the task's rights.
	`builder ` +
	// These make a container without privileges, whose only program is Steppe's own.
	`deployer pause ` +
	// This adds Steppe's own program, which has no rights but the task's.
	`env_source ` +
	// Image settings are harmless here, because the image store itself checks which namespace may use an image.
	`image load force_pull image_pull_timeout auth_soft_fail auth auth.username auth.password auth.email auth.server_address auth.tls_verify ` +
	// The agent lists the handlers that tasks may name.
	`runtime ` +
	// The driver refuses these settings, or they have no effect.
	`storage_opt volume_driver isolation mac_address ipv4_address ipv6_address network_aliases socket
	advertise_ipv6_address init_path memory_swap memory_reservation memory_swappiness
	logging logging.type logging.driver logging.config logging.options healthchecks healthchecks.disable`

// containerNetwork determines a container's network in the same way as the node does: it gets its own network
// unless its config says otherwise.
func containerNetwork(r *reading) {
	mode := text(r.task.Config["network_mode"])
	switch {
	case r.task.OnNode:
	case mode == HostNetwork, r.unknown(mode):
		r.Network = HostNetwork
		r.NetworkCause = fmt.Sprintf("network_mode = %q", mode)
	case r.Network != HostNetwork:
	case mode == NoNetwork:
		r.Network = NoNetwork
		r.NetworkCause = `network_mode = "none"`
	default:
		r.Network = BridgeNetwork
		r.NetworkCause = "the default of containers"
	}
	dropped := slices.ContainsFunc(Texts(r.task.Config["cap_drop"]), func(name string) bool {
		return Capability(name) == Capability("net_raw") || Capability(name) == Capability("all")
	})
	if on := r.sharedNetwork(); on != "" && !dropped {
		r.take(Take{Kind: Traffic, Setting: "the capability net_raw on " + on, Needs: HostNetworkAdmin, Optional: true, Implied: true, WasExempt: true})
	}
}

// sharedNetwork names the task's network if the task could forge or read the packets of others there, and otherwise
// returns "". That includes "cni/NAME" and "plugin/NAME", which lack the bridge's filter against forged addresses.
func (r *reading) sharedNetwork() string {
	switch {
	case r.Network == HostNetwork:
		return "the node's network"
	case strings.Contains(r.Network, "/"):
		return "the network " + r.Network
	}
	return ""
}

// execUser checks whether an exec task runs as root, which owns the host files that the task can see.
func execUser(r *reading) {
	user, group, _ := strings.Cut(r.task.User, ":")
	isRoot := func(name string) bool { return name == "root" || name != "" && strings.Trim(name, "0") == "" }
	if unknown := r.unknown(r.task.User); unknown || isRoot(user) || isRoot(group) {
		r.take(Take{Kind: Paths, Setting: `user = "root"`, Needs: Root, Uncertain: unknown, WasExempt: true})
	}
}

func privileged(r *reading, name string, value any) {
	if v := text(value); v != "false" && v != "0" {
		r.take(Take{Kind: Machine, Setting: name, Needs: Privileged, Uncertain: r.unknown(v)})
	}
}

// hostMode returns the handler for a setting such as pid_mode, whose value "host" makes the task share a kernel namespace with the node.
func hostMode(shared Take) func(*reading, string, any) {
	return func(r *reading, name string, value any) {
		if v := text(value); strings.EqualFold(v, "host") || r.unknown(v) {
			take := shared
			take.Setting = fmt.Sprintf("%s = %q", name, v)
			take.Uncertain = r.unknown(v)
			r.take(take)
		}
	}
}

// Capabilities that are more dangerous in some contexts: network capabilities for a task on the host network, and root's
// capabilities under the exec driver.
var (
	trafficCapabilities = Permissions{"cap_all", "cap_net_raw", "cap_net_admin"}
	rootCapabilities    = Permissions{"cap_all", "cap_dac_override", "cap_dac_read_search", "cap_setuid", "cap_setgid"}
)

func capabilities(r *reading, name string, value any) {
	for _, v := range Texts(value) {
		c, unknown := Capability(v), r.unknown(v)
		setting := fmt.Sprintf("%s = [%q]", name, v)
		r.take(Take{Kind: Capabilities, Setting: setting, Needs: c, Uncertain: unknown})
		if on := r.sharedNetwork(); on != "" && (unknown || slices.Contains(trafficCapabilities, c)) {
			r.take(Take{Kind: Traffic, Setting: setting + " on " + on, Needs: HostNetworkAdmin, Uncertain: unknown, WasExempt: true})
		}
		if Driver(r.task.Driver) == Exec && (unknown || slices.Contains(rootCapabilities, c)) {
			r.take(Take{Kind: Paths, Setting: setting, Needs: Root, Uncertain: unknown, WasExempt: true})
		}
	}
}

func securityOptions(r *reading, name string, value any) {
	for _, option := range Texts(value) {
		key, v, _ := strings.Cut(strings.Replace(option, ":", "=", 1), "=")
		take := Take{Kind: Protection, Setting: name + " " + option, Needs: Privileged, Uncertain: r.unknown(option)}
		switch {
		case take.Uncertain:
		case key == "writable-cgroups" && v != "false":
			take.Kind = ControlGroups
		case v == "unconfined":
			// "unconfined" needs the agent's permission, because without seccomp a task could use a user namespace to rewrite
			// its own limits. If the permission is missing, the task runs without this option.
			take.Optional = true
			take.WasExempt = key != "systempaths"
		default:
			continue
		}
		r.take(take)
	}
}

func appArmorProfile(r *reading, name string, value any) {
	if v := text(value); v == "unconfined" || r.unknown(v) {
		r.take(Take{Kind: Protection, Setting: fmt.Sprintf("%s = %q", name, v), Needs: Privileged, Optional: true, Uncertain: r.unknown(v), WasExempt: true})
	}
}

// devices records the host devices that a task requests, given as blocks or as strings of the form "host[:task[:rwm]]".
func devices(r *reading, name string, value any) {
	for _, item := range items(value) {
		host, _, _ := strings.Cut(text(item), ":")
		if block, ok := asBlock(item); ok {
			host = text(block["host_path"])
		}
		r.take(Take{Kind: Devices, Setting: name + " " + host, Needs: Device(host), Uncertain: r.unknown(host), WasExempt: true})
	}
}

// volumes records the host access of a task's volumes, given as strings of the form "source:target[:options]".
func volumes(r *reading, _ string, value any) {
	for _, volume := range Texts(value) {
		parts := strings.Split(volume, ":")
		if len(parts) > 1 || r.unknown(volume) {
			r.bind(parts[0])
		}
		if len(parts) > 2 {
			r.propagate(parts[0], strings.Split(parts[2], ","))
		}
	}
}

func mounts(r *reading, _ string, value any) {
	for _, item := range items(value) {
		block, _ := asBlock(item)
		source := text(block["source"])
		if kind := text(block["type"]); kind == "bind" || r.unknown(kind) {
			r.bind(source)
		}
		for _, o := range items(block["bind_options"]) {
			options, _ := asBlock(o)
			r.propagate(source, Texts(options["propagation"]))
		}
	}
}

// IsNodePath reports whether the source of a bind mount lies outside of the allocation. The
// driver resolves any other source inside it, and lets no ".." or link lead out.
func IsNodePath(source string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(path.Clean(source), "/"), "/")
	return path.IsAbs(source) && !slices.Contains([]string{"alloc", "local", "secrets"}, first)
}

func (r *reading) bind(source string) {
	if unknown := r.unknown(source); unknown || IsNodePath(source) {
		r.take(Take{Kind: Paths, Setting: "a mount of " + source, Needs: Volumes, Uncertain: unknown})
	}
}

// propagate records that mounting a host path with shared propagation needs the Privileged permission. The allocation's own
// directories are exempt, since the option has no effect there.
func (r *reading) propagate(source string, options []string) {
	if IsNodePath(source) && (slices.Contains(options, "shared") || slices.Contains(options, "rshared")) {
		r.take(Take{Kind: Paths, Setting: "shared propagation of " + source, Needs: Privileged})
	}
}

func memoryLimit(r *reading, name string, value any) {
	v := text(value)
	n, err := strconv.ParseFloat(v, 64)
	switch {
	case err == nil && n == 0:
		return
	case err == nil && n > 0 && n < 1<<40:
		r.MemoryMB = int64(math.Ceil(n))
	default: // the value is -1, or is only known on the node
		r.MemoryMB = Unlimited
	}
	r.MemoryCause = name + " = " + v
}

func oomScore(r *reading, name string, value any) {
	v := text(value)
	if n, err := strconv.ParseFloat(v, 64); err != nil || n < 0 {
		r.take(Take{Kind: Priority, Setting: name + " = " + v, Needs: Privileged, Optional: true, Uncertain: r.unknown(v), WasExempt: true})
	}
}

// IsPriorityLimit reports whether a ulimit lets a task raise its scheduling priority.
func IsPriorityLimit(name string) bool {
	name = strings.TrimPrefix(strings.ToLower(name), "rlimit_")
	return name == "rtprio" || name == "nice"
}

func ulimits(r *reading, name string, value any) {
	for _, limit := range seq.Select(Keys(value), IsPriorityLimit) {
		r.take(Take{Kind: Priority, Setting: name + " " + limit, Needs: Privileged, Optional: true, WasExempt: true})
	}
}

// controlGroups reads a map from controllers to cgroups, whose limits replace the task's own.
func controlGroups(r *reading, name string, value any) {
	var overrides, memory bool
	for _, item := range items(value) {
		block, ok := asBlock(item)
		overrides = overrides || !ok || len(block) > 0
		memory = memory || !ok
		for controller, group := range block {
			// Check the cgroup's path too, because it can point into any controller's hierarchy.
			memory = memory || strings.Contains(controller+text(group), "memory") || r.unknown(controller+text(group))
		}
	}
	if overrides {
		r.take(Take{Kind: ControlGroups, Setting: name, Needs: Privileged, WasExempt: true})
	}
	if memory {
		r.MemoryMB = Unlimited
		r.MemoryCause = name
	}
}

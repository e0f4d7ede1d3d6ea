package config

import (
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

// maxCore is the highest CPU core number that a list of cores may contain.
const maxCore = 1<<13 - 1

func (k *checker) client() {
	cl := k.c.Client
	if cl.MinDynamicPort < 1 || cl.MaxDynamicPort > 65535 || cl.MinDynamicPort > cl.MaxDynamicPort {
		k.bad("client.min_dynamic_port", "%d to %d is not a range of ports", cl.MinDynamicPort, cl.MaxDynamicPort)
	}
	if cl.NodePool == "all" || !isName(cl.NodePool, "_-") {
		k.bad("client.node_pool", "%q is not a node pool's name (\"all\" is built in)", cl.NodePool)
	}
	for path, v := range map[string]int{
		"client.gc_disk_usage_threshold": cl.GCDiskUsage, "client.gc_inode_usage_threshold": cl.GCInodeUsage,
	} {
		if v < 1 || v > 100 {
			k.bad(path, "%d is not a percentage", v)
		}
	}
	for path, v := range map[string]int{
		"client.cpu_total_compute": cl.CPUTotalCompute, "client.memory_total_mb": cl.MemoryTotalMB,
		"client.reserved.cpu": cl.Reserved.CPU, "client.reserved.memory": cl.Reserved.Memory, "client.reserved.disk": cl.Reserved.Disk,
		"client.gc_max_allocs": cl.GCMaxAllocs, "client.node_max_allocs": cl.NodeMaxAllocs,
	} {
		if v < 0 {
			k.bad(path, "%d is negative", v)
		}
	}
	for _, name := range []string{"driver.raw_exec.enable", "driver.mock.enable"} {
		if v, set := cl.OptionsMap[name]; set && !isBool(v) {
			k.bad("client.options", "%s: %q is not true or false", name, v)
		}
	}
	k.between("client.logs_max_mb", cl.LogsMaxMB, 1, 1<<24)
	k.units()
	k.artifact(cl.Artifact)
	k.ingress(cl.Ingress)
	k.shipping("client.logs", cl.Logs)
	k.ranges("client.reserved.cores", cl.Reserved.Cores, 0, maxCore)
	k.ranges("client.reservable_cores", cl.ReservableCores, 0, maxCore)
	k.ranges("client.reserved.reserved_ports", cl.Reserved.ReservedPorts, 1, 65535)
	k.networks(cl)
	if dir := cl.HostVolumesDir; dir != "" && !filepath.IsAbs(dir) {
		k.bad("client.host_volumes_dir", "%q is not an absolute path", dir)
	}
	k.cni()
	for _, v := range cl.HostVolumes {
		if !filepath.IsAbs(v.Path) {
			k.bad("client.host_volume["+v.Name+"].path", "%q is not an absolute path", v.Path)
		}
	}
}

// Settings beyond these limits were most likely meant in another unit.
const (
	leastMB    = 16       // a value this small was probably meant as GB
	mostMemory = 32 << 20 // a larger value was probably meant as bytes
	mostDisk   = 500 << 20
	leastMHz   = 16 // a value this small was probably meant as a number of cores
)

// units warns about amounts that were probably meant in another unit.
func (k *checker) units() {
	cl := k.c.Client
	for path, n := range map[string]int{
		"client.memory_total_mb": cl.MemoryTotalMB, "client.reserved.memory": cl.Reserved.Memory,
		"client.disk_total_mb": cl.DiskTotalMB, "client.disk_free_mb": cl.DiskFreeMB, "client.reserved.disk": cl.Reserved.Disk,
	} {
		if n > 0 && n <= leastMB {
			k.warn(path, "%d means MB: write %d for GB", n, n<<10)
		} else if n > mostDisk || n > mostMemory && strings.Contains(path, "memory") {
			k.warn(path, "%d means MB: write %d for that many bytes", n, n>>20)
		}
	}
	for path, n := range map[string]int{"client.cpu_total_compute": cl.CPUTotalCompute, "client.reserved.cpu": cl.Reserved.CPU} {
		if n > 0 && n <= leastMHz {
			k.warn(path, "%d means MHz, not cores", n)
		}
	}
}

func isBool(text string) bool {
	_, err := strconv.ParseBool(text)
	return err == nil
}

// builtin lists the configuration attributes of each built-in driver. External plugins check their own.
var builtin = map[string][]string{
	"raw_exec": {"enabled", "no_cgroups", "denied_host_uids", "denied_host_gids", "denied_envvars", "pids_limit"},
	"exec": {
		"no_pivot_root", "default_pid_mode", "default_ipc_mode", "allow_caps", "denied_host_uids", "denied_host_gids", "chroot_env",
		"allow_privileged", "allow_root", "allow_host_network_admin", "pids_limit",
	},
	"cdi":         {"spec_dirs"},
	"kubelet":     {"dir"},
	"cri":         {"socket", "runtimes"},
	"mock_driver": {"fs_isolation", "shutdown_periodic_after", "shutdown_periodic_duration"},
	"container":   containers, "docker": containers, "podman": containers,
}

// containers lists the attributes of the container driver, under any of its names.
var containers = []string{
	"alloc_dir", "allow_caps", "allow_devices", "allow_host_network_admin",
	"allow_privileged", "allow_runtimes", "auth", "container_exists_attempts", "data_dir", "disable_log_collection", "endpoint",
	"extra_labels", "gc", "image_pull_timeout", "infra_image", "infra_image_pull_timeout", "logging", "nvidia_runtime", "pids_limit",
	"pull_activity_timeout", "registry", "share_layers", "socket_path", "tls", "volumes",
}

// plugins checks the configuration of built-in drivers, where a misspelling could silently leave a driver
// disabled.
func (k *checker) plugins() {
	for _, p := range k.c.Plugins {
		known := builtin[p.Name]
		config, err := p.Config.Map()
		if known == nil || err != nil {
			continue // the error is reported when the plugin is loaded
		}
		place := "plugin[" + p.Name + "].config."
		for name := range config {
			if !slices.Contains(known, name) {
				k.bad(place+name, "there is no such attribute: %s knows %s", p.Name, strings.Join(known, ", "))
			}
		}
		if socket, _ := config["socket"].(string); p.Name == "cri" && !strings.HasPrefix(strings.TrimPrefix(socket, "unix://"), "/") {
			k.bad(place+"socket", `it must be the path of the runtime's socket, such as "/run/containerd/containerd.sock"`)
		}
		for name, v := range map[string]any{
			"image_pull_timeout": config["image_pull_timeout"], "pull_activity_timeout": config["pull_activity_timeout"],
			"gc.image_delay": oneBlock(config["gc"])["image_delay"],
		} {
			if _, err := time.ParseDuration(fmt.Sprint(v)); err != nil && v != nil && v != "" {
				k.warn(place+name, "%s; the driver refuses it", noDuration(fmt.Sprint(v)))
			}
		}
		if on, set := config["enabled"]; set && !isBool(fmt.Sprint(on)) {
			k.bad(place+"enabled", "%v is not true or false", on)
		}
	}
}

// ranges validates a list such as "22,8000-8100". Mistakes must be caught here, because the code that later parses the list
// silently skips invalid entries.
func (k *checker) ranges(path, list string, least, most int) {
	if list == "" {
		return
	}
	for _, item := range strings.Split(list, ",") {
		item = strings.TrimSpace(item)
		first, last, isRange := strings.Cut(item, "-")
		if !isRange {
			last = first
		}
		lo, err := strconv.Atoi(strings.TrimSpace(first))
		hi, err2 := strconv.Atoi(strings.TrimSpace(last))
		if err != nil || err2 != nil || lo < least || hi > most || lo > hi {
			k.bad(path, "%q is not a number from %d to %d, or a range such as %d-%d", item, least, most, least, least+9)
		}
	}
}

func (k *checker) networks(cl *Client) {
	for _, n := range cl.HostNetworks {
		k.ranges("client.host_network["+n.Name+"].reserved_ports", n.ReservedPorts, 1, 65535)
		if _, err := regexp.Compile(n.Interface); err != nil {
			k.bad("client.host_network["+n.Name+"].interface", "%q is not an interface's name or a pattern for such: %v", n.Interface, err)
		}
		if (n.CIDR == "") == (n.Interface == "") {
			k.bad("client.host_network["+n.Name+"]", "give either cidr or interface")
		} else if n.CIDR != "" {
			if _, _, err := net.ParseCIDR(n.CIDR); err != nil {
				k.bad("client.host_network["+n.Name+"].cidr", "%q is not a CIDR", n.CIDR)
			}
		}
	}
	if p, err := netip.ParsePrefix(cl.BridgeNetworkSubnet); cl.BridgeNetworkSubnet != "" && (err != nil || !p.Addr().Is4()) {
		k.bad("client.bridge_network_subnet", "%q is not a range of IPv4 addresses such as 172.26.64.0/20", cl.BridgeNetworkSubnet)
	}
	for _, text := range cl.DNSForwarders {
		if _, err := plugins.ParseForwarder(text); err != nil {
			k.bad("client.dns_forwarders", "%v", err)
		}
	}
	for _, text := range cl.MetadataRanges {
		if _, err := netip.ParsePrefix(text); err != nil {
			k.bad("client.metadata_ranges", "%q is not a range of addresses such as 192.0.2.80/32", text)
		}
	}
}

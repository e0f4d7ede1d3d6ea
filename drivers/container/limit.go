package container

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/sys/capability"
	"github.com/moby/sys/userns"
	devices "github.com/opencontainers/cgroups/devices/config"
	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// limit sets devices and resources.
func (p *planner) limit(d *Driver) error {
	processes, warnings := tasks.ProcessLimit(d.Tree(), p.conf.pidsLimit, p.t.limits.pids)
	p.plan.Warnings = append(p.plan.Warnings, warnings...)
	l := oci.Limits{Tree: d.Tree(), Scope: p.plan.Scope, Devices: slices.Clone(p.c.Devices), PIDs: processes}
	if p.c.Resources != nil {
		r := *p.c.Resources
		p.capMemory(r.MemoryMaxMB)
		if hard := p.t.limits.memoryMB; hard > 0 {
			r.MemoryMB, r.MemoryMaxMB = min(r.MemoryMB, hard), hard
		} else if hard < 0 && r.Linux != nil {
			linux := *r.Linux
			r.MemoryMB = 0
			r.MemoryMaxMB = 0
			r.Linux = &linux
			linux.MemoryLimitBytes = 0
		} else if hard < 0 {
			r.MemoryMB, r.MemoryMaxMB = 0, 0
		}
		l.Resources = &r
		p.plan.State.MemoryMB = p.t.limits.memoryMB
	}
	if p.t.privileged {
		l.Devices = append(l.Devices, oci.DevicesIn("/dev", "/dev", "")...)
	}
	for _, dev := range p.t.devices {
		// Use the same normalized path that was checked against allow_devices.
		l.Devices = append(l.Devices, oci.DevicesIn(string(footprint.Device(dev.host)), dev.task, dev.permissions)...)
	}
	warnings, err := l.Apply(p.spec.Config)
	if err != nil {
		return err
	}
	p.plan.Warnings = append(p.plan.Warnings, warnings...)
	r := p.spec.Config.Cgroups.Resources
	if p.t.privileged {
		r.Devices = []*devices.Rule{{Type: devices.WildcardDevice, Major: devices.Wildcard, Minor: devices.Wildcard, Permissions: "rwm", Allow: true}}
	}
	if p.t.limits.cpuset != "" {
		r.CpusetCpus = p.t.limits.cpuset
	}
	p.limitCPU(l.Resources)
	p.plan.SetOOMScore(p.t.limits.oomScoreAdj, p.c.Resources, r.Memory)
	return nil
}

// capMemory caps memory_hard_limit at the memory_max that the servers granted, and says so.
func (p *planner) capMemory(grantedMB int64) {
	hard := p.t.limits.memoryMB
	if footprint.CapMemory(hard, grantedMB) != hard {
		p.warn("the memory limit is %d MB, and not memory_hard_limit = %d: that is the task's memory_max, or its memory where oversubscription is forbidden",
			grantedMB, hard)
		p.t.limits.memoryMB = grantedMB
	}
}

// limitCPU applies cpu_hard_limit: the task cannot exceed its CPU share even when the machine is idle.
func (p *planner) limitCPU(res *plugins.Resources) {
	if !p.t.limits.cpuHard || res == nil {
		return
	}
	if res.Linux == nil || res.Linux.PercentTicks <= 0 {
		p.plan.Warnings = append(p.plan.Warnings, "cpu_hard_limit has no effect: the speed of this machine is not known")
		return
	}
	r, period := p.spec.Config.Cgroups.Resources, p.t.limits.cpuPeriod
	if period <= 0 {
		period = cgroup.CPUPeriod
	}
	cores := res.Linux.PercentTicks * float64(runtime.NumCPU())
	if r.CpuQuota > 0 && r.CpuPeriod > 0 { // the task has a cpu_limit too, and the lower one holds
		cores = min(cores, float64(r.CpuQuota)/float64(r.CpuPeriod))
	}
	r.CpuPeriod, r.CpuQuota = uint64(period), max(1000, int64(cores*float64(period)))
}

// limitNames maps the resource names of ulimit and Docker to rlimit constants.
var limitNames = map[string]int{
	"as": unix.RLIMIT_AS, "core": unix.RLIMIT_CORE, "cpu": unix.RLIMIT_CPU, "data": unix.RLIMIT_DATA, "fsize": unix.RLIMIT_FSIZE,
	"locks": unix.RLIMIT_LOCKS, "memlock": unix.RLIMIT_MEMLOCK, "msgqueue": unix.RLIMIT_MSGQUEUE, "nice": unix.RLIMIT_NICE,
	"nofile": unix.RLIMIT_NOFILE, "nproc": unix.RLIMIT_NPROC, "rss": unix.RLIMIT_RSS, "rtprio": unix.RLIMIT_RTPRIO,
	"rttime": unix.RLIMIT_RTTIME, "sigpending": unix.RLIMIT_SIGPENDING, "stack": unix.RLIMIT_STACK,
}

// ulimits sets the task's resource limits. Each value is "soft:hard", or one number for both.
func (p *planner) ulimits() error {
	for _, name := range seq.SortedKeys(p.t.ulimits) {
		resource, known := limitNames[strings.TrimPrefix(strings.ToLower(name), "rlimit_")]
		if !known {
			return fmt.Errorf("ulimit: unknown limit %q", name)
		}
		soft, hard, both := strings.Cut(p.t.ulimits[name], ":")
		if !both {
			hard = soft
		}
		s, softErr := parseLimit(soft)
		h, hardErr := parseLimit(hard)
		if softErr != nil || hardErr != nil || s > h {
			return fmt.Errorf("ulimit: %s = %q is not \"soft:hard\" or a single number", name, p.t.ulimits[name])
		}
		if most, why := highestLimit(resource, mayRaiseLimits()); h > most {
			p.warn("ulimit: %s is %d and not %s, because %s", name, most, p.t.ulimits[name], why)
			h = most
		}
		p.spec.Config.Rlimits = append(p.spec.Config.Rlimits, configs.Rlimit{Type: resource, Soft: min(s, h), Hard: h})
	}
	return nil
}

// mayRaiseLimits reports whether this process has CAP_SYS_RESOURCE. In a user namespace
// that capability does not count for limits.
var mayRaiseLimits = sync.OnceValue(func() bool {
	caps, err := capability.NewPid2(0)
	return err == nil && caps.Load() == nil && caps.Get(capability.EFFECTIVE, capability.CAP_SYS_RESOURCE) && !userns.RunningInUserNS()
})

// highestLimit returns the highest hard rlimit that a task can get, and an explanation of what imposes that maximum.
func highestLimit(resource int, mayRaise bool) (uint64, string) {
	var own unix.Rlimit
	if !mayRaise && unix.Getrlimit(resource, &own) == nil {
		return own.Max, "the agent itself may have no more and lacks CAP_SYS_RESOURCE"
	}
	if resource == unix.RLIMIT_NOFILE {
		text, _ := os.ReadFile("/proc/sys/fs/nr_open")
		if most, err := parseLimit(string(text)); err == nil {
			return most, "the kernel's fs.nr_open allows no more"
		}
	}
	return unix.RLIM_INFINITY, ""
}

// parseLimit parses a resource limit. Both -1 and "unlimited" mean no limit.
func parseLimit(text string) (uint64, error) {
	if text = strings.TrimSpace(text); text == "-1" || text == "unlimited" {
		return unix.RLIM_INFINITY, nil
	}
	return strconv.ParseUint(text, 10, 64)
}

// seesCgroups reports whether the task has a cgroup that can be mounted in its container.
func (p *planner) seesCgroups() bool { return p.plan.Scope.Version() != cgroup.None }

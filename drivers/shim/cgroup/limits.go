package cgroup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// CPUPeriod is the time over which the kernel applies a CPU limit, in microseconds.
const CPUPeriod = 100_000

// CPUQuota returns the microseconds of each CPUPeriod that a number of cores stands for.
func CPUQuota(cores float64) int64 { return int64(cores*CPUPeriod + 0.5) }

// blockDevices lists the machine's disks, without their partitions.
var blockDevices = "/sys/block"

// Find returns the cgroup that a task is in, or nil if it has none.
func (t *Tree) Find(allocID, task string) *Scope {
	for _, reserved := range []bool{false, true} {
		if s := t.Scope(allocID, task, reserved); exists(s.KillDir(), "cgroup.procs") {
			return s
		}
	}
	return nil
}

func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return dir != "" && err == nil
}

// dir returns the scope's directory for a controller, which is named as in version 1. It may not exist.
func (s *Scope) dir(controller string) string {
	if s.version == V1 {
		return filepath.Join(s.tree.root, controller, parentV1, s.name)
	}
	return s.dirs[""]
}

// LimitsCPU reports whether the kernel can hold a task to a CPU quota.
func (t *Tree) LimitsCPU() bool {
	if t.version != V2 {
		return t.version == V1 && t.Has("cpu", "cpu.cfs_quota_us")
	}
	t.enable.Do(t.enableControllers)
	return t.Has(parentV2, "cpu.max")
}

// SetCPUQuota limits the scope to some microseconds of each CPUPeriod. 0 lifts the limit.
func (s *Scope) SetCPUQuota(quota int64) error {
	switch {
	case s.version != None && s.tree.LimitsCPU():
	case quota > 0:
		return errors.New("this kernel has no controller for CPU bandwidth")
	default:
		return nil
	}
	if s.version == V1 {
		return set(s.dir("cpu"), "cpu.cfs_quota_us", limitText(quota, "-1"))
	}
	return set(s.dir("cpu"), "cpu.max", limitText(quota, "max")+" "+strconv.Itoa(CPUPeriod))
}

// limitText writes a limit for the kernel, whose word for none differs from file to file.
func limitText(n int64, none string) string {
	if n <= 0 {
		return none
	}
	return strconv.FormatInt(n, 10)
}

// MemoryLimit returns the scope's memory limit in bytes, or 0 if it has none.
func (s *Scope) MemoryLimit() int64 {
	const noneV1 = 1 << 62
	name := "memory.max"
	if s.version == V1 {
		name = "memory.limit_in_bytes"
	}
	if n := readNumber(s.dir("memory"), name); s.version != None && n < noneV1 {
		return max(0, n)
	}
	return 0
}

// SetMemory sets the bytes that the scope keeps when the machine runs short, and raises its limit, or lifts it for 0. It never lowers the
// limit, because the kernel would kill what does not fit.
func (s *Scope) SetMemory(reserved, limit int64) error {
	dir, now := s.dir("memory"), s.MemoryLimit()
	files, none, low := []string{"memory.max"}, "max", memoryLow
	if s.version == V1 { // the limit that includes swap must never be the lower one
		files, none, low = []string{"memory.memsw.limit_in_bytes", "memory.limit_in_bytes"}, "-1", softLimit
	}
	raises := now > 0 && (limit == 0 || limit > now)
	for _, name := range files {
		if raises && exists(dir, name) {
			if err := set(dir, name, limitText(limit, none)); err != nil {
				return err
			}
		}
	}
	if limit <= reserved || !exists(dir, low) { // as at a start, only a limit above the reservation calls for one
		return nil
	}
	return set(dir, low, strconv.FormatInt(reserved, 10))
}

// SetDiskRate limits what the scope reads from each disk, and what it writes to it, in bytes a second. 0 lifts the limit. It covers all
// disks, because a task's files can be on any, behind layers such as RAID or an image file.
func (s *Scope) SetDiskRate(rate int64) error {
	dir, lines := s.dir("blkio"), map[string]string{"io.max": fmt.Sprintf("rbps=%s wbps=%[1]s", limitText(rate, "max"))}
	if s.version == V1 {
		lines = map[string]string{"blkio.throttle.read_bps_device": limitText(rate, "0"), "blkio.throttle.write_bps_device": limitText(rate, "0")}
	}
	disks, _ := filepath.Glob(filepath.Join(blockDevices, "*")) // the pattern is valid
	var errs []error
	for name, line := range lines {
		if !exists(dir, name) {
			return errors.New("the kernel has no I/O controller for this task")
		}
		for _, disk := range disks {
			number, err := os.ReadFile(filepath.Join(disk, "dev"))
			if err == nil && readNumber(disk, "size") > 0 && readNumber(disk, "hidden") != 1 {
				errs = append(errs, set(dir, name, strings.TrimSpace(string(number))+" "+line))
			}
		}
	}
	return errors.Join(errs...)
}

// YieldDisks lets other tasks go first at the disks. Each I/O scheduler heeds another of these settings, and a kernel may lack any.
func (s *Scope) YieldDisks() {
	for name, value := range map[string]string{"io.prio.class": "idle", "io.weight": "1", "io.bfq.weight": "1", "blkio.bfq.weight": "1"} {
		if exists(s.dir("blkio"), name) {
			_ = set(s.dir("blkio"), name, value) // the task then competes as any other
		}
	}
}

// Waited returns for how long tasks have waited for a processor or a disk, in all. It is 0 where the kernel does not say.
func (t *Tree) Waited() (total time.Duration) {
	if t.version != V2 {
		return 0
	}
	for _, name := range []string{"cpu.pressure", "io.pressure"} {
		text, _ := os.ReadFile(filepath.Join(t.root, parentV2, name))
		total += max(0, stalled(text))
	}
	return total
}

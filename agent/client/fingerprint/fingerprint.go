// Package fingerprint detects the machine's processors, memory, disk, operating system and networks. It reports them as
// attributes for job constraints and as resources for the scheduler.
//
// Contract and invariants:
//
//   - Collect reads a few files of /proc and /sys, concurrently and without blocking, because the agent's
//     start waits for it.
//   - A property that cannot be detected is left out or, if the scheduler needs it, guessed low. It is an
//     error only if the machine cannot run tasks at all.
//   - Numbers of Config replace what is found.
//
// Example:
//
//	facts, err := fingerprint.Collect(fingerprint.Config{AllocDir: dir})
//	node.Attributes = facts.Attributes
//	node.NodeResources = facts.Resources
package fingerprint

import (
	"errors"
	"maps"
	"net/netip"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/memlimit"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Config holds the operator's settings for the machine. Zero values are detected.
type Config struct {
	// AllocDir is on the disk that tasks use.
	AllocDir string
	// NetworkInterface is the interface whose addresses tasks get. The default is the interface of ClusterAddr, else that of
	// the default route, else loopback.
	NetworkInterface string
	// ClusterAddr is the address that the agent advertises. It need not be assigned to a local interface.
	ClusterAddr netip.Addr
	// Loopback prefers the loopback interface (a dev agent).
	Loopback bool
	// HostNetworks are further networks by name.
	HostNetworks []*model.HostNetworkInfo
	// TotalMHz, MemoryMB, DiskMB and DiskFreeMB override the detected values.
	TotalMHz, MemoryMB, DiskMB, DiskFreeMB int
	// ReservableCores lists cores that jobs may reserve ("0-3,8"); empty = all
	// this process may use.
	ReservableCores string
	// ReservedPorts are the ports that tasks may not use, on any address.
	ReservedPorts string
}

// Facts holds the detected properties of the machine.
type Facts struct {
	Attributes map[string]string
	Resources  *model.NodeResources
	// CgroupParent is the cgroup under which tasks' cgroups are created.
	CgroupParent string
	Topology     *plugins.Topology
	// Public is the address of the default route's interface. It is set only if tasks use ClusterAddr, and not this address, by default.
	Public netip.Addr
}

// part is the result of one detector.
type part struct {
	attrs map[string]string
	err   error
}

// Collect runs all detectors concurrently and merges their results.
func Collect(c Config) (*Facts, error) {
	f := &Facts{Attributes: map[string]string{}, Resources: &model.NodeResources{}}
	collectors := []func() part{
		func() part { return f.cpu(c) },
		func() part { return f.memory(c) },
		func() part { return f.storage(c) },
		func() part { return f.network(c) },
		func() part { return system() },
		func() part { return f.cgroups() },
	}
	parts := make([]part, len(collectors))
	var wg sync.WaitGroup
	for i, collect := range collectors {
		wg.Go(func() { parts[i] = collect() })
	}
	wg.Wait()
	var errs []error
	for _, p := range parts {
		maps.Copy(f.Attributes, p.attrs)
		errs = append(errs, p.err)
	}
	return f, errors.Join(errs...)
}

// system describes kernel, distribution and this program.
func system() part {
	attrs := map[string]string{
		"kernel.name": runtime.GOOS, "cpu.arch": runtime.GOARCH, "kernel.arch": runtime.GOARCH,
		model.AttrVersion: version.Compat, "nomad.revision": version.Commit, model.AttrSteppeVersion: version.Number,
	}
	var u unix.Utsname
	if err := unix.Uname(&u); err == nil {
		attrs["kernel.version"] = unix.ByteSliceToString(u.Release[:])
		attrs["kernel.arch"] = unix.ByteSliceToString(u.Machine[:])
	}
	if name, err := os.Hostname(); err == nil {
		attrs["unique.hostname"] = name
	}
	attrs["os.name"], attrs["os.version"] = distribution("/etc/os-release", "/usr/lib/os-release")
	return part{attrs: attrs}
}

// distribution returns the name and version of the OS from the first os-release file that exists.
func distribution(files ...string) (name, release string) {
	name = runtime.GOOS
	for _, file := range files {
		data, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		for line := range strings.Lines(string(data)) {
			key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			value = strings.Trim(value, `"'`)
			switch key {
			case "ID":
				name = value
			case "VERSION_ID":
				release = value
			}
		}
		return name, release
	}
	return name, ""
}

// cgroups detects the cgroup version. A hybrid machine counts as version 1, because its controllers are in the v1
// hierarchy.
func (f *Facts) cgroups() part {
	var fs unix.Statfs_t
	if err := unix.Statfs("/sys/fs/cgroup", &fs); err != nil {
		return part{}
	}
	if fs.Type == unix.CGROUP2_SUPER_MAGIC {
		f.CgroupParent = "nomad.slice"
		return part{attrs: map[string]string{"os.cgroups.version": "2"}}
	}
	f.CgroupParent = "/nomad"
	return part{attrs: map[string]string{"os.cgroups.version": "1"}}
}

// memory reads the machine's total memory. A limit on the agent alone does not count, since tasks are outside its cgroup.
func (f *Facts) memory(c Config) part {
	bytes := uint64(c.MemoryMB) << 20
	if bytes == 0 {
		bytes = memlimit.Machine()
	}
	f.Resources.Memory.MemoryMB = int64(bytes >> 20)
	return part{attrs: map[string]string{"memory.totalbytes": strconv.FormatUint(bytes, 10)}}
}

// storage measures the disk of the allocation directories. It counts used space only briefly, so as not to delay
// the agent's start.
func (f *Facts) storage(c Config) part {
	d, err := ReadDisk(c, 50*time.Millisecond)
	if err != nil {
		return part{err: err}
	}
	f.Resources.Disk.DiskMB = d.CapacityMB()
	attrs := d.Attributes()
	attrs["unique.storage.volume"] = c.AllocDir
	return part{attrs: attrs}
}

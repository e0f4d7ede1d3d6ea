package builder

import (
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/manager"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	diskInterval = 50 * time.Millisecond
	// A build leaves one part in reserveShare of the disk, but at most reserveBytes and reserveInodes. That is a little more
	// than a node needs to count as healthy.
	reserveShare  = 16
	reserveBytes  = 12 << 30
	reserveInodes = 600_000
)

var errDiskFull = errors.New("the node's disk is nearly full: free some space there, or make the build smaller")

// container returns a new copy of the task's container.
func (b *build) container() (*entry.Spec, error) {
	spec := &entry.Spec{}
	return spec, json.Unmarshal(b.Container, spec)
}

// confine gives the task's control group the container's limits, and enters a group below it. Each step gets another one there.
func (b *build) confine() error {
	spec, err := b.container()
	if err != nil {
		return err
	}
	limits := spec.Config.Cgroups
	task, err := manager.New(limits)
	if err != nil {
		return err
	}
	if err := errors.Join(task.Apply(-1), task.Set(limits.Resources)); err != nil {
		return err
	}
	own, err := manager.New(&cgroups.Cgroup{Path: limits.Path + "/builder", Resources: &cgroups.Resources{}})
	if err != nil {
		return err
	}
	unix.Umask(0o022)
	return errors.Join(own.Apply(os.Getpid()), unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""))
}

// fence closes the build's network to the cluster, and has this process use that network's name server.
func (b *build) fence() error {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		if len(b.NameServers) > 0 {
			address = net.JoinHostPort(b.NameServers[0], "53")
		}
		return new(net.Dialer).DialContext(ctx, network, address)
	}}
	f := firewall.Fence{Metadata: seq.Map(model.MetadataRanges(), netip.MustParsePrefix)}
	for _, text := range b.Ranges {
		if r, _ := netip.ParsePrefix(text); r.IsValid() {
			f.Ranges = append(f.Ranges, r.Masked())
		}
	}
	for _, text := range b.Machines {
		if a, _ := netip.ParseAddr(text); a.IsValid() {
			f.Machines = append(f.Machines, a.Unmap().WithZone(""))
		}
	}
	return f.Install()
}

func (b *build) makeScratch(ctx context.Context) error {
	e, err := b.cache.New(ctx)
	if err != nil {
		return err
	}
	b.entries = append(b.entries, e)
	b.scratch = e.Dir
	b.memory = filepath.Join(e.Dir, "memory")
	for _, dir := range []string{b.memory, b.emptyLayer()} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
	}
	return os.NewSyscallError("mount", unix.Mount("tmpfs", b.memory, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0700"))
}

func (b *build) diskIsFull() bool {
	var disk unix.Statfs_t
	if unix.Statfs(b.Cache, &disk) != nil {
		return false
	}
	return disk.Bavail < min(disk.Blocks/reserveShare, reserveBytes/uint64(disk.Bsize)) || disk.Ffree < min(disk.Files/reserveShare, reserveInodes)
}

// watchDisk empties the cache when the disk runs short, and ends the build if that is not enough.
func (b *build) watchDisk(ctx context.Context, cancel context.CancelCauseFunc) {
	for wake.Sleep(ctx, diskInterval) {
		if !b.diskIsFull() {
			continue
		}
		if _, err := b.cache.Trim(0); err != nil || b.diskIsFull() {
			cancel(errDiskFull)
		}
	}
}

// explain replaces an error by its likely cause. A program can fill the disk between two checks.
func (b *build) explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case b.diskIsFull(), errors.Is(err, unix.ENOSPC):
		return errDiskFull
	}
	return err
}

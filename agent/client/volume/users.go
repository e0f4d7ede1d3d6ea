package volume

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// use is the access that a task has to a volume, or will have once it runs.
type use struct {
	alloc Allocation
	task  string
	inPod bool
	// claimed is set if the task uses the volume through a claim, rather than only through its host path.
	claimed bool
	writes  bool
	// possible is set if the access is uncertain until the task runs and its mounts can be inspected.
	possible bool
}

func (u use) allocID() string { return u.alloc.Assigned().Alloc.ID }

func (u use) String() string {
	return fmt.Sprintf("task %q of allocation %s", u.task, u.alloc.Assigned().Alloc.Name)
}

// state returns the task's last reported state. It is empty if the task has not been reported yet.
func (u use) state() model.TaskState {
	if status := u.alloc.Status(); status != nil && status.TaskStates[u.task] != nil {
		return *status.TaskStates[u.task]
	}
	return model.TaskState{}
}

func groupOf(a Allocation) *model.TaskGroup {
	assigned := a.Assigned()
	if assigned.Job == nil {
		return nil
	}
	return assigned.Job.Group(assigned.Alloc.TaskGroup)
}

func overlap(a, b string) bool { return subpath.Within(a, b) || subpath.Within(b, a) }

// claimsOn returns an allocation's claims on a volume, including claims whose path overlaps the volume's.
func (c *Copier) claimsOn(a Allocation, v *model.HostVolume, path string) (out []*model.VolumeClaim) {
	if !a.EndedAt().IsZero() {
		return nil
	}
	for _, claim := range a.Assigned().Alloc.Volumes {
		claimed := claim.HostPath
		if static := c.Static[claim.Name]; claim.ID == "" && static != nil {
			claimed = static.Path
		}
		if !claim.IsCSI() && (claim.ID == v.ID || !v.Managed() && claimed != "" && overlap(withoutLinks(claimed), path)) {
			out = append(out, claim)
		}
	}
	return out
}

// claimants returns the live allocations that have claimed a Steppe-managed volume.
func (c *Copier) claimants(v *model.HostVolume) []Allocation {
	return slices.DeleteFunc(c.Allocations(), func(a Allocation) bool { return len(c.claimsOn(a, v, "")) == 0 })
}

// uses returns the tasks that have access to a volume whose data is at path. A volume that Steppe created is reachable only
// through claims. For other paths it inspects the tasks' processes, because only the driver knows how a job's bind mounts
// resolve.
func (c *Copier) uses(v *model.HostVolume, path string) (out []use) {
	where := sync.OnceValue(func() *location { return locate(path) })
	for _, a := range c.Allocations() {
		group := groupOf(a)
		if group == nil || !a.EndedAt().IsZero() {
			continue
		}
		claims := c.claimsOn(a, v, path)
		for _, t := range group.Tasks {
			u := use{alloc: a, task: t.Name, inPod: t.InPod()}
			for _, claim := range claims {
				mounts := Mounts(t, claim)
				unconfined := t.Driver == footprint.RawExec
				u.claimed = u.claimed || len(mounts) > 0 || unconfined
				u.writes = u.writes || unconfined && !claim.ReadOnly || slices.ContainsFunc(mounts, func(m *plugins.Mount) bool { return !m.ReadOnly })
			}
			if !u.writes && !v.Managed() && footprint.Of(group.FootprintOf(t)).Has(footprint.Paths, footprint.Machine) {
				reads, writes := where().accessOf(u.allocID(), t.Name)
				u.writes, u.possible = writes, !reads && !u.claimed
				out = append(out, u)
			} else if u.claimed {
				out = append(out, u)
			}
		}
	}
	return out
}

// location identifies a path independently of mount namespaces: by its file system, and its path from that file system's root.
type location struct {
	groups *cgroup.Tree
	path   string
	mount  mountinfo.Info // Root holds the path within its file system
	system mountinfo.Info // the mount of the host's root file system
}

func locate(path string) *location {
	l := &location{groups: cgroup.Detect(), path: path}
	mounts, _ := mountinfo.GetMounts(nil) // ignore the error: the agent cannot run without /proc anyway
	for _, m := range mounts {
		if m.Mountpoint == "/" {
			l.system = *m
		}
		if rest, err := filepath.Rel(m.Mountpoint, path); err == nil && filepath.IsLocal(rest) && len(m.Mountpoint) >= len(l.mount.Mountpoint) {
			l.mount = *m
			l.mount.Root = filepath.Join(m.Root, rest)
		}
	}
	return l
}

func sameFileSystem(a, b *mountinfo.Info) bool { return a.Major == b.Major && a.Minor == b.Minor }

func pidsOf(groups *cgroup.Tree, allocID, task string) []int {
	return append(groups.Scope(allocID, task, false).PIDs(), groups.Scope(allocID, task, true).PIDs()...)
}

// accessOf returns the access that a running task has to the location.
func (l *location) accessOf(allocID, task string) (reads, writes bool) {
	pids := pidsOf(l.groups, allocID, task)
	for _, pid := range pids {
		mounts := mountsOf(pid)
		if len(mounts) == 0 { // the task has just exited
			continue
		}
		for _, m := range mounts {
			if m.Mountpoint == "/" && sameFileSystem(m, &l.system) && m.Root == l.system.Root {
				// The task could write anywhere on the host. Count it only if it has the location open, because pausing every
				// such task for every volume would be too disruptive.
				open := slices.ContainsFunc(pids, l.isOpenIn)
				return open, open
			}
		}
		for _, m := range mounts {
			if sameFileSystem(m, &l.mount) && overlap(m.Root, l.mount.Root) {
				reads = true
				writes = writes || strings.HasPrefix(m.Options, "rw")
			}
		}
		break
	}
	return reads, writes
}

func mountsOf(pid int) []*mountinfo.Info {
	f, err := os.Open("/proc/" + strconv.Itoa(pid) + "/mountinfo")
	if err != nil {
		return nil
	}
	defer f.Close()
	mounts, _ := mountinfo.GetMountsFromReader(f, nil)
	return mounts
}

// isOpenIn reports whether a process has its working directory or an open file at the location.
func (l *location) isOpenIn(pid int) bool {
	dir := "/proc/" + strconv.Itoa(pid)
	links, _ := filepath.Glob(dir + "/fd/*") // Glob fails only for an invalid pattern
	return slices.ContainsFunc(append(links, dir+"/cwd"), func(link string) bool {
		target, err := os.Readlink(link)
		return err == nil && subpath.Within(target, l.path)
	})
}

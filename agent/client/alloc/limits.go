package alloc

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// A driver starts a task with its CPU and memory. Everything after that is the agent's work: the limits for disks and network, and each
// change of size. It is done after every start, every update and every restart of the agent, from the latest assignment alone.

var cgroups = sync.OnceValue(cgroup.Detect)

// size is what a task is held to. Its limits are 0 where it has none.
type size struct {
	mhz, memoryMB, memoryLimitMB int64
	cores                        float64
	diskMBps, networkMbits       int
	// volumesMB is the sum of the sizes of its allocation's volumes, which only grow.
	volumesMB int
}

// sizeOf returns a task with its size. The task is nil if the allocation has no resources for it.
func sizeOf(b build, name string) (*model.Task, size) {
	unit, found := apps.UnitOf(b.job, b.alloc.TaskGroup, name)
	t, all := unit.Task, b.alloc.AllocatedResources
	if !found || all == nil || all.Tasks[name] == nil {
		return nil, size{}
	}
	granted, asked := all.Tasks[name], cmp.Or(t.Resources, &model.Resources{})
	volumesMB := 0
	for _, claim := range b.alloc.Volumes {
		volumesMB += claim.SizeMB
	}
	return t, size{
		mhz: granted.Cpu.CpuShares, memoryMB: granted.Memory.MemoryMB, memoryLimitMB: max(0, t.MemoryLimitMB(granted.Memory)),
		cores: asked.CPULimit, diskMBps: asked.DiskMBps, networkMbits: asked.NetworkMbits, volumesMB: volumesMB,
	}
}

func (s size) String() string {
	text := fmt.Sprintf("%d MHz and %d MB reserved", s.mhz, s.memoryMB)
	for _, limit := range []struct {
		amount float64
		unit   string
	}{{s.cores, "cores"}, {float64(s.memoryLimitMB), "MB"}, {float64(s.diskMBps), "MB/s of disk"}, {float64(s.networkMbits), "Mbit/s"}} {
		if limit.amount > 0 {
			text += ", at most " + strconv.FormatFloat(limit.amount, 'f', -1, 64) + " " + limit.unit
		}
	}
	if s.volumesMB > 0 {
		text += fmt.Sprintf(", and %d MB of volumes", s.volumesMB)
	}
	return text
}

func (s size) hasOwnLimits() bool {
	return s.cores > 0 || s.diskMBps > 0 || s.networkMbits > 0 || s.volumesMB > 0
}

// limit brings a running task to its size in the background, and tells the user what does not hold. It is called on the loop.
func (r *Runner) limit(t *taskRun) {
	in, name := t.running, t.task.Name
	spec, now := sizeOf(buildOf(r.Assigned()), name)
	if in == nil || spec == nil {
		return
	}
	if in.restored && in.size == (size{}) { // the agent may have ended before it had applied this size, so it is applied again
		in.size = now
	} else if now == in.size && !now.hasOwnLimits() && !isBuild(spec) {
		return
	}
	was := in.size
	in.size = now
	r.core.resizing++
	r.wg.Go(func() {
		cannotGrow := ""
		defer func() {
			r.post(event{task: -1, apply: func() { r.core.resizing, r.core.cannotGrow = r.core.resizing-1, cannotGrow }})
		}()
		select {
		case <-in.known:
		case <-in.ended:
			return
		case <-r.quit:
			return
		}
		r.limiting.Lock()
		defer r.limiting.Unlock()
		problems := r.hold(in, name, was)
		if asked, err := r.growVolumes(); err != nil {
			problems = append(problems, "has a volume that cannot grow: "+err.Error())
			if asked {
				cannotGrow = "A volume cannot grow: " + err.Error()
			}
		} else if now != was {
			r.noteFor(name, task.Event(model.EventResized, time.Now(), "The task now has "+now.String()))
		}
		r.notify(t.index, in, standing.Unenforced, strings.Join(problems, ", and "))
	})
}

// growVolumes also reports whether the job still asks for the size of each claim. A claim never shrinks, so a return to an earlier version
// of the job must not fail for it.
func (r *Runner) growVolumes() (asked bool, err error) {
	b := buildOf(r.Assigned())
	if r.deps.GrowVolumes == nil {
		return false, nil
	}
	asked = !slices.ContainsFunc(b.alloc.Volumes, func(c *model.VolumeClaim) bool {
		request := b.group.Volumes[c.Request]
		return request != nil && request.SizeMB < c.SizeMB
	})
	return asked, r.deps.GrowVolumes(r.ctx, b.alloc.Volumes)
}

func isBuild(t *model.Task) bool { return t.Config["builder"] == true }

// hold applies a task's latest size, and returns what does not hold. was is an earlier size, whose limits may have to be lifted.
func (r *Runner) hold(in *instance, name string, was size) (problems []string) {
	b := buildOf(r.Assigned())
	t, now := sizeOf(b, name)
	if t == nil {
		return nil
	}
	check := func(setting string, isSet bool, err error) {
		if err != nil && isSet {
			problems = append(problems, fmt.Sprintf("is not held to its %s: %v", setting, err))
		}
	}
	if now.networkMbits > 0 || was.networkMbits > 0 {
		check("network_mbits", now.networkMbits > 0, r.limitNetwork(b, name))
	}
	scope := cgroups().Find(r.id, name)
	if scope == nil || !r.deps.Node().Resizes(t) {
		elsewhere := errors.New("this node cannot set the control group of a task with its driver and config")
		setByDriver := (t.InPod() || t.Config["cpu_hard_limit"] == true) && in.startedWith(now.cores)
		check("cpu_limit", now.cores > 0 && !setByDriver, elsewhere)
		check("disk_mbps", now.diskMBps > 0, elsewhere)
		return problems
	}
	scope.SetCPUWeight(now.mhz)
	check("cpu_limit", true, scope.SetCPUQuota(cgroup.CPUQuota(now.cores)))
	check("memory", true, scope.SetMemory(now.memoryMB<<20, now.memoryLimitMB<<20))
	otherMemory := now.memoryMB != was.memoryMB || now.memoryLimitMB != was.memoryLimitMB
	if otherMemory && t.Config["oom_score_adj"] == nil {
		tasks.ResetOOMScore(scope, now.memoryMB<<20, now.memoryLimitMB<<20)
	}
	if now.diskMBps > 0 || was.diskMBps > 0 {
		check("disk_mbps", now.diskMBps > 0, scope.SetDiskRate(int64(now.diskMBps)<<20))
	}
	if isBuild(t) {
		scope.YieldDisks()
	}
	return problems
}

// startedWith reports whether the instance was started with a CPU limit of so many cores.
func (in *instance) startedWith(cores float64) bool {
	r := in.handle.Config.Resources
	return r != nil && r.Linux != nil && r.Linux.CPUQuota == cgroup.CPUQuota(cores)
}

// limitNetwork limits the network of a task to the sum of the limits of all tasks that share it.
func (r *Runner) limitNetwork(b build, name string) error {
	if err := r.reattach(b); err != nil { // a restarted agent may not have found the network yet
		return err
	}
	_, attached, err := r.Attachments(r.ctx)
	if err != nil {
		return err
	}
	own := attached.Task(name).Network
	if own == nil || own.Path == "" {
		return errors.New("it has no network of its own: give the group network { mode = \"bridge\" }")
	}
	mbits := 0
	for _, t := range b.group.Tasks {
		if n := attached.Task(t.Name).Network; n != nil && n.Path == own.Path && t.Resources != nil {
			mbits += t.Resources.NetworkMbits
		}
	}
	return network.Limit(own.Path, mbits)
}

// resize brings the tasks to the sizes of an assignment, if it is new. It is called on the loop, before their health is judged by it.
func (r *Runner) resize(a *msg.AssignedAlloc) {
	if a == r.sizedFor || a.Alloc.Terminal() {
		return
	}
	r.sizedFor = a
	for _, t := range r.tasks {
		r.limit(t)
	}
}

// NoteKills records that a task has lost so many processes for lack of memory since its start, if that is news. It does not block.
func (r *Runner) NoteKills(name string, count int64) {
	go r.post(event{task: -1, apply: func() { // no goroutine leak: post returns when the event loop ends
		i := slices.IndexFunc(r.tasks, func(t *taskRun) bool { return t.task.Name == name })
		scope, total := cgroups().Find(r.id, name), strconv.FormatInt(count, 10)
		if i < 0 || scope == nil || r.tasks[i].running == nil {
			return
		}
		if standing.Notice(r.tasks[i].history, exits.DetailOOMKills) == total { // an earlier run of the agent has told it
			return
		}
		e := task.DriverEvent(time.Now(), tasks.OutlivedKills(scope), map[string]string{exits.DetailOOMKills: total})
		r.handle(r.ctx, event{task: i, note: e})
	}})
}

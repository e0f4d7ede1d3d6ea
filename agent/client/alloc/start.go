package alloc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"time"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/plugins"
)

// startPlan is the state of one attempt to start a task. It has copies of what it needs, so that the loop can go
// on meanwhile.
type startPlan struct {
	r        *Runner
	index    int
	assigned build
	task     *model.Task
	id       string
	gone     <-chan struct{}
	recorder *recorder
	first    bool // the task's record, with this id, was already saved with the assignment
	ran      bool // the task has started before

	// These are filled in as the start proceeds.
	attached     *attach.Result
	volumes      *attach.Task      // its CSI volumes; nil if the allocation has none
	plugin       *attach.Task      // mounts and environment of a CSI plugin task; nil for other tasks
	tokenEnv     map[string]string // identity tokens, by environment variable
	links        []kube.Link       // the Services that a pod is told of
	laid         *hook.Build       // the cached result of layOut, which creates the task's directory
	driver       *driverset.Driver
	config       *plugins.TaskConfig
	release      func()               // frees this task's slot in the limit on concurrent starts
	imageHealth  *plugins.ImageHealth // known once the image is pulled
	imageVolumes []string             // likewise
}

// build is the part of an assignment that is needed to start a task.
type build struct {
	alloc *model.Allocation
	job   *model.Job
	group *model.TaskGroup
}

func buildOf(a *msg.AssignedAlloc) build { return build{a.Alloc, a.Job, groupOf(a)} }

// start starts a task in the background.
func (r *Runner) start(ctx context.Context, t *taskRun) {
	a := r.Assigned()
	p := &startPlan{
		r: r, index: t.index, assigned: build{a.Alloc, a.Job, r.core.group}, task: t.task,
		gone: t.gone, ran: t.status.Started, recorder: &t.recorder, first: !t.status.Started && t.status.Restarts == 0 && !r.haveState,
	}
	if p.first {
		p.id = t.recorder.record.ID
		t.note(task.SetupEvent(time.Now(), "Building Task Directory"))
	} else {
		p.id = r.newTaskID(t.task.Name)
	}
	wait, cancel := context.WithCancel(ctx)
	t.cancel = cancel
	r.wg.Go(func() {
		defer cancel()
		p.run(wait, r.startCtx)
	})
}

// startLimit ends a start that hangs in a driver. It is long, because other people's drivers pull the image meanwhile.
const startLimit = time.Hour

// run starts the task and posts the outcome to the event loop. The context wait covers the preparation, and is cancelled when
// the start is abandoned. The context call covers the driver call, and lives longer because interrupting StartTask is unsafe.
func (p *startPlan) run(wait, call context.Context) {
	p.r.deps.Cgroups.Expect()
	if err := p.prepare(wait); err != nil {
		p.fail(task.SetupFailed, err)
		return
	}
	p.r.deps.Cgroups.Expect() // again, after a long preparation
	driver := p.driver
	defer p.holdSlot()()
	if err := p.markLaunched(wait); err != nil {
		p.fail(task.SetupFailed, err)
		return
	}
	pump, err := p.prepareForPlugin(driver, p.config)
	if err != nil {
		p.fail(task.SetupFailed, plugins.Recoverable(err))
		return
	}
	in := &instance{id: p.id, pump: pump, imageHealth: p.imageHealth, ended: make(chan struct{})}
	_, in.size = sizeOf(p.assigned, p.task.Name)
	limited, cancel := context.WithTimeout(call, startLimit)
	defer cancel()
	in.handle, in.network, err = driver.StartTask(limited, p.config)
	if err != nil {
		in.stopLogPump(true)
		if errors.Is(limited.Err(), context.DeadlineExceeded) {
			err = plugins.Recoverable(fmt.Errorf("the driver %s has not started the task within %v: see its log on this node", p.task.Driver, startLimit))
		} else if !isDriverError(call, driver, err) {
			err = plugins.Recoverable(fmt.Errorf("the driver's process ended during the start: %w", err))
		}
		p.abandon(call, driver)
		p.fail(task.StartFailed, err)
		return
	}
	started := time.Now()
	if err := p.saveHandle(call, in, driver.Caps); err != nil {
		p.abandon(call, driver)
		in.stopLogPump(true)
		p.fail(task.StartFailed, plugins.Recoverable(fmt.Errorf("the started task could not be recorded and was ended: %w", err)))
		return
	}
	p.r.post(event{
		task: p.index, seen: task.Observed{Kind: task.Started, At: started},
		apply: func() { p.r.watch(p.index, in) },
	})
}

// prepare gets everything that the driver needs to start the task. On success the caller holds a slot in the limit on
// concurrent starts, and must release it.
func (p *startPlan) prepare(ctx context.Context) (err error) {
	if err := p.awaitPredecessors(ctx); err != nil {
		return err
	}
	if err := p.inheritDisk(ctx); err != nil {
		return err
	}
	if p.attached, err = p.r.ensureAttached(ctx, p.assigned); err != nil {
		return err
	}
	preparers := p.r.tasks[p.index].preparers
	for _, each := range preparers {
		if err := each.Fetch(ctx, p); err != nil {
			return err
		}
	}
	if err := p.configure(ctx); err != nil {
		return err
	}
	for _, each := range preparers {
		if err := each.Install(ctx, p); err != nil {
			return err
		}
	}
	return p.acquireSlot(ctx)
}

// acquireSlot waits until the task's namespace may start another task.
func (p *startPlan) acquireSlot(ctx context.Context) (err error) {
	p.release, err = p.r.deps.starts.Acquire(ctx, p.assigned.alloc.Namespace)
	return err
}

// note adds an event to the task's history.
func (p *startPlan) note(e *model.TaskEvent) { p.r.post(event{task: p.index, note: e}) }

// awaitPredecessors waits until the task's previous run has been destroyed, and the allocations that this one
// waits for have ended.
func (p *startPlan) awaitPredecessors(ctx context.Context) error {
	notice := time.NewTimer(waitNotice)
	defer notice.Stop()
	for _, c := range append([]<-chan struct{}{p.gone}, p.r.after...) {
		for over := false; !over; {
			select {
			case <-c:
				over = true
			case <-notice.C:
				words := "Waiting for an earlier allocation on this node to end"
				p.note(task.SetupEvent(time.Now(), words))
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	return nil
}

// describe returns the task's driver, and the input from which package hook builds the task's environment and
// configuration.
func (p *startPlan) describe(ctx context.Context) (*driverset.Driver, *hook.Build, error) {
	r := p.r
	if err := r.buildOnce(p.assigned.alloc, p.attached.Bound); err != nil {
		return nil, nil, err
	}
	driver, err := r.deps.Drivers.Get(ctx, p.task.Driver)
	if err != nil {
		return nil, nil, err
	}
	b := &hook.Build{
		TaskID: p.id, Alloc: p.assigned.alloc, Job: p.assigned.job, Group: p.assigned.group, Task: p.task,
		Node: r.deps.Node(), Region: r.deps.Region, Dir: r.dir, Caps: driver.Caps, Schema: driver.Schema, HostEnv: r.deps.HostEnv, Attached: p.attachments(),
		Tokens: p.tokenEnv, Links: p.links, MapsUsers: r.Assigned().MapsUsers, AppEnv: r.Assigned().AppEnv,
	}
	return driver, b, nil
}

// layOut creates the task's directory on its first call. It is for the preparation steps that put files there.
func (p *startPlan) layOut(ctx context.Context) (*hook.Build, error) {
	if p.laid != nil {
		return p.laid, nil
	}
	_, b, err := p.describe(ctx)
	if err != nil {
		return nil, err
	}
	if err := hook.Lay(ctx, b); err != nil {
		return nil, err
	}
	p.laid = b
	return b, nil
}

// configure builds the driver's configuration, and records on disk that a start is under way.
func (p *startPlan) configure(ctx context.Context) error {
	if err := p.acquireSlot(ctx); err != nil {
		return err
	}
	defer p.release()
	driver, b, err := p.describe(ctx)
	if err != nil {
		return err
	}
	b.Rendered = p.r.tasks[p.index].templates.Env()
	if err := hook.Prepare(ctx, b); err != nil {
		return err
	}
	if err := p.markStarting(ctx); err != nil {
		return plugins.Recoverable(err)
	}
	p.driver = driver
	p.config = b.Config
	return nil
}

// buildOnce creates the allocation's directory and checks its ports, before the first task starts.
func (r *Runner) buildOnce(a *model.Allocation, bound []int) error {
	r.buildMu.Lock()
	defer r.buildMu.Unlock()
	if r.built {
		return nil
	}
	if err := r.dir.Build(); err != nil {
		return plugins.Recoverable(err)
	}
	if !r.haveState { // skip the port check after an agent restart: the tasks may be using the ports
		if err := checkPorts(a, bound); err != nil {
			return err
		}
	}
	r.built = true
	return nil
}

// markStarting records on disk that a start with this id is under way. The first start was recorded with the
// assignment.
func (p *startPlan) markStarting(ctx context.Context) error {
	select {
	case <-p.r.saved:
	case <-ctx.Done():
		return ctx.Err()
	}
	if p.first && p.r.saveErr == nil {
		return nil
	}
	done, err := p.recorder.change(ctx, p.r.deps.DB, p.r.id, func(rec *db.TaskRecord) { rec.ID, rec.Handle = p.id, nil })
	if err != nil {
		return err
	}
	return waitFor(ctx, done)
}

// markLaunched waits until the disk says that a task that runs at most once may have started.
func (p *startPlan) markLaunched(ctx context.Context) error {
	if !apps.AtMostOnce(p.assigned.job) {
		return nil
	}
	done, err := p.recorder.change(ctx, p.r.deps.DB, p.r.id, func(rec *db.TaskRecord) { rec.Launched = true })
	if err != nil {
		return err
	}
	return waitFor(ctx, done)
}

// saveHandle writes the handle to the state file and to the allocation's directory. The second copy survives the
// loss of the state file.
func (p *startPlan) saveHandle(ctx context.Context, in *instance, caps *plugins.Capabilities) error {
	handle, err := p.sealHandle(in.handle, caps)
	if err != nil {
		return err
	}
	done, err := p.recorder.change(ctx, p.r.deps.DB, p.r.id, func(rec *db.TaskRecord) {
		rec.Handle, rec.Network, rec.ImageHealth = handle, in.network, in.imageHealth
	})
	if err != nil {
		return err
	}
	data, err := json.Marshal(strayTask{Driver: p.task.Driver, Handle: handle})
	if err != nil {
		return err
	}
	return errors.Join(p.r.dir.SaveRecord(p.task.Name, data), waitFor(ctx, done))
}

func waitFor(ctx context.Context, done <-chan error) error {
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// abandon cleans up after a failed start.
func (p *startPlan) abandon(ctx context.Context, driver *driverset.Driver) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	err := driver.DestroyTask(ctx, p.id, true)
	if err != nil && !errors.Is(err, plugins.ErrTaskNotFound) {
		p.r.log.Warn("cannot clean up after a failed start", "task", p.task.Name, "error", err)
		p.r.sweep(p.task.Name)
	}
}

// fail tells the loop that the start has failed.
func (p *startPlan) fail(kind task.Kind, err error) {
	if p.r.ctx.Err() != nil {
		return // the agent is shutting down, which is no failure of the task
	}
	p.r.post(event{task: p.index, seen: task.Observed{
		Kind: kind, Err: p.r.mask(err.Error()), Recoverable: plugins.IsRecoverable(err) || errors.Is(err, plugins.ErrUnavailable),
	}})
}

// watch records a started instance and follows it. It is called on the loop.
func (r *Runner) watch(index int, in *instance) {
	t := r.tasks[index]
	t.running = in
	t.trial.rejected = false // a failed change script says nothing about a new process
	if in.network != nil || t.network != nil {
		t.network = in.network
		r.services.stale = true
	}
	if !reflect.DeepEqual(t.imageHealth, in.imageHealth) {
		t.imageHealth = in.imageHealth
		r.services.stale = true
	}
	t.gone = make(chan struct{})
	r.follow(t, in)
	r.review(t)
}

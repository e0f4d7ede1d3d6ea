package alloc

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/logpump"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/client/template"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Runner runs one allocation. Its goroutine, called the loop, owns the last group of fields. Other goroutines access those
// fields by calling post.
type Runner struct {
	deps *Deps
	id   string
	dir  *allocdir.Dir
	log  *slog.Logger
	// parent is set if this runs a debug task, and is the runner of its allocation.
	parent *Runner

	events chan event
	quit   chan struct{} // closed when the loop has returned
	ended  chan struct{} // closed when all tasks have ended and have been destroyed in their drivers

	mu        sync.Mutex
	assigned  *msg.AssignedAlloc // the latest assignment; immutable
	hard      bool               // stop at once, because the agent is leaving the cluster
	last      *model.AllocUpdate // the latest status report; immutable
	endedAt   time.Time
	digests   map[string]string   // image digests, by task name
	anonymous map[string][]string // paths of the anonymous volumes that outlast the allocation, by task name
	debug     []*debugRun         // only the loop changes it, and so reads it without mu

	// saved is closed when the assignment has been written to disk, or writing it has failed with saveErr.
	saved   chan struct{}
	saveErr error
	// after holds the ended channels of the allocations that must end before this one starts.
	after       []<-chan struct{}
	buildMu     sync.Mutex
	built       bool               // the directory that all tasks share has been prepared
	limiting    sync.Mutex         // held while a task is brought to its size
	sizedFor    *msg.AssignedAlloc // the last assignment that resize has seen
	attachments attachments
	wg          sync.WaitGroup
	evicted     atomic.Bool  // the allocation is being stopped to free space on a full disk
	diskHold    atomic.Bool  // its tasks are suspended because their volume fills the disk
	suspensions atomic.Int32 // callers of Suspend that have not resumed
	moved       []movedPort  // ports whose address has changed since the agent last ran

	// database is set once, if a task is a PostgreSQL server.
	database *database

	// rules is nil until the servers have repeated or changed the assignment.
	rules atomic.Pointer[rules]

	// Only the loop uses these.
	ctx       context.Context // ends when the agent shuts down
	core      *Core
	tasks     []*taskRun // in the same order as core.tasks
	startCtx  context.Context
	haveState bool // the allocation was restored from disk, so tasks may already be running
	network   *model.AllocNetworkStatus
	services  services
	failure   string // why the node has failed the allocation; "" if the tasks' events explain it
}

// event is a message to the runner's loop.
type event struct {
	task  int // index of the task; -1 for none
	seen  task.Observed
	note  *model.TaskEvent // an event to add to the task's history
	apply func()           // a function to run on the loop
}

// taskRun is one task of the allocation.
type taskRun struct {
	*coreTask
	history     []*model.TaskEvent // at most MaxTaskEvents; copied on write
	running     *instance          // the started instance, if any
	gone        chan struct{}
	cancel      context.CancelFunc // cancels the start that is under way
	recorder    recorder
	network     *plugins.NetworkOverride // the network that its driver has created, if any
	imageHealth *plugins.ImageHealth     // of the image that it has last started with
	hasData     bool                     // its writable layer has uploads or a database
	preparers   []preparer               // set once, like identities and templates
	identities  *identities              // nil if the task has none
	templates   *template.Set            // nil if the task has none
	turns       []chan struct{}          // closed when the task is ready again after a template has restarted it
	warmed      chan struct{}            // closed, and replaced, when a start has passed post_start and startup_check
	trial       trial
	// templateProblem is why its templates cannot be rendered or written; "" if they can.
	templateProblem  string
	unknownSinceBoot bool // the task ran before the reboot, and its driver has yet to say if it survived
}

// instance is one run of a task, from a start to the exit.
type instance struct {
	id          string
	handle      *plugins.TaskHandle
	network     *plugins.NetworkOverride
	imageHealth *plugins.ImageHealth
	pump        *logpump.Pump // copies its output to log files; nil if the driver does that itself
	ended       chan struct{} // closed by the event loop when the process has exited
	restored    bool          // an earlier run of the agent started it
	beforeBoot  bool          // the machine has booted since it started
	known       chan struct{} // closed once its driver has started or recovered it
	unfollow    func()        // stops watching the task's templates; may be nil
	hooked      atomic.Bool   // its pre_stop hook has begun
	killBy      time.Time     // when its kill timeout ends; only the loop uses it
	size        size          // what it was started with, or last resized to; likewise

	// endReview cancels the check of its image against the namespace's rules. It may be nil, and only the loop uses it.
	endReview func()
	// process is the driver process that has started or recovered this run of the task.
	process atomic.Pointer[driverset.Driver]
}

// newRunner returns a runner for an assignment. records are the saved states of its tasks, if the agent has
// restarted.
func newRunner(deps *Deps, a *msg.AssignedAlloc, records map[string]*db.TaskRecord) (*Runner, error) {
	dir, err := allocdir.New(deps.Base, a.Alloc.ID)
	if err != nil {
		return nil, err
	}
	core, err := NewCore(a, deps.MaxKillTimeout)
	if err != nil {
		return nil, err
	}
	r := &Runner{
		deps: deps, id: a.Alloc.ID, dir: dir, assigned: a, core: core,
		log:    deps.Logger.With("alloc_id", a.Alloc.ID),
		events: make(chan event, mailbox), quit: make(chan struct{}), ended: make(chan struct{}), saved: make(chan struct{}), attachments: newAttachments(),
	}
	for i, ct := range core.tasks {
		t := ct.task
		tr := &taskRun{coreTask: ct, gone: closedChan()}
		tr.preparers = r.preparersFor(tr)
		tr.trial = trial{change: a.Changes[t.Name], since: time.Now()}
		if rec := records[t.Name]; rec != nil {
			r.haveState = true
			core.Resume(i, rec.Status)
			tr.history, tr.network, tr.imageHealth = rec.Events, rec.Network, rec.ImageHealth
			tr.trial.change, tr.trial.rejected = rec.Change, rec.Rejected
			tr.recorder.record = *rec
			r.loadAnonymousVolumes(t.Name)
			if h := rec.Handle; h != nil && h.Config.ImageDigest != "" {
				r.setDigest(t.Name, h.Config.ImageDigest)
			}
		} else {
			tr.recorder.record.ID = r.newTaskID(t.Name)
			tr.history = []*model.TaskEvent{task.ReceivedEvent(time.Now())}
		}
		tr.fill(&tr.recorder.record)
		tr.recorder.key = t.Name
		r.tasks = append(r.tasks, tr)
	}
	r.addDebugRuns(records)
	return r, nil
}

func groupOf(a *msg.AssignedAlloc) *model.TaskGroup {
	return seq.Find(slices.Values(a.Job.TaskGroups), func(g *model.TaskGroup) bool { return g.Name == a.Alloc.TaskGroup })
}

func closedChan() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}

// newTaskID returns a new id for one run of a task, by which the driver knows it.
func (r *Runner) newTaskID(name string) string {
	const digits = "0123456789abcdef"
	var b [8]byte
	for i := range b {
		b[i] = digits[rand.IntN(len(digits))]
	}
	return r.id + "/" + name + "/" + string(b[:])
}

// records returns the database operations that create the initial task records. They are committed together with the
// assignment, so a restarted agent knows that the tasks may have been started.
func (r *Runner) records() []db.Op {
	ops := make([]db.Op, 0, len(r.tasks))
	for _, t := range r.tasks {
		ops = append(ops, db.PutTask(r.id, t.task.Name, &t.recorder.record))
	}
	return ops
}

// post queues an event for the loop. The event is dropped if the loop has ended.
func (r *Runner) post(e event) {
	select {
	case r.events <- e:
	case <-r.quit:
	}
}

// Assigned returns the latest assignment from the servers.
func (r *Runner) Assigned() *msg.AssignedAlloc {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.assigned
}

// Status returns the latest status report, or nil before the first.
func (r *Runner) Status() *model.AllocUpdate {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// Ended is closed when all tasks have ended and will not be restarted.
func (r *Runner) Ended() <-chan struct{} { return r.ended }

// EndedAt returns when the allocation ended, or zero if it has not.
func (r *Runner) EndedAt() time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.endedAt
}

// Dir is the allocation's directory.
func (r *Runner) Dir() *allocdir.Dir { return r.dir }

// update applies a newer assignment from the servers.
func (r *Runner) update(a *msg.AssignedAlloc) {
	r.mu.Lock()
	suspends := a.Alloc.Suspended != "" && r.assigned.Alloc.Suspended == ""
	before := r.assigned.Alloc
	r.assigned = a
	r.mu.Unlock()
	r.post(event{task: -1, apply: func() {
		r.core.Adopt(a)
		r.followPod(before, a.Alloc)
		if suspends {
			r.announce(a.Alloc.Suspended)
		}
	}})
}

// lacksAtServers reports whether the servers have to be told again: that an allocation has ended, after they were restored from an
// older snapshot, or of its anonymous volumes, which they do not store at the previous feature level.
func (r *Runner) lacksAtServers(as *msg.AssignedAlloc) bool {
	return !as.Alloc.Terminal() && (!r.EndedAt().IsZero() || r.hasReportedVolumes())
}

// reportAgain resends the unchanged status, because the servers have lost it. For an ended allocation it does so from the
// calling goroutine, which is safe because the event loop has exited and the state no longer changes.
func (r *Runner) reportAgain() {
	if r.EndedAt().IsZero() {
		r.post(event{task: -1, apply: func() { r.report(true) }})
	} else {
		r.report(true)
	}
}

// end stops the allocation at once, whatever the servers want.
func (r *Runner) end() {
	r.mu.Lock()
	r.hard = true
	r.mu.Unlock()
	r.post(event{task: -1})
}

// run runs the allocation until it has ended or ctx is done. In the latter case the tasks keep running.
func (r *Runner) run(ctx context.Context) {
	startCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	r.ctx, r.startCtx = ctx, startCtx
	if slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.status.Phase != task.Dead }) {
		for _, t := range r.tasks { // start idle drivers now, so that they are ready when the allocation is
			r.deps.Drivers.Use(startCtx, t.task.Driver)
		}
	}
	r.loop(ctx)
	close(r.quit)
	cut := time.AfterFunc(startGrace, cancel)
	r.wg.Wait()
	cut.Stop()
	r.eachPreparer(preparer.Close)
	r.keepDetaching(ctx)
}

// eachPreparer calls f for the preparers of all tasks, in reverse order of their setup.
func (r *Runner) eachPreparer(f func(preparer)) {
	for _, t := range r.tasks {
		for _, p := range slices.Backward(t.preparers) {
			f(p)
		}
	}
}

func (r *Runner) loop(ctx context.Context) {
	if r.haveState {
		r.attachments.mayExist = true // before a restored task's hooks can attach
		r.restoreServices()
		r.restore(ctx)
		r.restoreAttachments()
		r.explainWait()
		r.report(true) // the last report before the restart may not have arrived
	}
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wake := r.settle(ctx)
		if r.finished() {
			r.drain(ctx)
			r.detach(ctx)
			r.eachPreparer(preparer.Undo)
			if r.parent == nil {
				r.dir.DropIPC()
			}
			r.conclude()
			return
		}
		timer.Reset(wake)
		select {
		case e := <-r.events:
			r.handle(ctx, e)
		case <-timer.C:
			r.drain(ctx) // a task whose exit is already queued must not be judged healthy
		case <-ctx.Done():
			return // waiting starts are cancelled with ctx; driver calls get startGrace to finish
		}
	}
}

// drain handles the events that are queued, without waiting for more.
func (r *Runner) drain(ctx context.Context) {
	for {
		select {
		case e := <-r.events:
			r.handle(ctx, e)
		default:
			return
		}
	}
}

func (r *Runner) handle(ctx context.Context, e event) {
	if e.apply != nil {
		e.apply()
	}
	if e.task < 0 {
		return
	}
	t := r.tasks[e.task]
	if e.note != nil {
		t.note(e.note)
		r.persist(ctx, t)
		r.report(false)
	}
	if e.seen.Kind != task.Nothing {
		r.core.Observe(r.order(), t.index, e.seen, time.Now(), func(e Effect) { r.execute(ctx, e) })
		r.resolveAfterBoot(t)
	}
}

// settle brings services, tasks and health up to date, and returns how long the loop may sleep.
func (r *Runner) settle(ctx context.Context) time.Duration {
	o := r.order() // read once: a new deployment must not be judged by the checks of the old job
	if r.syncServices(o) {
		r.report(true)
	}
	r.markAwaiting()
	r.retryCorrected()
	r.resize(o.Assigned)
	r.core.Settle(o, time.Now(), func(e Effect) { r.execute(ctx, e) })
	if !r.awaitsDrivers() && r.core.Judge(o, time.Now()) {
		if why := r.core.health.why; why != "" {
			r.addEvent("", task.Event(model.EventUnhealthy, time.Now(), why))
		}
		r.report(true)
	}
	r.endTurns()
	r.syncDebugRuns(ctx)
	wake := earlier(r.judgeTrials(time.Now()), r.core.WakeAt(r.order(), time.Now()))
	if wake.IsZero() {
		return time.Hour // no timer is due, so only an event can wake the loop
	}
	return max(time.Until(wake), 0)
}

// order returns the current desired state of the allocation.
func (r *Runner) order() Order {
	r.mu.Lock()
	defer r.mu.Unlock()
	silent, lasts := r.deps.Lease()
	a, diskHold := r.assigned.Alloc, r.diskHold.Load()
	return Order{
		Assigned: r.assigned, Hard: r.hard, Silent: silent, Lasts: lasts,
		Held: r.deps.Gate.Holds(r.id) || r.awaitsServers(a), Suspended: a.Suspended != "" || r.suspensions.Load() > 0 || diskHold,
		Urgent: diskHold || r.evicted.Load(),
	}
}

// finished reports whether all tasks have ended and have been destroyed in their drivers.
func (r *Runner) finished() bool {
	for _, t := range r.tasks {
		if t.status.Phase != task.Dead || !wake.Closed(t.gone) {
			return false
		}
	}
	return !slices.ContainsFunc(r.debug, func(d *debugRun) bool { return !wake.Closed(d.runner.ended) })
}

// conclude sends the final report, and marks the allocation as ended.
func (r *Runner) conclude() {
	r.report(true)
	var at time.Time
	for _, t := range r.tasks {
		if t.status.FinishedAt.After(at) {
			at = t.status.FinishedAt
		}
	}
	if at.IsZero() {
		at = time.Now()
	}
	r.mu.Lock()
	r.endedAt = at
	r.mu.Unlock()
	close(r.ended)
}

package control

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxCollect bounds the ids of one command, so that applying it takes
// milliseconds only.
const maxCollect = 4096

// shortTrash is the retention below which the trash expires even while the clock is in doubt, as it is after each start. A wrong
// clock then costs little, and the wait would outlast the retention.
const shortTrash = 10 * time.Minute

// GCConfig holds the ages at which rows are collected. An age counts from the row's last change.
type GCConfig struct {
	// Interval between collections; default 5 m.
	Interval time.Duration
	// Eval is the age at which evaluations and ended allocations are collected; default 1 h.
	Eval time.Duration
	// BatchEval is for the evaluations and ended allocations of batch jobs; default 24 h.
	BatchEval time.Duration
	// Job is the age at which finished batch jobs, and finished children of periodic or parameterized jobs, are collected; default 4 h.
	Job time.Duration
	// Node is the age at which nodes that are down are collected; default 24 h.
	Node time.Duration
	// Deployment is the age at which ended deployments are collected; default 1 h.
	Deployment time.Duration
	// Trash is for the items in the trash; default 7 days. 0 keeps them, so that a forced collection does not empty the trash.
	Trash time.Duration
	// TimeInDoubt, if set, reports whether the cluster's clock may be wrong. The trash does not expire meanwhile, but see shortTrash.
	TimeInDoubt func() bool
}

// DefaultGC returns the default ages.
func DefaultGC() GCConfig {
	return GCConfig{
		Interval: 5 * time.Minute, Eval: time.Hour, BatchEval: 24 * time.Hour, Job: 4 * time.Hour,
		Node: 24 * time.Hour, Deployment: time.Hour, Trash: trash.DefaultRetention,
	}
}

// Collector removes old terminal rows from the state. It keeps:
//
//   - an evaluation while one of its allocations stays;
//   - an allocation until it has ended on its node and the scheduler no longer needs it;
//   - every job but a finished launch, or a finished batch job that nothing refers to, which goes to the trash;
//   - a node while an allocation may run on it.
//
// The state machine checks again that each row may be removed when it applies the command.
type Collector struct {
	cfg  GCConfig
	next time.Time
}

// NewCollector makes the component.
func NewCollector(cfg GCConfig) *Collector { return &Collector{cfg: cfg} }

// Name implements loop.Component.
func (c *Collector) Name() string { return "gc" }

// Reads implements loop.Component. The collector runs on a timer and needs no change notifications, so it subscribes only to a
// table that rarely changes.
func (c *Collector) Reads() []state.Table { return []state.Table{state.TableNamespaces} }

// Reset implements loop.Component. A new leader waits one interval before its first garbage collection, since it has more urgent work.
func (c *Collector) Reset(*state.Snapshot) { c.next = time.Time{} }

// Observe implements loop.Component.
func (c *Collector) Observe([]state.Change) {}

// Step implements loop.Component.
func (c *Collector) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if c.next.IsZero() {
		c.next = now.Add(c.cfg.Interval)
	}
	if now.Before(c.next) {
		return nil, c.next
	}
	c.next = now.Add(c.cfg.Interval)
	return collectGarbage(snap, now, c.cfg), c.next
}

// collectGarbage returns the commands that remove terminal rows older than cfg allows.
func collectGarbage(snap *state.Snapshot, now time.Time, cfg GCConfig) []fsm.Command {
	s := &gcPass{snap: snap, now: now, cfg: cfg, gone: make(map[string]bool), names: make(map[model.NamespacedID]map[string]*model.Allocation)}
	s.jobs()
	s.evals()
	s.deployments()
	s.nodes()
	s.flush()
	s.expireTrash()
	return s.cmds
}

// gcPass holds the working state of one garbage collection.
type gcPass struct {
	snap *state.Snapshot
	now  time.Time
	cfg  GCConfig
	next fsm.Collect
	size int
	cmds []fsm.Command
	gone map[string]bool // ids of the allocations already selected for removal
	// names caches, for each job, the newest allocation by instanceKey.
	names map[model.NamespacedID]map[string]*model.Allocation
}

// count adds n to the size of the current command, and starts a new command when it is full.
func (s *gcPass) count(n int) {
	s.size += n
	if s.size >= maxCollect {
		s.flush()
	}
}

func (s *gcPass) flush() {
	if s.size > 0 {
		next := s.next
		s.cmds = append(s.cmds, proposal.Of(&next))
	}
	s.next, s.size = fsm.Collect{}, 0
}

// old reports whether a time, in Unix nanoseconds, is at least age ago.
func (s *gcPass) old(unixNano int64, age time.Duration) bool {
	return s.now.Sub(time.Unix(0, unixNano)) >= age
}

// expireTrash erases the items that have been in the trash for long enough.
func (s *gcPass) expireTrash() {
	if s.cfg.Trash >= shortTrash && s.cfg.TimeInDoubt != nil && s.cfg.TimeInDoubt() {
		return
	}
	var expired []trash.Ref
	for item := range s.snap.Trash(model.AllNamespaces) {
		if s.cfg.Trash > 0 && s.old(item.DeleteTime, s.cfg.Trash) {
			expired = append(expired, item.Ref)
		}
	}
	for some := range slices.Chunk(expired, maxCollect) {
		s.cmds = append(s.cmds, proposal.Of(&fsm.EraseTrash{Items: some}))
	}
}

// jobs selects finished jobs for removal. A job is removed with all its evaluations and allocations, or not at all.
func (s *gcPass) jobs() {
	shown := map[*model.Job]bool{} // the last runs of cron jobs, which come before their runs in the table
	for job := range s.snap.Jobs(state.Range{}) {
		if job.ActsFor != nil && job.Periodic != nil {
			for _, run := range s.snap.NewestRuns(job) {
				shown[run] = true
			}
		}
		if job.Periodic != nil && isAwaited(s.snap, job) {
			shown[s.snap.LastRun(job)] = true
		}
		batch := job.RunsToCompletion()
		switch {
		case job.Status != model.JobStatusDead, shown[job]:
		case job.IsChild():
			s.job(job, s.cfg.Job)
		case batch && !job.Stop && !isAwaited(s.snap, job):
			if age, expires := s.lifetime(job); expires {
				s.job(job, age)
			}
		}
	}
}

// isAwaited reports whether another job starts after a job. Collecting it would keep that from starting again.
func isAwaited(snap *state.Snapshot, job *model.Job) bool {
	return slices.ContainsFunc(links.To(snap, job), func(l links.Inbound) bool { return l.Orders() && l.From.Job != job })
}

// lifetime returns how long a finished batch job is kept. A job with a tagged version is kept until it is deleted. So is a job
// from an applied manifest, because the next apply would run it again, unless the manifest asks for its removal.
func (s *gcPass) lifetime(job *model.Job) (age time.Duration, expires bool) {
	if seq.Any(s.snap.JobVersions(job.Namespace, job.ID), func(v *model.Job) bool { return v.VersionTag != nil }) {
		return 0, false
	}
	o := s.snap.ObjectOfJob(job.Namespace, job.ID)
	if o == nil {
		return s.cfg.Job, job.Meta[model.MetaSet] == ""
	}
	var manifest struct {
		Spec struct{ TTLSecondsAfterFinished json.Number }
	}
	if json.Unmarshal(o.Manifest, &manifest) != nil {
		return 0, false
	}
	ttl, err := time.ParseDuration(manifest.Spec.TTLSecondsAfterFinished.String() + "s")
	return max(s.cfg.Job, ttl), err == nil
}

func (s *gcPass) job(job *model.Job, age time.Duration) {
	last := job.SubmitTime
	var evals, allocs []string
	for e := range s.snap.EvalsByJob(job.Namespace, job.ID) {
		if !e.Terminal() {
			return
		}
		last = max(last, e.ModifyTime)
		evals = append(evals, e.ID)
	}
	for a := range s.snap.AllocsByJob(job.Namespace, job.ID) {
		if !a.ClientTerminal() {
			return
		}
		last = max(last, a.ModifyTime)
		allocs = append(allocs, a.ID)
	}
	if !s.old(last, age) {
		return
	}
	if item := s.snap.JobItem(job); item != nil && item.Weight() > trash.MaxBytes {
		return
	}
	for _, id := range append(evals, allocs...) {
		s.gone[id] = true
	}
	s.next.Evals = append(s.next.Evals, evals...)
	s.next.Allocs = append(s.next.Allocs, allocs...)
	s.next.Jobs = append(s.next.Jobs, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
	s.count(1 + len(evals) + len(allocs))
}

// evals selects old terminal evaluations for removal, with those of their allocations that the scheduler no longer needs.
func (s *gcPass) evals() {
	for e := range s.snap.Evals(state.Range{}) {
		age := s.cfg.Eval
		if e.Type == model.JobTypeBatch || e.Type == model.JobTypeSysbatch {
			age = s.cfg.BatchEval
		}
		if s.gone[e.ID] || !e.Terminal() || !s.old(e.ModifyTime, age) {
			continue
		}
		job := s.snap.Job(e.Namespace, e.JobID)
		if job.IsFinishedChild() {
			continue // keep these until the job is collected: they prove that it has finished
		}
		var allocs []string
		keep := false
		for a := range s.snap.AllocsByEval(e.ID) {
			if !s.gone[a.ID] && (s.isNeeded(a, job) || !s.old(a.ModifyTime, age)) {
				keep = true
				continue
			}
			if !s.gone[a.ID] {
				s.gone[a.ID] = true
				allocs = append(allocs, a.ID)
			}
		}
		s.next.Allocs = append(s.next.Allocs, allocs...)
		if !keep {
			s.next.Evals = append(s.next.Evals, e.ID)
			s.count(1)
		}
		s.count(len(allocs))
	}
}

// isNeeded reports whether the scheduler may still need an allocation.
func (s *gcPass) isNeeded(a *model.Allocation, job *model.Job) bool {
	keepsDisk := reconcile.LeavesDisk(a, job) && !s.old(a.ModifyTime, model.DiskRetention)
	return !allocDispensable(a, job) || s.awaitsReplacement(a, job) || keepsDisk
}

// awaitsReplacement reports whether an allocation is the latest of its instance and has yet to be replaced. It must then be
// kept, because the scheduler uses it to choose the replacement's job version. The result is false for a sysbatch job, and for
// a system job whose node no longer exists.
func (s *gcPass) awaitsReplacement(a *model.Allocation, job *model.Job) bool {
	if job == nil || job.Stop || job.Type == model.JobTypeSysbatch || job.Type == model.JobTypeSystem && s.snap.Node(a.NodeID) == nil ||
		a.Job == nil || a.Job.CreateIndex != job.CreateIndex || a.NextAllocation != "" ||
		a.ClientStatus != model.ClientLost && !reconcile.NeedsReplacement(a) {
		return false
	}
	if g := reconcile.Find(job, a.TaskGroup); g == nil || a.Index() >= g.Count {
		return false
	}
	id := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	newest, known := s.names[id]
	if !known {
		newest = make(map[string]*model.Allocation)
		for b := range s.snap.AllocsByJob(job.Namespace, job.ID) {
			if n := newest[instanceKey(b)]; n == nil || b.CreateIndex > n.CreateIndex || b.CreateIndex == n.CreateIndex && b.ID > n.ID {
				newest[instanceKey(b)] = b
			}
		}
		s.names[id] = newest
	}
	return newest[instanceKey(a)].ID == a.ID
}

// instanceKey identifies an allocation's instance: by name, and for a system job also by node.
func instanceKey(a *model.Allocation) string {
	if a.Job != nil && a.Job.Type == model.JobTypeSystem {
		return a.Name + a.NodeID
	}
	return a.Name
}

// allocDispensable tells whether the scheduler no longer needs an allocation. job is the current
// version, or nil if it was purged.
func allocDispensable(a *model.Allocation, job *model.Job) bool {
	switch {
	case !a.ClientTerminal():
		return false
	case a.ServerTerminal(), job == nil, a.Job != nil && a.Job.CreateIndex != job.CreateIndex:
		return true
	case a.NextAllocation != "":
		return true // its replacement carries the reschedule history
	}
	// Keep the allocation unless the job is stopped. The scheduler needs a failed one in order to replace it, and a complete
	// one in order not to run it again.
	return job.Stop
}

// deployments selects for removal the ended deployments that have no allocations left.
func (s *gcPass) deployments() {
	for d := range s.snap.Deployments(state.Range{}) {
		if d.Status == model.DeploymentRunning || d.Status == model.DeploymentPaused || !s.old(d.ModifyTime, s.cfg.Deployment) {
			continue
		}
		// The current version's deployment stays as long as the job. Without it the scheduler would begin a
		// failed deployment again.
		inUse := seq.Any(s.snap.AllocsByDeployment(d.ID), func(a *model.Allocation) bool { return !s.gone[a.ID] })
		if !inUse && !d.IsOf(s.snap.Job(d.Namespace, d.JobID)) {
			s.next.Deployments = append(s.next.Deployments, d.ID)
			s.count(1)
		}
	}
}

// nodes selects for removal the nodes that have been down for long enough and have nothing on them.
func (s *gcPass) nodes() {
	for n := range s.snap.Nodes(state.Range{}) {
		if n.Status != model.NodeStatusDown || !s.old(n.StatusUpdatedAt*int64(time.Second), s.cfg.Node) {
			continue
		}
		if !seq.Any(s.snap.AllocsByNode(n.ID), func(a *model.Allocation) bool { return !a.ClientTerminal() }) {
			s.next.Nodes = append(s.next.Nodes, n.ID)
			s.count(1)
		}
	}
}

// maxGCCommands bounds the commands of one proposal of a forced collection.
const maxGCCommands = 16

// GCHandlers answers the calls for immediate collection.
type GCHandlers struct {
	store    *state.Store
	proposer loop.Proposer
	now      func() time.Time
}

// NewGCHandlers makes the handlers.
func NewGCHandlers(store *state.Store, proposer loop.Proposer, now func() time.Time) *GCHandlers {
	return &GCHandlers{store: store, proposer: proposer, now: now}
}

// Register adds the handlers to srv.
func (d *GCHandlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.SystemGC, d.collect)
	rpc.Handle(srv, msg.SystemReconcile, d.reconcile)
}

// collect collects garbage of any age.
func (d *GCHandlers) collect(ctx context.Context, _ *msg.SystemGCRequest) (*msg.WriteMeta, error) {
	snap := d.store.Snapshot()
	index := snap.Index()
	cmds := collectGarbage(snap, d.now(), GCConfig{})
	for some := range slices.Chunk(cmds, maxGCCommands) {
		outcomes, err := d.proposer.Propose(ctx, some...)
		if err != nil {
			return nil, err
		}
		for _, o := range outcomes {
			if o.Err != nil {
				return nil, o.Err
			}
			index = o.Index
		}
	}
	return &msg.WriteMeta{Index: index}, nil
}

// reconcile answers a request to reconcile job summaries. It does nothing, because the state machine keeps the summaries exact
// with every change.
func (d *GCHandlers) reconcile(context.Context, *msg.SystemGCRequest) (*msg.WriteMeta, error) {
	return &msg.WriteMeta{Index: d.store.Snapshot().Index()}, nil
}

package autoscaler

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/sched/disruption"
)

// patience is how long a problem must last before it is recorded, so that the short gap in samples after a restart is not reported.
const patience = time.Minute

// group is the autoscaler's in-memory state for one group.
type group struct {
	history *autoscale.History
	// problem identifies the group's current autoscaling problem, and since is when it began. recorded is the last problem that
	// was written as a scaling event.
	problem, recorded string
	since             time.Time
}

// eventMeta is the Meta of the autoscaler's scaling events.
type eventMeta struct {
	Autoscaler string                    `json:"autoscaler"`
	Wanted     int                       `json:"wanted"`
	Min        int                       `json:"min"`
	Max        int                       `json:"max"`
	Metrics    []*autoscale.MetricStatus `json:"metrics,omitempty"`
	Problem    string                    `json:"problem,omitempty"`
}

// newGroup returns the autoscaler's initial state for a group, given the group's past scaling events, newest first.
func newGroup(events []*model.ScalingEvent) *group {
	g := &group{history: autoscale.NewHistory(events)}
	for _, e := range events {
		var meta eventMeta
		if e.Error && json.Unmarshal(e.Meta, &meta) == nil && meta.Problem != "" {
			g.recorded = meta.Problem
			break
		}
	}
	return g
}

// pass is the working state for one round of scaling decisions on a job.
type pass struct {
	Config
	snap    *state.Snapshot
	job     *model.Job
	now     time.Time
	allocs  []*model.Allocation
	samples map[string]*usage.Instance // nil until they are needed
	cmds    []fsm.Command
}

func newPass(cfg Config, snap *state.Snapshot, job *model.Job, now time.Time) *pass {
	return &pass{Config: cfg, snap: snap, job: job, now: now, allocs: slices.Collect(snap.AllocsByJob(job.Namespace, job.ID))}
}

func (p *pass) events(g *model.TaskGroup) []*model.ScalingEvent {
	if row := p.snap.ScalingEvents(p.job.Namespace, p.job.ID); row != nil {
		return row.Groups[g.Name]
	}
	return nil
}

// decide looks at one group, and adds a command if its count has to change or a problem has to be recorded.
func (p *pass) decide(g *model.TaskGroup, memory *group) *autoscale.Status {
	instances := p.instances(g)
	in := autoscale.Input{Policy: g.Scaling, Count: g.Count, Ready: readyAmong(instances), Now: p.now}
	for _, m := range g.Scaling.AllMetrics() {
		in.Readings = append(in.Readings, p.read(g, m, instances))
	}
	d := memory.history.Decide(in)
	problem := p.restrain(g, instances, d)
	status := &autoscale.Status{
		Group: g.Name, Count: g.Count, Min: d.Min, Max: int(g.Scaling.Max), Wanted: d.Wanted,
		Reason: strings.Join(d.Reasons, "; "), Metrics: d.Metrics, Time: p.now.UTC(),
	}
	message := status.Reason
	if i := slices.IndexFunc(d.Metrics, func(m *autoscale.MetricStatus) bool { return m.Problem != "" }); i >= 0 && problem == "" {
		problem = "metric " + d.Metrics[i].Label()
		message = d.Metrics[i].String()
	}
	isNews := memory.note(problem, p.now)
	switch {
	case d.Count != g.Count:
		p.scale(g, d.Count, status)
	case isNews:
		memory.recorded = problem
		c := p.command(g, status, message, problem)
		c.EventOnly = true
		p.cmds = append(p.cmds, proposal.Of(c))
	}
	return status
}

// note tracks the group's current problem, which is "" for none. It reports whether the problem has lasted long enough to be
// recorded, and is not recorded yet.
func (g *group) note(problem string, now time.Time) bool {
	if problem != g.problem || g.since.IsZero() {
		g.problem = problem
		g.since = now
	}
	if now.Sub(g.since) < patience || problem == g.recorded {
		return false
	}
	if problem == "" {
		g.recorded = ""
	}
	return problem != ""
}

func readyAmong(instances []instance) int {
	return seq.Count(slices.Values(instances), func(in instance) bool { return in.ready })
}

// restrain limits a scaling decision to what the cluster allows, and adds the reason. It returns a word that identifies the obstacle, or "".
func (p *pass) restrain(g *model.TaskGroup, instances []instance, d *autoscale.Decision) string {
	holdAt := func(count int, format string, args ...any) {
		d.Count = count
		d.Reasons = append(d.Reasons, fmt.Sprintf(format, args...))
	}
	if d.Count == g.Count {
		return ""
	}
	if p.snap.SchedulerConfig().RejectJobRegistration {
		holdAt(g.Count, "an operator has suspended all changes to jobs (reject_job_registration)")
		return "suspended"
	}
	if err := proposal.CheckScaling(p.snap, p.job, g.Name, d.Count); err != nil {
		holdAt(g.Count, "%v", err)
		return "blocked"
	}
	if d.Count > g.Count {
		count, quota := fsm.CountWithinQuota(p.snap, p.job, g.Name, d.Count)
		if quota == "" {
			return ""
		}
		holdAt(count, "quota %q allows only %d", quota, count)
		return "quota"
	}
	// Scaling down stops the highest indexes first, even if the remaining instances are not ready. So keep the count high
	// enough to leave ready ones.
	if count := keepReady(instances, d.Count); count > d.Count {
		holdAt(count, "%d stay, because instances with lower indexes are not ready", count)
	}
	if count := p.keepBudget(g, instances, d.Count); count > d.Count {
		holdAt(count, "the disruption budget needs %d", count)
		return "budget"
	}
	return ""
}

// keepReady returns the lowest count that keeps the wanted number of ready instances, or all ready instances if there are fewer.
func keepReady(instances []instance, wanted int) int {
	spare := readyAmong(instances) - wanted
	count := len(instances)
	for ; count > wanted; count-- {
		if instances[count-1].ready {
			if spare <= 0 {
				break
			}
			spare--
		}
	}
	return count
}

// keepBudget returns the lowest count, not below wanted, that either satisfies the group's disruption budget or stops no available instance.
func (p *pass) keepBudget(g *model.TaskGroup, instances []instance, wanted int) int {
	if g.DisruptionBudget == nil {
		return wanted
	}
	budget := disruption.NewLedger(&fleet.Basis{Snapshot: p.snap}, p.now).Of(p.job.Namespace, p.job.ID, g.Name)
	available := 0
	for count, in := range instances {
		if count >= wanted && (available >= g.DisruptionBudget.Keeps(count) || available == budget.Available) {
			return count
		}
		if in.alloc != nil && budget.WasAvailable(in.alloc.ID) {
			available++
		}
	}
	return len(instances)
}

func (p *pass) scale(g *model.TaskGroup, count int, status *autoscale.Status) {
	c := p.command(g, status, status.Reason, "")
	c.Count = count
	id := proposal.ID("autoscale", p.job.Namespace, p.job.ID, g.Name, strconv.FormatUint(p.snap.Index(), 10))
	c.Eval = proposal.Eval(id, model.TriggerScaling, model.NamespacedID{Namespace: p.job.Namespace, ID: p.job.ID}, p.job, p.now)
	p.cmds = append(p.cmds, proposal.Of(c))
}

// command returns a command that records a scaling event. The command is refused if the job or the group's count has changed meanwhile.
func (p *pass) command(g *model.TaskGroup, s *autoscale.Status, message, problem string) *fsm.ScaleJob {
	// Ignore the error: only NaN or infinity fails to encode, and the event is worth recording even without its metadata.
	meta, _ := json.Marshal(eventMeta{Autoscaler: "steppe", Wanted: s.Wanted, Min: s.Min, Max: s.Max, Metrics: s.Metrics, Problem: problem})
	return &fsm.ScaleJob{
		Namespace: p.job.Namespace, ID: p.job.ID, Group: g.Name,
		EnforceIndex: true, JobModifyIndex: p.job.JobModifyIndex, IfCount: new(g.Count),
		Event: &model.ScalingEvent{Message: message, Error: problem != "", Meta: meta},
	}
}

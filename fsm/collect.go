package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// Collect removes what has ended, as the garbage collector chose it some time
// ago. What is not (any more) at its end stays: evaluations and deployments
// that are not final, allocations whose node has not said that they ended, jobs
// that are not dead or have live allocations or open evaluations, nodes that are
// not down or have live allocations, versions of jobs that are always kept (see
// model.VersionPinned). Rows that are gone are fine. The order is
// that of the fields. Value: *Collected.
type Collect struct {
	Evals       []string
	Allocs      []string
	Deployments []string
	Jobs        []model.NamespacedID
	Nodes       []string
	Versions    []model.VersionRef
}

// Collected counts what was removed and names what was kept.
type Collected struct {
	Evals       int
	Allocs      int
	Deployments int
	Jobs        int
	Nodes       int
	Kept        []string // ids; of versions, those of their jobs
}

// Kind is KindCollect.
func (*Collect) Kind() Kind { return KindCollect }

func (c *Collect) apply(x *tx) (result, error) {
	out := &Collected{}
	for _, id := range c.Evals {
		if e := x.Eval(id); e != nil {
			x.collect(e, id, e.Terminal(), &out.Evals, out)
		}
	}
	for _, id := range c.Allocs {
		if a := x.Alloc(id); a != nil {
			x.collect(a, id, a.ClientTerminal(), &out.Allocs, out)
		}
	}
	for _, id := range c.Deployments {
		if d := x.Deployment(id); d != nil {
			final := d.Status != model.DeploymentRunning && d.Status != model.DeploymentPaused
			x.collect(d, id, final, &out.Deployments, out)
		}
	}
	for _, id := range c.Jobs {
		x.collectJob(id, out)
	}
	for _, id := range c.Nodes {
		if n := x.Node(id); n != nil {
			x.collect(n, id, n.Status == model.NodeStatusDown && !x.liveOnNode(id), &out.Nodes, out)
		}
	}
	for _, v := range c.Versions {
		x.collectVersion(v, out)
	}
	return out, nil
}

// needs is History where versions go.
func (c *Collect) needs() feature.Level {
	if len(c.Versions) > 0 {
		return feature.History
	}
	return feature.Base
}

// collectVersion removes a version of a job.
func (x *tx) collectVersion(ref model.VersionRef, out *Collected) {
	versions := slices.Collect(x.JobVersions(ref.Namespace, ref.JobID))
	i := slices.IndexFunc(versions, func(v *model.Job) bool { return v.Version == ref.Version })
	switch {
	case i < 0:
	case model.VersionPinned(versions, i):
		out.Kept = append(out.Kept, ref.JobID)
	default:
		x.dropVersion(versions[i])
	}
}

// collect removes a row when it may go.
func (x *tx) collect(row any, id string, ended bool, count *int, out *Collected) {
	if !ended {
		out.Kept = append(out.Kept, id)
		return
	}
	x.Delete(row)
	*count++
}

// collectJob removes a dead job with everything of it.
func (x *tx) collectJob(id model.NamespacedID, out *Collected) {
	job := x.Job(id.Namespace, id.ID)
	if job == nil {
		return
	}
	if job.Status != model.JobStatusDead || x.busy(job) {
		out.Kept = append(out.Kept, id.ID)
		return
	}
	x.purgeJob(job)
	out.Jobs++
}

// busy tells whether something of the job still goes on. The status may lag
// within the command: it is settled at its end.
func (x *tx) busy(job *model.Job) bool {
	for a := range x.AllocsByJob(job.Namespace, job.ID) {
		if !a.Terminal() {
			return true
		}
	}
	for e := range x.EvalsByJob(job.Namespace, job.ID) {
		if !e.Terminal() {
			return true
		}
	}
	return false
}

func (x *tx) liveOnNode(id string) bool {
	for a := range x.AllocsByNode(id) {
		if !a.ClientTerminal() {
			return true
		}
	}
	return false
}

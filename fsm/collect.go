package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Collect deletes the rows that the garbage collector has selected, in the order of its fields. Since the
// selection may be stale, it checks each row again, and keeps evaluations and deployments that are not final,
// allocations that are not terminal on their node, jobs that are not dead or have live allocations or evaluations,
// nodes that are not down or have live allocations, and pinned job versions (see model.VersionPinned). Rows that
// are already gone are ignored. Value: *Collected.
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
	Kept        []string // IDs of the rows kept; for a version, its job's ID
}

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
			x.collect(d, id, !d.Active(), &out.Deployments, out)
		}
	}
	for _, id := range c.Jobs {
		x.collectJob(id, out)
	}
	for _, id := range c.Nodes {
		if n := x.Node(id); n != nil {
			x.collect(n, id, n.Status == model.NodeStatusDown && !x.liveOnNode(id), &out.Nodes, out)
		}
		if x.Node(id) == nil {
			leaveMesh(x.Txn, id)
		}
	}
	for _, v := range c.Versions {
		x.collectVersion(v, out)
	}
	return out, nil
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

// collect deletes and counts a row if it has ended, and otherwise reports it as kept.
func (x *tx) collect(row any, id string, ended bool, count *int, out *Collected) {
	if !ended {
		out.Kept = append(out.Kept, id)
		return
	}
	x.Delete(row)
	*count++
}

// collectJob moves a job to the trash if it is dead.
func (x *tx) collectJob(id model.NamespacedID, out *Collected) {
	job := x.Job(id.Namespace, id.ID)
	if job == nil {
		return
	}
	if job.Status != model.JobStatusDead || x.hasLiveWork(job) {
		out.Kept = append(out.Kept, id.ID)
		return
	}
	if item := x.JobItem(job); item != nil {
		item.Collected = true
		x.discard(item)
	}
	x.purgeJob(job)
	x.purgeCompanions(job, false, true)
	out.Jobs++
}

// hasLiveWork reports whether the job has a non-terminal allocation or evaluation. The job's Status cannot tell that,
// because it is updated only at the end of the command.
func (x *tx) hasLiveWork(job *model.Job) bool {
	return seq.Any(x.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool { return !a.Terminal() }) ||
		seq.Any(x.EvalsByJob(job.Namespace, job.ID), func(e *model.Evaluation) bool { return !e.Terminal() })
}

func (x *tx) liveOnNode(id string) bool {
	return seq.Any(x.AllocsByNode(id), func(a *model.Allocation) bool { return !a.ClientTerminal() })
}

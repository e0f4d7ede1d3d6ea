package view

import (
	"iter"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// counts are numbers of pods that have not ended and are not being stopped.
type counts struct{ replicas, ready, available, updated int32 }

func (c *counts) add(other counts) {
	c.replicas += other.replicas
	c.ready += other.ready
	c.available += other.available
	c.updated += other.updated
}

// census holds the pod counts of a workload.
type census struct {
	counts
	byHash map[string]counts // by the hash of the pods' revision
	// index is the highest Raft index among the job's rows. changed is when a pod was last created or became ready, in Unix nanoseconds.
	index   uint64
	changed int64
}

// allocsOf yields the allocations of a workload's job, without those of a purged job of the same name.
func (r *Reader) allocsOf(w *workload) iter.Seq[*model.Allocation] {
	if w.job == nil {
		return func(func(*model.Allocation) bool) {}
	}
	return seq.Filter(r.snap.AllocsByJob(w.job.Namespace, w.job.ID), func(a *model.Allocation) bool {
		return a.Job != nil && a.Job.CreateIndex == w.job.CreateIndex
	})
}

func (r *Reader) census(w *workload) *census {
	if w.job == nil {
		return &census{changed: w.row.CreateTime}
	}
	return remember(&r.censuses, Name{w.job.Namespace, w.job.ID}, func() *census {
		c := &census{byHash: map[string]counts{}, index: w.job.ModifyIndex, changed: w.job.SubmitTime}
		for a := range r.allocsOf(w) {
			c.index = max(c.index, a.ModifyIndex)
			if !a.Terminal() {
				c.count(r.origin(a), a)
			}
		}
		if d := r.rollout(w); d != nil {
			c.index = max(c.index, d.ModifyIndex)
		}
		if o := r.obstacle(w); o != nil {
			c.index = max(c.index, o.index)
		}
		return c
	})
}

func (c *census) count(o *origin, a *model.Allocation) {
	ready, since := o.ready(a)
	ready = ready && len(a.Pod.ClosedGates(o.group)) == 0
	one := counts{replicas: 1}
	if ready {
		one.ready = 1
		one.available = choose[int32](o.proven(a, since), 1, 0)
	}
	// Compare job versions instead of revisions, because a Service or a new ConfigMap key changes only the job version.
	if o.owner != nil && o.owner.current(o.job) {
		one.updated = 1
	}
	c.add(one)
	c.changed = max(c.changed, a.CreateTime, since)
	if o.revision != nil {
		sum := c.byHash[o.revision.Hash]
		sum.add(one)
		c.byHash[o.revision.Hash] = sum
	}
}

package fsm

import (
	"path"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// The usage of a quota is the demand (tenancy.Demand) of the jobs in its namespaces. It is
// derived from jobs, nodes and allocations, and never stored.

// quotaFacts implements tenancy.Facts on a snapshot.
type quotaFacts struct {
	s *state.Snapshot
	// exact makes Done read the allocations of batch jobs. Otherwise no batch work counts as done.
	exact bool
}

// Nodes implements tenancy.Facts.
func (f *quotaFacts) Nodes(job *model.Job) int {
	return seq.Count(f.s.NodesByPool(job.NodePool), func(node *model.Node) bool { return inDatacenters(job.Datacenters, node.Datacenter) })
}

// inDatacenters reports whether a job may run in a datacenter.
func inDatacenters(globs []string, dc string) bool {
	for _, glob := range globs {
		if ok, err := path.Match(glob, dc); glob == "*" || ok && err == nil {
			return true
		}
	}
	return len(globs) == 0
}

// Done implements tenancy.Facts. An allocation that completed under an earlier version counts if the group's tasks
// are unchanged, because it will not run again.
func (f *quotaFacts) Done(job *model.Job, group *model.TaskGroup) []int {
	if !f.exact {
		return nil
	}
	perNode := job.Type == model.JobTypeSysbatch
	var done []int
	nodes := make(map[string]bool)
	for a := range f.s.AllocsByJob(job.Namespace, job.ID) {
		if a.TaskGroup != group.Name || a.ClientStatus != model.ClientComplete || a.ServerTerminal() || !sameWork(a.Job, job, group) {
			continue
		}
		switch i := a.Index(); {
		case perNode && !nodes[a.NodeID]:
			nodes[a.NodeID] = true
			done = append(done, len(done))
		case !perNode && i >= 0 && i < group.Count:
			done = append(done, i)
		}
	}
	slices.Sort(done)
	return slices.Compact(done)
}

// sameWork reports whether the job version that ran had the same tasks and inputs as the group has now.
func sameWork(ran, job *model.Job, group *model.TaskGroup) bool {
	if ran == nil || ran.Type != job.Type || string(ran.Payload) != string(job.Payload) || !reflect.DeepEqual(ran.Meta, job.Meta) {
		return false
	}
	g := ran.Group(group.Name)
	return g != nil && reflect.DeepEqual(g.Tasks, group.Tasks) && reflect.DeepEqual(g.Meta, group.Meta)
}

// quotaUse returns a quota's exact usage in a region. The job with the given ID is left out; a zero ID leaves out
// none.
func quotaUse(s *state.Snapshot, quota, region string, without model.NamespacedID) tenancy.Use {
	var use tenancy.Use
	f := &quotaFacts{s, true}
	for ns := range s.Namespaces(state.Range{}) {
		if ns.Quota != quota {
			continue
		}
		for job := range s.Jobs(state.Range{Namespace: ns.Name}) {
			if job.Region == region && (job.ID != without.ID || job.Namespace != without.Namespace) {
				use.Add(job, f)
			}
		}
	}
	return use
}

// quotaUpperBound returns an upper bound on a quota's usage after a job's current version, now, is replaced by
// next. It is a bound because completed batch work is counted too. It returns false if the store keeps no running
// totals.
func quotaUpperBound(x *state.Txn, quota *tenancy.Quota, next, now *model.Job) (tenancy.Amount, bool) {
	f := &quotaFacts{&x.Snapshot, false}
	var use tenancy.Use
	for ns := range x.Namespaces(state.Range{}) {
		if ns.Quota != quota.Name {
			continue
		}
		asked, system, ok := x.Demand(ns.Name, next.Region)
		if !ok {
			return use.Amount, false
		}
		use.Amount = use.Amount.Plus(asked.Amount)
		for _, job := range system {
			use.Add(job, f)
		}
	}
	if now != nil {
		use.Count(now, f, -1)
	}
	use.Add(next, f)
	return use.Amount, true
}

// QuotaUsage returns a quota's current usage, for display.
func QuotaUsage(s *state.Snapshot, quota *tenancy.Quota) *tenancy.Usage {
	out := &tenancy.Usage{
		Name: quota.Name, Used: make(map[string]*tenancy.Limit), Jobs: make(map[string]int),
		CreateIndex: quota.CreateIndex, ModifyIndex: quota.ModifyIndex,
	}
	for _, l := range quota.Limits {
		use := quotaUse(s, quota.Name, l.Region, model.NamespacedID{})
		out.Used[l.Region] = &tenancy.Limit{Region: l.Region, RegionLimit: use.Amount.Resources()}
		if l.RegionLimit.LimitsStored() {
			out.Used[l.Region].RegionLimit.SetStored(StoredUnder(s, quota.Name))
		}
		if quota.LimitsImages() {
			out.Used[l.Region].RegionLimit.ImagesMB = int((ImageBytesUnder(s, quota.Name) + 1<<20 - 1) >> 20)
		}
		out.Jobs[l.Region] = use.Jobs
	}
	return out
}

// checkQuota returns an error if replacing a job's current version (now, which is nil for a new job) by next
// exceeds the quota. It reads jobs and allocations only when the upper bound does not fit. A periodic or
// parameterized job passes if one child fits the empty quota; each launch is checked again.
func checkQuota(x *state.Txn, quota *tenancy.Quota, next, now *model.Job) error {
	s := &x.Snapshot
	if quota.Limit(next.Region) == nil || next.Stop {
		return nil
	}
	if next.IsTemplate() {
		return quota.Check(tenancy.Ask{Job: tenancy.Child(next), Facts: &quotaFacts{s, false}})
	}
	alive := *next
	alive.Status = model.JobStatusPending
	id := model.NamespacedID{Namespace: next.Namespace, ID: next.ID}
	if most, ok := quotaUpperBound(x, quota, &alive, now); ok && quota.Fits(next.Region, most) {
		return nil
	}
	ask := tenancy.Ask{Job: &alive, Facts: &quotaFacts{s, true}, Others: quotaUse(s, quota.Name, next.Region, id)}
	if now != nil {
		ask.Before = tenancy.Demand(now, ask.Facts)
	}
	return quota.Check(ask)
}

package state

import (
	"cmp"
	"iter"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/regions"
)

// The tables of what a region takes from others.
const (
	TableRegion    Table = "region"
	TableFailovers Table = "failovers"
)

var (
	regionSchema   = declare(keyed(TableRegion, 91, func(*regions.Record) string { return "region" }))
	failoverSchema = declare(namespaced(TableFailovers, 92, func(f *regions.Failover) (string, string) { return f.Namespace, f.Name }))
)

// Region returns a copy of the region's record, which is empty if there is none.
func (s *Snapshot) Region() regions.Record { return *cmp.Or(regionSchema.only(s), &regions.Record{}) }

// Follows returns the region that this one copies from, or "".
func (s *Snapshot) Follows() string {
	if r := s.Region().Replication; r != nil {
		return r.Source
	}
	return ""
}

// IsCopy reports whether an object with this Origin is a read-only copy. It no longer is once the region follows another, or none.
func (s *Snapshot) IsCopy(origin string) bool { return origin != "" && origin == s.Follows() }

// Failover returns the instances of another region that stand by for a service, or nil.
func (s *Snapshot) Failover(namespace, name string) *regions.Failover {
	return failoverSchema.getIn(s, namespace, name)
}

// Failovers yields those of all services.
func (s *Snapshot) Failovers() iter.Seq[*regions.Failover] { return failoverSchema.all(s) }

func hasFailover(j *model.Job) bool {
	return slices.ContainsFunc(j.TaskGroups, (*model.TaskGroup).HasFailover)
}

// JobsWithFailover yields the jobs, also stopped ones, that have a service with a failover.
func (s *Snapshot) JobsWithFailover() iter.Seq[*model.Job] {
	return jobSchema.tree(s, jobsWithFailover).Scan(nil, nil, false)
}

package model

import (
	"cmp"
	"maps"
	"slices"
)

// Multiregion runs a job in several regions. The command line registers an independent copy in each, which keeps this block.
type Multiregion struct {
	Strategy *MultiregionStrategy
	Regions  []*MultiregionRegion
	// Rollout numbers the changes of the job, and is the same in all regions that have the same change. It is 0 in a job file.
	Rollout int `msg:",omitempty" json:",omitempty"`
}

// MultiregionStrategy is the order of a multiregion job.
type MultiregionStrategy struct {
	// MaxParallel is how many regions are updated at a time; 0 means all.
	MaxParallel int
	OnFailure   string
}

// The values of OnFailure. By default, a failure also fails the regions that come after it.
const (
	FailAll   = "fail_all"
	FailLocal = "fail_local"
)

// MultiregionRegion is one region of a multiregion job.
type MultiregionRegion struct {
	Name string
	// Count is for the groups that have count = 0.
	Count       int
	Datacenters []string
	NodePool    string
	Meta        map[string]string
}

// Names returns the regions in their order. m may be nil.
func (m *Multiregion) Names() (names []string) {
	for _, r := range cmp.Or(m, &Multiregion{}).Regions {
		if r != nil {
			names = append(names, r.Name)
		}
	}
	return names
}

// Rollout returns the number of the change that a regional copy has. It is 0 for nil, for a job of one region, and for the
// launches and cron jobs that a region derives from a copy.
func (j *Job) Rollout() int {
	if j == nil || j.Multiregion == nil || j.ParentID != "" || j.ActsFor != nil {
		return 0
	}
	return j.Multiregion.Rollout
}

// Localize turns a job into its copy for one of the regions of its multiregion block.
func (j *Job) Localize(region string, rollout int) {
	r := j.Multiregion.Regions[slices.Index(j.Multiregion.Names(), region)]
	j.Region, j.Multiregion.Rollout = region, rollout
	j.NodePool = cmp.Or(r.NodePool, j.NodePool)
	if len(r.Datacenters) > 0 {
		j.Datacenters = slices.Clone(r.Datacenters)
	}
	if j.Meta == nil && len(r.Meta) > 0 {
		j.Meta = map[string]string{}
	}
	maps.Copy(j.Meta, r.Meta)
	for _, g := range j.TaskGroups {
		if g.Count == 0 && !j.OnEveryNode() {
			g.Count = r.Count
		}
	}
}

// HasFailover reports whether one of the group's services fails over to other regions.
func (g *TaskGroup) HasFailover() bool {
	return g.AnyService(func(s *Service) bool { return len(s.Failover) > 0 })
}

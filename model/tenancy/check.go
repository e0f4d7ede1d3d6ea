package tenancy

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Limit returns the quota's limits for a region, or nil if it is unlimited there.
func (q *Quota) Limit(region string) *Resources {
	for _, l := range q.Limits {
		if l.Region == region {
			return l.RegionLimit
		}
	}
	return nil
}

// over reports whether n exceeds a limit. A limit of 0 is unlimited, and a negative one allows nothing.
func over(limit, n int64) bool { return limit > 0 && n > limit || limit < 0 && n > 0 }

// Fits reports whether the quota of a region has room for an amount.
func (q *Quota) Fits(region string, a Amount) bool {
	l := q.Limit(region)
	if l == nil {
		return true
	}
	for i, limit := range l.amount() {
		if over(limit, a[i]) {
			return false
		}
	}
	return true
}

// Ask is a request to admit a job under a quota.
type Ask struct {
	Job    *model.Job
	Facts  Facts
	Before Amount // quota usage of the job's previous version
	Others Use    // quota usage of all other jobs under the quota
}

// Check returns an error if the quota rejects a job, that is, if the job increases its demand for a resource and
// the total would exceed the limit.
func (q *Quota) Check(ask Ask) error {
	l := q.Limit(ask.Job.Region)
	if l == nil {
		return nil
	}
	next := Demand(ask.Job, ask.Facts)
	var faults []string
	raise := Amount{}
	for i, limit := range l.amount() {
		all := plus(ask.Others.Amount[i], next[i])
		if !over(limit, all) || next[i] <= ask.Before[i] {
			continue
		}
		if i == memoryMax && Boundless(next[i]) && unlimitedTask(ask.Job) != "" {
			return model.Errorf(model.CodeConflict,
				"quota %q limits memory_max, and %s: give it a number (in a Compose file mem_limit, in a Kubernetes file limits.memory)",
				q.Name, unlimitedTask(ask.Job))
		}
		raise[i] = all
		fault := fmt.Sprintf("%s asked by job %q", formatAmount(i, next[i]), ask.Job.ID)
		if ask.Others.Jobs > 0 {
			fault += fmt.Sprintf(" (%s in all)", sized(i, all))
		}
		fault += fmt.Sprintf(" of %s allowed", sized(i, max(0, limit)))
		if ask.Others.Jobs > 0 {
			fault += fmt.Sprintf(", %s used by %s", sized(i, ask.Others.Amount[i]), jobs(ask.Others.Jobs))
		}
		faults = append(faults, fault)
	}
	if len(faults) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "quota %q: %s: %s", q.Name, strings.Join(faults, "; "), q.remedy(ask, next, raise))
}

// CheckUse returns an error if replacing the previous quota, before, with q would lower a limit below current use.
// before is nil if the namespaces had no quota or a different one.
func (q *Quota) CheckUse(before *Quota, region string, used Use) error {
	l := q.Limit(region)
	if l == nil {
		return nil
	}
	var was Amount
	if before != nil && before.Limit(region) != nil {
		was = before.Limit(region).amount()
	}
	var faults []string
	for i, limit := range l.amount() {
		if !over(limit, used.Amount[i]) || before != nil && was[i] != 0 && limit >= was[i] {
			continue
		}
		if i == memoryMax && Boundless(used.Amount[i]) {
			faults = append(faults, formatAmount(i, max(0, limit))+" allowed, and a task has no memory limit (memory_hard_limit = -1)")
			continue
		}
		faults = append(faults, fmt.Sprintf("%s allowed, %s used by %s", formatAmount(i, max(0, limit)), sized(i, used.Amount[i]), jobs(used.Jobs)))
	}
	if len(faults) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "quota %q is below what is in use in region %q: %s: stop or scale down jobs first, or allow at least what is used",
		q.Name, region, strings.Join(faults, "; "))
}

// maxAdvised limits how many groups are examined when suggesting a fix for an exceeded quota. That work must be short, because
// it runs while a log entry is applied.
const maxAdvised = 32

// remedy suggests how to get a job admitted: by lowering the count of one group if that suffices, and by how much
// the quota would have to be raised.
func (q *Quota) remedy(ask Ask, next, raise Amount) string {
	limits := fmt.Sprintf("raise the quota to %s", formatAmounts(raise))
	for i, g := range ask.Job.TaskGroups {
		if i == maxAdvised || isSystem(ask.Job) {
			break
		}
		if n := q.largestCount(ask, g, next); n > 0 {
			return fmt.Sprintf("lower count of group %q to %d, or %s", g.Name, n, limits)
		}
	}
	if ask.Others.Jobs > 0 {
		return "ask for less, stop other jobs, or " + limits
	}
	return "ask for less, or " + limits
}

// largestCount returns the highest count of a group with which the job fits the quota, or 0 if there is none. next
// is the job's current demand.
func (q *Quota) largestCount(ask Ask, g *model.TaskGroup, next Amount) int {
	p := partOf(ask.Job, g, ask.Facts)
	each := instanceDemand(ask.Job, g)
	limit := q.Limit(ask.Job.Region).amount()
	all := p.instances(g.Count)
	fits := func(count int) bool {
		less := each.times(all - p.instances(count))
		for i := range limit {
			n := next[i] - less[i]
			if over(limit[i], plus(ask.Others.Amount[i], n)) && n > ask.Before[i] {
				return false
			}
		}
		return true
	}
	low := 0
	high := g.Count // invariant: low fits or is 0, and high does not fit
	for high-low > 1 {
		if middle := (low + high) / 2; fits(middle) {
			low = middle
		} else {
			high = middle
		}
	}
	return low
}

// formatAmount formats an amount with the name and unit of its resource. The function sized leaves out the name.
func formatAmount(kind int, n int64) string { return resourceNames[kind].name + " " + sized(kind, n) }
func sized(kind int, n int64) string        { return fmt.Sprintf("%d%s", n, resourceNames[kind].unit) }

func formatAmounts(a Amount) string {
	var parts []string
	for i, n := range a {
		if n > 0 {
			parts = append(parts, formatAmount(i, n))
		}
	}
	return strings.Join(parts, ", ")
}

func jobs(n int) string {
	if n == 1 {
		return "1 job"
	}
	return fmt.Sprintf("%d jobs", n)
}

// maxNamed limits how many names an error message lists.
const maxNamed = 5

// Live describes the jobs that have not ended, for an error message: their number and the first few ids.
func Live(ids []string) string {
	text := strings.Join(ids[:min(len(ids), maxNamed)], ", ")
	if len(ids) > maxNamed {
		text += ", ..."
	}
	if len(ids) == 1 {
		return "1 job that has not ended: " + text
	}
	return fmt.Sprintf("%d jobs that have not ended: %s", len(ids), text)
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/rewind"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// PlanRewind describes a restore: live is the running cluster's state, saved the snapshot's, and merged replaces both.
func PlanRewind(live, saved, merged *state.Snapshot) *rewind.Plan {
	plan := &rewind.Plan{Foreign: !SameCluster(live, saved), Unlisted: map[string]int{}}
	listed := map[string]int{}
	add := func(effect, kind string, c *state.Change, note string) {
		group := effect + " " + kind
		listed[group]++
		if listed[group] > rewind.MaxListed {
			plan.Unlisted[group]++
			return
		}
		plan.Changes = append(plan.Changes, rewind.Change{Effect: effect, Kind: kind, Name: rowName(c), Note: note})
	}
	for table, noun := range state.UserTables {
		changed := map[string]bool{}
		for _, c := range state.Diff(live, merged, table) {
			if matters(&c) {
				changed[c.Key] = true
				add(effectOf(&c), noun, &c, changeNote(live, saved, merged, &c))
			}
		}
		for _, c := range state.Diff(saved, merged, table) {
			if matters(&c) && !changed[c.Key] {
				add(rewind.Keep, noun, &c, keptNote(&c))
			}
		}
	}
	for job := range live.Jobs(state.Range{}) {
		for _, tag := range lostTags(live, merged, job) {
			add(rewind.Remove, "version tag", &state.Change{Key: job.Namespace + "/" + job.ID + " " + tag}, "")
		}
	}
	for ns := range saved.Namespaces(state.Range{}) {
		now := live.Namespace(ns.Name)
		if now != nil && !plan.Foreign && repos.OwnerOf(ns) == "" && !ns.Same(now) && merged.Namespace(ns.Name).Is(now.ID) {
			plan.Reused = append(plan.Reused, ns.Name)
		}
	}
	return plan
}

// lostTags returns the names of the tags that a job has before a restore, but not after it.
func lostTags(live, merged *state.Snapshot, job *model.Job) (names []string) {
	for v := range live.JobVersions(job.Namespace, job.ID) {
		if v.VersionTag == nil {
			continue
		}
		if kept := merged.JobVersion(job.Namespace, job.ID, v.Version); kept == nil || kept.VersionTag == nil || kept.VersionTag.Name != v.VersionTag.Name {
			names = append(names, v.VersionTag.Name)
		}
	}
	return names
}

// matters reports whether a change is more than the cluster's own bookkeeping.
func matters(c *state.Change) bool {
	both := c.Before != nil && c.After != nil
	switch row := cmp.Or(c.Before, c.After).(type) {
	case *model.Job:
		return !both || !sameSpec(row, c.After.(*model.Job))
	case *model.Node:
		return both && row.SchedulingEligibility != c.After.(*model.Node).SchedulingEligibility
	case *images.Image:
		return !both || !slices.Equal(row.PresentNames(), c.After.(*images.Image).PresentNames())
	case *model.SealedVariable: // compare times, because an undo changes the index and ciphertext
		return !both || row.ModifyTime != c.After.(*model.SealedVariable).ModifyTime || row.Lock != nil
	case *kube.Object:
		resealed := both && row.Sealed != "" && row.ModifyIndex == c.After.(*kube.Object).ModifyIndex
		return row.Key.Kind != "Event" && !resealed
	}
	return c.Table != state.TableConfig || c.Key == state.KeyScheduler || c.Key == state.KeyAutopilot
}

func effectOf(c *state.Change) string {
	switch {
	case c.After == nil:
		return rewind.Remove
	case c.Before == nil:
		return rewind.Revive
	}
	return rewind.Revert
}

func rowName(c *state.Change) string {
	switch row := cmp.Or(c.After, c.Before).(type) {
	case *model.HostVolume:
		return row.Namespace + "/" + row.Name
	case *model.Node:
		return row.Name
	case *kube.Object:
		return strings.TrimPrefix(row.Key.Namespace+"/"+row.Key.Kind+"/"+row.Key.Name, "/")
	case *acl.Token:
		return strings.TrimSpace(fmt.Sprintf("%.8s %s", row.AccessorID, row.Name))
	case *images.Image:
		return cmp.Or(strings.Join(row.PresentNames(), ", "), row.Digest)
	case *acl.Role:
		return row.Name
	}
	return c.Key
}

// undone returns a trash item for the row that a change deletes or overwrites in the running cluster, or nil.
func undone(live *state.Snapshot, c *state.Change) *trash.Item {
	if !matters(c) {
		return nil
	}
	switch row := c.Before.(type) {
	case *model.Job:
		return live.JobItem(row)
	case *model.SealedVariable:
		return live.VariableItem(row)
	case *kube.Object:
		return live.WholeItem(row)
	case *tenancy.Namespace:
		if after, _ := c.After.(*tenancy.Namespace); after == nil || row.ID != "" && !row.Same(after) {
			return live.NamespaceItem(row)
		}
	}
	return nil
}

func changeNote(live, saved, merged *state.Snapshot, c *state.Change) string {
	var notes []string
	switch row := c.After.(type) {
	case *tenancy.Namespace:
		if now := live.Namespace(row.Name); now != nil && now.ID != "" && !now.Same(row) {
			notes = append(notes, "another namespace of this name, in which the present one's policies grant nothing")
		}
	case *model.Node:
		notes = append(notes, "becomes "+row.SchedulingEligibility)
	case *model.Job:
		then := saved.Job(row.Namespace, row.ID)
		notes = append(notes, fmt.Sprintf("as in version %d", then.Version))
		if row.Stop && !then.Stop {
			notes = append(notes, "stopped, because it had finished or its volume is deleted")
		} else if row.Stop {
			notes = append(notes, "stopped")
		}
	}
	if item := undone(live, c); item != nil {
		item.Index = merged.Index()
		if merged.Trashed(item.Ref) != nil {
			notes = append(notes, "the present one goes to the trash")
		} else {
			notes = append(notes, "the present one is erased, as the trash cannot take it")
		}
	}
	return strings.Join(notes, "; ")
}

func keptNote(c *state.Change) string {
	if v, ok := c.After.(*model.HostVolume); ok {
		return "stays on node " + v.NodeName + " with its present data"
	}
	if c.After == nil {
		return "stays deleted"
	}
	return "stays as it is now"
}

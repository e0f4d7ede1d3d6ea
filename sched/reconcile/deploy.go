package reconcile

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// mode says what gates the progress of a group's rolling update.
type mode uint8

const (
	byTime   mode = iota // continue when the new instances have run long enough
	byHealth             // continue when the deployment's instances are healthy
	halted               // do not continue: the deployment is paused, has failed, or awaits promotion
)

// deploy finds the deployment of the current job version, or creates one if the version has no instances yet or
// instances of another version still run.
func (r *reconciler) deploy(byGroup map[string][]*model.Allocation) {
	if r.in.Deployment.IsOf(r.in.Job) {
		r.deployment = r.in.Deployment
	} else if r.needsDeployment(byGroup) {
		r.deployment = model.NewDeployment(r.in.NewID(), r.in.Job, r.in.Now, func(g *model.TaskGroup) bool {
			if r.handsOverFiles(g, byGroup) {
				return false
			}
			return slices.ContainsFunc(byGroup[g.Name], r.needsReplacing) || r.mayBeRenamed(g.Name)
		})
		r.deployment = r.deployment.WithoutPartitioned(r.in.Job, slices.Values(r.in.Allocs))
		r.out.NewDeployment = r.deployment != nil
		if r.out.NewDeployment && r.in.Pulls {
			r.awaitImages(byGroup)
		}
	}
	for _, group := range r.in.StopFirst {
		r.deployment = r.deployment.Copy()
		r.deployment.SkipCanaries(group)
	}
	if r.deployment.Active() {
		r.out.Deployment = r.deployment
	}
}

// handsOverFiles reports whether a group does without canaries, because its instances must end before their successors start. That
// is so if their files move into a new volume, or if they have anonymous volumes and the job leaves the order to Steppe.
func (r *reconciler) handsOverFiles(g *model.TaskGroup, byGroup map[string][]*model.Allocation) bool {
	allocs := byGroup[g.Name]
	fillsVolume := func(a *model.Allocation) bool { return !a.Terminal() && apps.LacksVolumeOf(a, r.in.Job) }
	if slices.ContainsFunc(allocs, fillsVolume) {
		return true
	}
	if g.Order() != model.OrderAuto || !slices.ContainsFunc(allocs, (*model.Allocation).HasAnonymousVolumes) {
		return false
	}
	return slices.ContainsFunc(allocs, func(a *model.Allocation) bool {
		mayInherit := a.ClientStatus == model.ClientPending
		return !a.Terminal() && (a.HasAnonymousVolumes() || mayInherit)
	})
}

// needsDeployment reports whether there is something to deploy, in at least one group that is not waiting for its
// dependencies.
func (r *reconciler) needsDeployment(byGroup map[string][]*model.Allocation) bool {
	if !slices.ContainsFunc(r.in.Job.TaskGroups, func(g *model.TaskGroup) bool {
		return r.in.Job.DeploymentStrategy(g) != nil && g.Count > 0 && r.in.Waits[g.Name] != ToStart
	}) {
		return false
	}
	current, other := false, false
	for _, allocs := range byGroup {
		for _, a := range allocs {
			switch {
			case r.current(a):
				current = true
			case !a.Terminal() && !r.in.Job.PartitionSpares(a):
				other = true
			}
		}
	}
	return other || !current
}

// needsReplacing reports whether an allocation is outdated and either should still be running or awaits a
// replacement. Canaries do not count.
func (r *reconciler) needsReplacing(a *model.Allocation) bool {
	return r.outdated(a) && !a.IsCanary() && a.NextAllocation == "" && (!a.ServerTerminal() || NeedsReplacement(a))
}

// newRollout returns the rolling update of a group, with its mode set from the deployment's status.
func (r *reconciler) newRollout(g *model.TaskGroup) *rollout {
	roll := &rollout{reconciler: r, group: g, mixed: r.mayBeRenamed(g.Name) && r.deployment.TaskGroups[g.Name].NeedsPromotion()}
	if r.isDropped(g.Name) {
		roll.mode = halted
		return roll
	}
	if r.deployment == nil || r.deployment.TaskGroups[g.Name] == nil || r.in.Job.DeploymentStrategy(g) == nil {
		return roll
	}
	switch r.deployment.Status {
	case model.DeploymentRunning:
		roll.mode = byHealth
		if r.deployment.TaskGroups[g.Name].NeedsPromotion() {
			roll.mode = halted
		}
	case model.DeploymentPaused, model.DeploymentFailed:
		roll.mode = halted
	}
	return roll
}

// deploymentID returns the id of the deployment of the job's version; "" for none.
func (r *reconciler) deploymentID() string {
	if r.deployment == nil {
		return ""
	}
	return r.deployment.ID
}

// awaitsPromotion reports whether the group has canaries that are not promoted yet.
func (r *rollout) awaitsPromotion() bool { return r.isUnpromoted() && r.deployment.Active() }

// desiredCanaries returns how many canaries should run in addition to the group's regular instances.
func (r *rollout) desiredCanaries() int {
	if !r.awaitsPromotion() {
		return 0
	}
	return r.deployment.TaskGroups[r.group.Name].DesiredCanaries
}

// placesNewVersion reports whether a missing instance is placed with the current job version. While the update is
// halted, that happens only if the deployment has failed and no instance of an older version exists.
func (r *rollout) placesNewVersion() bool {
	if r.mode != halted {
		return true
	}
	return r.deployment.Status == model.DeploymentFailed && !r.mixed && !r.isDropped(r.group.Name)
}

// keepsOldVersion reports whether an allocation's replacement runs the same old job version, because the update is
// halted or failing. It never goes back to an earlier job that merely had the same name.
func (r *rollout) keepsOldVersion(a *model.Allocation) bool {
	return (r.mode == halted || r.failing()) && !r.unrestorable && r.outdated(a) && r.resumable(a)
}

// resumable reports whether an allocation's job version can still be used for a replacement: it is a version of the
// same job, has the same type, and contains the group.
func (r *rollout) resumable(a *model.Allocation) bool {
	return a.Job != nil && a.Job.CreateIndex == r.in.Job.CreateIndex && a.Job.Type == r.in.Job.Type && Find(a.Job, r.group.Name) != nil
}

// failing reports whether instances of the current version are failing and none is healthy. The update is then
// stuck, and instances that leave their node meanwhile must not be replaced by the failing version.
func (r *rollout) failing() bool {
	if r.mode != byHealth {
		return false
	}
	s := r.deployment.TaskGroups[r.group.Name]
	return s.HealthyAllocs == 0 && (s.UnhealthyAllocs > 0 || s.PullError != "")
}

// joinsDeployment reports whether an instance of the current version still has to be added to the active
// deployment.
func (r *rollout) joinsDeployment(a *model.Allocation) bool {
	return r.mode != byTime && r.deployment.Active() && a.DeploymentID != r.deployment.ID
}

// recordHealth counts an instance as unhealthy unless its deployment has found it healthy, and it has not relapsed. A healthy
// instance of a system job still counts as in progress until the job's stagger has passed.
func (r *rollout) recordHealth(a *model.Allocation) {
	if a.Healthy() && a.DeploymentID == r.deployment.ID {
		started, runs := verdict.StartedAt(a)
		if r.update().ProgressDeadline > 0 && verdict.Relapsed(a, r.in.Now) { // only a deadline would end the wait
			r.unhealthy++
			r.healthyAt = verdict.Later(r.healthyAt, r.in.Now.Add(relapseWait))
		} else if at := started.Add(r.stagger(r.update())); r.onNode && runs && at.After(r.in.Now) {
			r.unhealthy++
			r.healthyAt = verdict.Later(r.healthyAt, at)
		}
		return
	}
	r.unhealthy++
	if a.Unhealthy() || a.RescheduleTracker != nil && len(a.RescheduleTracker.Events) > 0 {
		r.paused = true
	}
}

// ranks sorts the outdated instances into replacement order and returns how many have each rank. Rank 0 is not
// running or unhealthy, so that replacing it costs nothing. Rank 1 was placed by an earlier deployment and never
// became healthy. Rank 2 is running well.
func (r *rollout) ranks() (count [3]int) {
	rank := make(map[string]int, len(r.old))
	for _, a := range r.old {
		n := 2
		if _, runs := verdict.StartedAt(a); !runs || a.Unhealthy() {
			n = 0
		} else if unproven(a) {
			n = 1
		}
		rank[a.ID] = n
		count[n]++
	}
	slices.SortStableFunc(r.old, func(a, b *model.Allocation) int { return cmp.Compare(rank[a.ID], rank[b.ID]) })
	return count
}

// replaceable returns how many outdated instances may be replaced now. count is the result of ranks, and most is
// max_parallel. All instances of rank 0 may be replaced. Those of rank 1 are limited to max_parallel minus the
// number of unhealthy and migrating instances. Rank 2 gets what is left of that limit after ranks 0 and 1.
func (r *rollout) replaceable(count [3]int, most int) int {
	left := max(0, most-r.unhealthy-r.moves)
	return count[0] + min(left, count[1]) + max(0, min(left-count[0]-count[1], count[2]))
}

// unproven reports whether an instance was placed by a deployment and has not been marked healthy, so that the
// instance it replaced still counts as unavailable.
func unproven(a *model.Allocation) bool { return a.DeploymentID != "" && !a.Healthy() }

// groupOf returns an allocation's group as its own job version defines it, or now if that version is not known.
func groupOf(a *model.Allocation, now *model.TaskGroup) *model.TaskGroup {
	if g := Find(a.Job, now.Name); g != nil {
		return g
	}
	return now
}

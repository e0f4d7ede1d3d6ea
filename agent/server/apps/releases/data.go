package releases

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Kept is a new volume for data of a task.
type Kept struct {
	apps.Data
	Job, Group, Task string
	Volume           string
	SizeMB           int
}

// MayStopForData reports whether the release is refused if it cannot keep its instances' data. A rollback and new values from outside
// must not wait, and previews and forks are disposable as a whole.
func (c *Change) MayStopForData() bool {
	return c.Target == nil && !c.Sourced && !verdict.IsDisposable(c.Before.Namespace(c.Namespace))
}

// WithKept returns a version of a job with the volumes that the release adds to it.
func (c *Change) WithKept(job *model.Job) *model.Job {
	own := seq.Select(c.Kept, func(k Kept) bool { return job.Namespace == c.Namespace && k.Job == job.ID })
	if len(own) == 0 {
		return job
	}
	job = job.Copy()
	for _, k := range own {
		if u, found := apps.UnitOf(job, k.Group, k.Task); found {
			u.Keep(k.Data, k.Volume, k.SizeMB)
		}
	}
	apps.Finish(job)
	job.SettleOrder()
	return job
}

// ExplainKept adds to a refusal of the write with its Kept volumes why it has those.
func (c *Change) ExplainKept(err error) error {
	if err == nil || len(c.Kept) == 0 {
		return err
	}
	k := c.Kept[0]
	return model.Errorf(model.CodeOf(err), "%s needs a volume for its data in %s, but: %w. If those files may end with each instance: "+
		"steppe set %s -disposable %s", k.Job, k.Path, err, hint.InNamespace(c.Namespace, c.App), hint.Word(k.Path))
}

// Ending returns the running instances that the release replaces, and a single one beside which it starts others.
func (c *Change) Ending() (allocs []*model.Allocation) {
	renewed := c.Renewed()
	for _, job := range c.jobs {
		if job.Stop || c.was(job) == nil || !c.writes(job) && !slices.Contains(renewed, job) {
			continue
		}
		for a := range c.Before.AllocsByJob(job.Namespace, job.ID) {
			isRunning := !a.Terminal() && a.ClientStatus == model.ClientRunning && job.Group(a.TaskGroup) != nil
			if !isRunning {
				continue
			}
			getsCompany := c.was(job).Counts()[a.TaskGroup] == 1 && job.Group(a.TaskGroup).Count > 1
			if getsCompany || slices.Contains(renewed, job) || reconcile.Changed(a.Job, job, a.TaskGroup) {
				allocs = append(allocs, a)
			}
		}
	}
	return allocs
}

// Unmounted returns a warning for each volume that a job of the app mounts before the write, and not after it.
func (c *Change) Unmounted() (warnings []string) {
	for _, job := range c.jobs {
		was := c.was(job)
		if was == nil {
			continue
		}
		kept := mounted(job)
		for _, name := range mounted(was) {
			if !slices.Contains(kept, name) && !isReplaced(was, job, name) {
				warnings = append(warnings, fmt.Sprintf("%s no longer mounts the volume %s. Its data is kept, but what %[1]s now writes to that path "+
					"ends with the instance. If that is a mistake: steppe %[3]s", job.ID, name, remount(was, name)))
			}
		}
	}
	return seq.Abridge(warnings, 5)
}

// isReplaced reports whether a job has another volume where its earlier version had one.
func isReplaced(was, job *model.Job, volume string) bool {
	for _, old := range apps.Units(was) {
		u, found := apps.UnitOf(job, old.Group.Name, old.Task.Name)
		for _, m := range old.Group.Mounts(old.Task) {
			if found && m.Volume.SourceFor(0) == volume && u.VolumeAt(m.Path) != nil {
				return true
			}
		}
	}
	return false
}

// remount returns the command that mounts a volume of a job's earlier version again. A rollback leaves shared volumes as they are.
func remount(was *model.Job, volume string) string {
	for _, u := range apps.Units(was) {
		for _, s := range u.Settings() {
			if r := u.VolumeAt(s.Name); s.Kind == apps.KindVolume && r != nil && r.Source == volume {
				return "set " + apps.NameOf(was) + " -volume " + hint.Word(s.Name)
			}
		}
	}
	return "rollback " + apps.NameOf(was)
}

// mounted names a job's volumes, with only the first of those that exist for each instance, so that the count does not matter.
func mounted(job *model.Job) (names []string) {
	for _, g := range job.TaskGroups {
		for _, r := range g.VolumeRequests() {
			names = append(names, r.SourceFor(0))
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// hiding is a job that answers to the name of a database within the containers of one that uses it.
type hiding struct{ database, user, by string }

// CheckDatabaseNames refuses a write after which the URL of a database would lead to another job. It lets an existing clash pass,
// so that it does not stand in the way of other changes.
func (c *Change) CheckDatabaseNames() error {
	before := hidings(c.Before, c.Namespace)
	for _, h := range hidings(c.After, c.Namespace) {
		if !slices.Contains(before, h) {
			return model.Errorf(model.CodeConflict, "within %q, the name of its database %s would lead to the job %q: "+
				"rename the service, alias or container that is called %[2]s", h.user, h.database, h.by)
		}
	}
	return nil
}

// hidings finds the services that a job's search domains put before its databases.
func hidings(snap *state.Snapshot, namespace string) (found []hiding) {
	for job := range snap.JobsWith(state.User, namespace) {
		for _, database := range apps.DatabasesOf(job) {
			for _, domain := range job.SearchDomains() {
				for other := range snap.JobsWithService(namespace, database+"."+domain) {
					found = append(found, hiding{database: database, user: cmp.Or(job.Principal(), job.ID), by: other.ID})
				}
			}
		}
	}
	return found
}

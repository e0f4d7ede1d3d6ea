package releases

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/verdict"
)

// Lasting describes an effect of an agent's release that no rollback would take back. It returns "" if there is none, or for a person's.
func (c *Change) Lasting() string {
	if !c.ByAgent {
		return ""
	}
	return cmp.Or(c.changesOthers(), c.reachesFurther(), c.changesAccess(), c.opensOthers())
}

// checkBackedUp refuses an agent's release command whose data no backup would bring back, except in a fork.
func (c *Change) checkBackedUp() error {
	if !c.ByAgent || c.unsaved == "" || repos.IsFork(c.Before.Namespace(c.Namespace)) {
		return nil
	}
	return rpc.Irreversible("a release command on the volume " + c.unsaved + ", which has no backups,")
}

// changesOthers looks for a job or variable that is changed, and that the app's history does not keep.
func (c *Change) changesOthers() string {
	for _, prior := range c.priors {
		switch {
		case prior.Job != nil && verdict.IsDatabase(prior.Job.Job):
			if now := c.After.Job(prior.Namespace, prior.Name); now == nil || !verdict.IsDatabase(now) {
				return "replacing the database " + prior.Name
			}
		case prior.Job != nil && (prior.Namespace != c.Namespace || apps.NameOf(prior.Job.Job) != c.App):
			return "a change of the job " + prior.Name + ", which is no part of the app,"
		case prior.Variable == nil, strings.HasPrefix(prior.Name, sets.Lists), strings.HasPrefix(prior.Name, sets.Projects):
		case prior.Namespace == c.Namespace && (c.movesToJobs(prior.Name) || c.leavesWithJob(prior.Name)):
		case prior.Namespace != c.Namespace || !slices.Contains(c.paths, prior.Name):
			return "a change of the variable " + prior.Name + ", which the app does not read,"
		}
	}
	return ""
}

// movesToJobs reports whether a variable has held the secrets of an app without a release, and ends because its jobs get them.
func (c *Change) movesToJobs(path string) bool {
	waiting := apps.Units(c.Before.App(c.Namespace, c.App).WaitingJobs()...)
	return c.After.Variable(c.Namespace, path) == nil &&
		slices.ContainsFunc(waiting, func(u apps.Unit) bool { return path == u.SecretsPath(false) || path == u.SecretsPath(true) })
}

// leavesWithJob reports whether a variable belongs to a job of the app that is removed, and so goes to the trash with that.
func (c *Change) leavesWithJob(path string) bool {
	return c.After.Variable(c.Namespace, path) == nil && slices.ContainsFunc(apps.Of(c.Before.JobsIn(c.Namespace), c.App).Jobs, func(job *model.Job) bool {
		return c.After.Job(c.Namespace, job.ID) == nil && strings.HasPrefix(path, acl.OwnedVariables(job.ID))
	})
}

// reachesFurther looks for what the app's code could not reach before: other volumes, its machine, and more of the network.
func (c *Change) reachesFurther() string {
	history := HistoryOf(c.Before, c.Namespace, c.App)
	had := slices.Clone(history.Jobs)
	for _, r := range history.Records {
		for _, version := range r.Jobs {
			had = append(had, version.Job)
		}
	}
	var known []string
	for _, job := range had {
		known = slices.Concat(known, mounted(job), machineAccess(job))
	}
	for _, job := range seq.Select(c.jobs, c.writes) {
		for _, g := range job.TaskGroups {
			old := cmp.Or(c.was(job), &model.Job{}).Group(g.Name)
			if old != nil && !verdict.IsDatabase(job) && !reflect.DeepEqual(old.NetworkPolicy, g.NetworkPolicy) {
				return "what a change of the network policy of " + job.ID + " lets in or out"
			}
			for _, r := range g.VolumeRequests() {
				isFresh := r.Create && !r.IsCSI() && len(c.Before.VolumesNamed(c.Namespace, r.SourceFor(0))) == 0
				if !isFresh && !slices.Contains(known, r.SourceFor(0)) {
					return "what the app would write to the volume " + r.Source + ", which is not its own,"
				}
			}
		}
		for _, setting := range machineAccess(job) {
			if !slices.Contains(known, setting) {
				return fmt.Sprintf("what the app would do to its machine through %s", setting)
			}
		}
	}
	return ""
}

// machineAccess lists the settings through which a job's tasks reach their machine's files, devices or processes.
func machineAccess(job *model.Job) (settings []string) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			for _, take := range footprint.Of(tenancy.FootprintTask(g, t)).Takes {
				if !take.Implied && slices.Contains([]footprint.Kind{footprint.Machine, footprint.Paths, footprint.Devices, footprint.Processes}, take.Kind) {
					settings = append(settings, take.Setting)
				}
			}
		}
	}
	return settings
}

// changesAccess looks for an address that goes or gets another guard, or that is open beside guarded ones. A rollback leaves hosts as they are.
func (c *Change) changesAccess() string {
	before, after := c.guards(c.Before), c.guards(c.After)
	guarded := false
	for _, address := range seq.SortedKeys(before) {
		guarded = guarded || before[address] != ""
		if now, stays := after[address]; !stays {
			return "removing the route " + address
		} else if now != before[address] {
			return "a change of who reaches " + address
		}
	}
	for _, address := range seq.SortedKeys(after) {
		if _, had := before[address]; guarded && !had && after[address] == "" {
			return "serving " + address + " to everybody, beside routes that admit only some,"
		}
	}
	return ""
}

// opensOthers looks for a new route to the service, or at the host, of another app that admits only some.
func (c *Change) opensOthers() string {
	own := apps.Of(c.After.JobsIn(c.Namespace), c.App).Jobs
	guarded := slices.Collect(seq.Filter(c.After.ServedRoutes(), func(e *routing.Entry) bool {
		return e.Namespace == c.Namespace && e.Route.Guarded() && !slices.ContainsFunc(own, func(job *model.Job) bool { return job.ID == e.JobID })
	}))
	for _, job := range own {
		for e := range c.After.RoutesOfJob(job.Namespace, job.ID) {
			isOld := seq.Any(c.Before.RoutesOfJob(job.Namespace, job.ID), func(old *routing.Entry) bool {
				return old.Host == e.Host && old.Route.Path == e.Route.Path && old.Service == e.Service
			})
			other := seq.Find(slices.Values(guarded), func(other *routing.Entry) bool { return other.Host == e.Host || other.Service == e.Service })
			if !isOld && other != nil {
				return "serving " + e.Host + e.Route.Path + " with the host or service of " + other.JobID + ", which admits only some,"
			}
		}
	}
	return ""
}

// guards returns for each address of the app a text that stands for whom it admits, which is "" for everybody.
func (c *Change) guards(snap *state.Snapshot) map[string]string {
	all := map[string]string{}
	for _, job := range apps.Of(snap.JobsIn(c.Namespace), c.App).Jobs {
		for e := range snap.RoutesOfJob(job.Namespace, job.ID) {
			var text []byte
			if r := e.Route; r.Guarded() {
				text, _ = json.Marshal([]any{r.Login, r.BasicAuth, r.ForwardAuth, r.Allow}) // these are plain data
			}
			all[e.Host+e.Route.Path] = string(text)
		}
	}
	return all
}

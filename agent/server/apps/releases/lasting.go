package releases

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/verdict"
)

// Lasting describes an effect of an agent's release that no rollback would take back. It returns "" if there is none, or for a person's.
// items is that of effects.Write.
func (c *Change) Lasting(items func(*model.SealedVariable) map[string]string) string {
	if !c.ByAgent {
		return ""
	}
	write := &effects.Write{Before: c.Before, After: c.After, Namespace: c.Namespace, App: c.App, Paths: c.paths, Items: items}
	return cmp.Or(write.Lasting(), c.reachesFurther(), c.changesAccess(), c.opensOthers())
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
			for _, take := range footprint.Of(g.FootprintOf(t)).Takes {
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
	before, after := effects.Guards(c.Before, c.Namespace, c.App), effects.Guards(c.After, c.Namespace, c.App)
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
	own := c.After.Target(c.Namespace, c.App).Jobs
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

package fsm

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/routing"
)

// A route leads to all instances of its service, also to those of groups and jobs that do not have the route themselves.

// requireLoginBackends checks a job against the logins of its namespace, and the namespace's jobs against its own logins.
// The job need not be stored yet.
func (x *tx) requireLoginBackends(job *model.Job) error {
	for e := range x.LoginRoutes(job.Namespace) {
		if e.JobID == job.ID {
			continue
		}
		if err := checkLoginBackend(&x.Snapshot, e, job); err != nil {
			return err
		}
	}
	for _, e := range routing.Blocks(job) {
		if e.Route.Login == nil || e.Route.Closed != "" || !routing.Publishes(job) {
			continue
		}
		e.Namespace, e.Host = job.Namespace, cmp.Or(e.Host, "job "+strconv.Quote(job.ID))
		others := seq.Select(slices.Collect(x.JobsIn(job.Namespace)), func(other *model.Job) bool { return other.ID != job.ID })
		for _, backend := range append(others, job) {
			if err := checkLoginBackend(&x.Snapshot, e, backend); err != nil {
				return err
			}
		}
	}
	return nil
}

// CheckLoginBackends fails if a route of a namespace has a login, and leads to instances that can be reached without it.
func CheckLoginBackends(snap *state.Snapshot, namespace string) error {
	for e := range snap.LoginRoutes(namespace) {
		for job := range snap.JobsIn(namespace) {
			if err := checkLoginBackend(snap, e, job); err != nil {
				return err
			}
		}
	}
	return nil
}

func checkLoginBackend(snap *state.Snapshot, e *routing.Entry, job *model.Job) error {
	if job.Stop {
		return nil
	}
	isOpen := func(g *model.TaskGroup, port string) bool { return apps.Exposes(job, g, port) }
	if !follows(snap, loginsAllowDynamicPorts) {
		isOpen = apps.Publishes
	}
	for _, g := range job.TaskGroups {
		owner, found := backendIn(snap, e, job, g)
		switch {
		case !found:
		case apps.OutsideBridge(g, owner) != nil:
			return model.Errorf(model.CodeInvalid, "the login of %s leads to service %q of job %q, which is not on the bridge network, so anybody "+
				"gets past the login by connecting to its port. Put it on the bridge network, or take it out of the service", e.Host, e.Service, job.ID)
		case isOpen(g, apps.ListensAt(g, e.Port)) && !repos.IsSealed(snap.Namespace(job.Namespace)):
			return model.Errorf(model.CodeInvalid, "the login of %s leads to service %q of job %q, which publishes that port on its node, where "+
				"anybody gets past the login. Remove the published port, or take the job out of the service", e.Host, e.Service, job.ID)
		}
	}
	return nil
}

// backendIn reports whether a route leads to a group, by its job's services or by the labels that one of its pods has now.
// owner is set if the service is that of one task.
func backendIn(snap *state.Snapshot, e *routing.Entry, job *model.Job, g *model.TaskGroup) (owner *model.Task, found bool) {
	for t, s := range g.EachService {
		if name, _ := job.ServiceName(g, t, s); name == e.Service && s.PortLabel == e.Port {
			return t, true
		}
	}
	isTarget := func(s model.PodService) bool { return s.Name == e.Service && strconv.Itoa(s.Target) == e.Port }
	return nil, snap.KubeService(e.Namespace, e.Service) != nil && seq.Any(snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool {
		return a.TaskGroup == g.Name && !a.Terminal() && a.Pod != nil && slices.ContainsFunc(a.Pod.Services, isTarget)
	})
}

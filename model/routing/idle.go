package routing

import "github.com/steppe-project/steppe/model"

// Group identifies a task group that is started on demand by requests.
type Group struct {
	Namespace, JobID, Name string
}

// MayIdle reports whether a group may be scaled to zero while it gets no requests, and restarted by the next one. It is false
// if an operator has stopped the group or scaled it to 0. The job and the group may be nil.
func MayIdle(j *model.Job, g *model.TaskGroup) bool {
	return Publishes(j) && g != nil && g.Count > 0 && g.IdleTime() > 0
}

// SetIdleGroup sets IdleGroup and IdleTime from the entry's job.
func (e *Entry) SetIdleGroup(j *model.Job) {
	for _, g := range j.TaskGroups {
		if e.Route.Redirect == nil && MayIdle(j, g) && Provides(j, g, e.Service) {
			e.IdleGroup = g.Name
			e.IdleTime = g.IdleTime()
			return
		}
	}
}

package alloc

import "github.com/steppe-project/steppe/model"

// role is a task's place in the life of its group.
type role uint8

const (
	roleMain role = iota
	rolePrestart
	rolePrestartSidecar
	rolePoststart
	rolePoststartSidecar
	rolePoststop
)

// roleOf reads the lifecycle block.
func roleOf(t *model.Task) role {
	if t.Lifecycle == nil {
		return roleMain
	}
	switch t.Lifecycle.Hook {
	case model.HookPrestart:
		if t.Lifecycle.Sidecar {
			return rolePrestartSidecar
		}
		return rolePrestart
	case model.HookPoststart:
		if t.Lifecycle.Sidecar {
			return rolePoststartSidecar
		}
		return rolePoststart
	case model.HookPoststop:
		return rolePoststop
	}
	return roleMain
}

// inTurn tells whether a task waits for earlier prestart tasks, as an init container does.
func (t *coreTask) inTurn() bool { return t.task.Meta["steppe.ordered"] == "true" }

func (r role) sidecar() bool { return r == rolePrestartSidecar || r == rolePoststartSidecar }

// endsBefore tells whether a task has ended for good when one of the later role runs.
func (r role) endsBefore(later role) bool {
	switch later {
	case rolePoststop:
		return r != rolePoststop
	case roleMain, rolePoststart, rolePoststartSidecar:
		return r == rolePrestart
	}
	return false
}

// restartsOnSuccess tells whether an end with exit code 0 is one too soon:
// services and sidecars are meant to stay.
func (r role) restartsOnSuccess(jobType string) bool {
	if r.sidecar() {
		return true
	}
	return r == roleMain && (jobType == model.JobTypeService || jobType == model.JobTypeSystem)
}

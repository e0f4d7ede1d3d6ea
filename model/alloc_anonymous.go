package model

import "slices"

// HasAnonymousVolumes reports whether a task of the allocation has data that passes to its successor, which therefore starts only
// after its end.
func (a *Allocation) HasAnonymousVolumes() bool { return anyAnonymousVolumes(a.TaskStates) }

// HasAnonymousVolumes is like that of Allocation.
func (u *AllocUpdate) HasAnonymousVolumes() bool { return anyAnonymousVolumes(u.TaskStates) }

func anyAnonymousVolumes(states map[string]*TaskState) bool {
	for _, t := range states {
		if t != nil && len(t.AnonymousVolumes) > 0 {
			return true
		}
	}
	return false
}

// HasAnonymousVolume reports whether a task of the allocation has an anonymous volume at a path.
func (a *Allocation) HasAnonymousVolume(path string) bool {
	for _, t := range a.TaskStates {
		if t != nil && slices.Contains(t.AnonymousVolumes, path) {
			return true
		}
	}
	return false
}

// WithoutAnonymousVolumes returns a copy of some task states that names no anonymous volumes.
func WithoutAnonymousVolumes(states map[string]*TaskState) map[string]*TaskState {
	out := make(map[string]*TaskState, len(states))
	for name, t := range states {
		if t != nil {
			t = new(*t)
			t.AnonymousVolumes = nil
		}
		out[name] = t
	}
	return out
}

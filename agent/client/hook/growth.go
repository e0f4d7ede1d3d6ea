package hook

import (
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// maxGrowth limits the bytes that interpolation may add to each of a task's meta, its env, and its other settings. Without it,
// a short job could refer to a large value a hundred thousand times. It is about Linux's limit on a program's arguments and
// environment together.
const maxGrowth = 2 << 20

var errGrowth = fmt.Errorf("filling in ${...} would add more than %d MiB to the task: pass large values in files, with a template block", maxGrowth>>20)

// Err returns the error that has disabled interpolation, if any.
func (e *Env) Err() error { return e.err }

// interpolatedParts collects the blocks whose strings are interpolated into one Task value, so that checkGrowth can
// scan them. The driver's config is checked where it is decoded.
func interpolatedParts(b *Build) *model.Task {
	t := b.Task
	parts := &model.Task{User: t.User, Artifacts: t.Artifacts, VolumeMounts: t.VolumeMounts, DispatchPayload: t.DispatchPayload}
	parts.Services = append(append(parts.Services, t.Services...), b.Group.Services...)
	parts.Resources = &model.Resources{Networks: b.Group.Networks}
	for _, template := range t.Templates {
		withoutText := *template
		withoutText.EmbeddedTmpl = ""
		parts.Templates = append(parts.Templates, &withoutText)
	}
	return parts
}

// checkGrowth adds up the sizes of the values that the ${...} references in parts would insert, before anything is
// replaced. It scans the msgpack encoding, which contains every string verbatim, so that a newly added field cannot
// be missed.
func (e *Env) checkGrowth(parts *model.Task) {
	if e.err != nil {
		return
	}
	encoded, err := parts.MarshalMsg(nil)
	if err != nil {
		e.err = err
		return
	}
	growth := 0
	for reference := range strings.SplitSeq(string(encoded), "${") {
		name, _, _ := strings.Cut(reference, "}")
		value, _ := e.Lookup(name)
		growth += len(value)
	}
	if growth > maxGrowth {
		e.err = errGrowth
	}
}

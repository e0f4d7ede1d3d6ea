package replace

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

// WithSizes returns a copy of the job from, in which a group has those sizes of the job to that can change under running tasks. If no
// other difference replaces the instances, then those whose nodes have the room and the means can stay. resized lists the tasks that
// their nodes would have to resize. Both jobs must have the group.
func WithSizes(from, to *model.Job, group string) (job *model.Job, resized []*model.Task) {
	job = from.Copy()
	was, is := job.Group(group), to.Group(group)
	if is.Gang != nil || to.Meta[policy.DatabaseLabel] != "" { // a gang changes as a whole, and a database tunes itself at its start
		return job, nil
	}
	for i, t := range was.Tasks[:min(len(was.Tasks), len(is.Tasks))] {
		if next := is.Tasks[i]; takeSize(t, next, from, was) {
			resized = append(resized, next)
		}
	}
	if was.EphemeralDisk != nil && is.EphemeralDisk != nil {
		was.EphemeralDisk.SizeMB = is.EphemeralDisk.SizeMB
	}
	for name, v := range was.Volumes {
		if next := is.Volumes[name]; v != nil && next != nil && v.SizeMB > 0 {
			v.SizeMB = max(v.SizeMB, next.SizeMB)
		}
	}
	return job, resized
}

// takeSize gives a task the sizes of its next version, apart from those that it has read at its start. It reports whether any differs.
func takeSize(t, next *model.Task, job *model.Job, g *model.TaskGroup) bool {
	r, want := t.Resources, next.Resources
	sameLimit := equal(t.Config[model.ConfigMemoryLimit], next.Config[model.ConfigMemoryLimit])
	if r == nil || want == nil || sameLimit && equal(r, want) {
		return false
	}
	r.CPULimit, r.DiskMBps, r.NetworkMbits = want.CPULimit, want.DiskMBps, want.NetworkMbits
	if !reads(job, g, t, "NOMAD_CPU_LIMIT") {
		r.CPU = want.CPU
	}
	if reads(job, g, t, "NOMAD_MEMORY_") {
		return true
	}
	r.MemoryMB, r.MemoryMaxMB = want.MemoryMB, want.MemoryMaxMB
	if _, fromNode := t.Config[model.ConfigMemoryLimit].(string); fromNode || t.Config == nil {
		return true
	}
	delete(t.Config, model.ConfigMemoryLimit)
	if limit, has := next.Config[model.ConfigMemoryLimit]; has {
		t.Config[model.ConfigMemoryLimit] = limit
	}
	return true
}

// reads reports whether a task's settings or templates may use an environment variable. A template from a file could use any.
func reads(job *model.Job, g *model.TaskGroup, t *model.Task, variable string) bool {
	inTemplate := func(tmpl *model.Template) bool {
		return tmpl.SourcePath != "" || strings.Contains(tmpl.EmbeddedTmpl, variable)
	}
	return slices.ContainsFunc(t.Templates, inTemplate) || strings.Contains(fmt.Sprint(t.Config, t.Env, t.Meta, g.Meta, job.Meta), variable)
}

// withFirstCPULimit returns a task that has no CPU limit with that of its next version.
func withFirstCPULimit(t, next *model.Task) *model.Task {
	if t.Resources == nil || next.Resources == nil || t.Resources.CPULimit != 0 {
		return t
	}
	limited := *t
	limited.Resources = new(*t.Resources)
	limited.Resources.CPULimit = next.Resources.CPULimit
	return &limited
}

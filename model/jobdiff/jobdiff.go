// Package jobdiff compares two versions of a job field by field, and returns the result in the format that API
// clients expect. Like the rest of the model, it has no side effects.
//
//	Job ── TaskGroup ── Task       each has Fields: its attributes
//	  └──────┴───────────┴───────  and Objects: its blocks, which may nest
//
// Contract and invariants:
//
//   - Fields that only servers set (status, version, indexes, times) are ignored.
//   - Groups, tasks and labelled blocks are matched by name or label. Other blocks are matched if they are equal,
//     and the rest are reported as deleted and added.
//   - Equal inputs give equal outputs: everything is sorted by name.
//   - With context, unchanged fields are included with the type None.
//
// Example:
//
//	d := jobdiff.Of(old, job, true)
//	if d.Type == jobdiff.None { ... }
package jobdiff

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file jobdiff.go -o codec_gen.go -tests=false -io=false

// Types of a difference.
const (
	None    = "None"
	Added   = "Added"
	Deleted = "Deleted"
	Edited  = "Edited"
)

// Job is the diff between two versions of a job.
type Job struct {
	Type       string
	ID         string
	Fields     []*Field
	Objects    []*Object
	TaskGroups []*TaskGroup
}

// TaskGroup is the diff of one group. Updates counts the planned changes to its instances by kind, if they are
// known.
type TaskGroup struct {
	Type    string
	Name    string
	Fields  []*Field
	Objects []*Object
	Tasks   []*Task
	Updates map[string]uint64
}

// Task is the diff of one task. Annotations describe the effect on its instances.
type Task struct {
	Type        string
	Name        string
	Fields      []*Field
	Objects     []*Object
	Annotations []string
}

// Object is the diff of one block.
type Object struct {
	Type    string
	Name    string
	Fields  []*Field
	Objects []*Object
}

// Field is the diff of one value, as text. Durations are formatted as in job files.
type Field struct {
	Type        string
	Name        string
	Old         string
	New         string
	Annotations []string
}

// Of compares two versions of a job. Pass nil for a version that does not exist.
func Of(before, after *model.Job, context bool) *Job {
	w := walker{context}
	d := &Job{}
	for _, j := range []*model.Job{before, after} {
		if j != nil {
			d.ID = j.ID
		}
	}
	d.Fields, d.Objects = w.blocks(valueOf(before), valueOf(after))
	for _, p := range pair(groups(before), groups(after), func(g *model.TaskGroup) string { return g.Name }) {
		d.TaskGroups = append(d.TaskGroups, w.group(p.name, p.before, p.after))
	}
	changed := slices.ContainsFunc(d.TaskGroups, func(g *TaskGroup) bool { return g.Type != None })
	d.Type = kind(before != nil, after != nil, changed || differ(d.Fields, d.Objects))
	d.TaskGroups = keep(d.TaskGroups, func(g *TaskGroup) bool { return context || g.Type != None })
	return d
}

func groups(j *model.Job) []*model.TaskGroup {
	if j == nil {
		return nil
	}
	return j.TaskGroups
}

func tasks(g *model.TaskGroup) []*model.Task {
	if g == nil {
		return nil
	}
	return g.Tasks
}

func (w walker) group(name string, before, after *model.TaskGroup) *TaskGroup {
	d := &TaskGroup{Name: name}
	d.Fields, d.Objects = w.blocks(valueOf(before), valueOf(after))
	for _, p := range pair(tasks(before), tasks(after), func(t *model.Task) string { return t.Name }) {
		d.Tasks = append(d.Tasks, w.task(p.name, p.before, p.after))
	}
	changed := slices.ContainsFunc(d.Tasks, func(t *Task) bool { return t.Type != None })
	d.Type = kind(before != nil, after != nil, changed || differ(d.Fields, d.Objects))
	d.Tasks = keep(d.Tasks, func(t *Task) bool { return w.context || t.Type != None })
	return d
}

func (w walker) task(name string, before, after *model.Task) *Task {
	d := &Task{Name: name}
	d.Fields, d.Objects = w.blocks(valueOf(before), valueOf(after))
	d.Type = kind(before != nil, after != nil, differ(d.Fields, d.Objects))
	return d
}

// kind returns the diff type of something, given whether it exists before and after, and whether it changed.
func kind(before, after, changed bool) string {
	switch {
	case before && !after:
		return Deleted
	case after && !before:
		return Added
	case changed:
		return Edited
	}
	return None
}

func differ(fields []*Field, objects []*Object) bool {
	return slices.ContainsFunc(fields, func(f *Field) bool { return f.Type != None }) ||
		slices.ContainsFunc(objects, func(o *Object) bool { return o.Type != None })
}

func keep[T any](list []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(list, func(t T) bool { return !wanted(t) })
}

// pairOf holds the old and the new item with a given name. Either may be nil.
type pairOf[T any] struct {
	name          string
	before, after *T
}

// pair matches old and new items by name, and returns the pairs sorted by name.
func pair[T any](before, after []*T, name func(*T) string) []pairOf[T] {
	byName := make(map[string]*pairOf[T])
	at := func(n string) *pairOf[T] {
		if byName[n] == nil {
			byName[n] = &pairOf[T]{name: n}
		}
		return byName[n]
	}
	for _, t := range before {
		at(name(t)).before = t
	}
	for _, t := range after {
		at(name(t)).after = t
	}
	out := make([]pairOf[T], 0, len(byName))
	for _, p := range byName {
		out = append(out, *p)
	}
	slices.SortFunc(out, func(a, b pairOf[T]) int { return strings.Compare(a.name, b.name) })
	return out
}

// order sorts fields and objects as they are shown.
func order(fields []*Field, objects []*Object) {
	slices.SortFunc(fields, func(a, b *Field) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Old, b.Old), strings.Compare(a.New, b.New))
	})
	slices.SortStableFunc(objects, func(a, b *Object) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), rank(a.Type)-rank(b.Type))
	})
}

// rank orders diff types so that a deleted item comes before the one added in its place.
func rank(kind string) int { return slices.Index([]string{None, Edited, Deleted, Added}, kind) }

// EachField passes all fields of the diff to visit.
func (d *Job) EachField(visit func(*Field)) {
	var within func([]*Field, []*Object)
	within = func(fields []*Field, objects []*Object) {
		for _, f := range fields {
			visit(f)
		}
		for _, o := range objects {
			within(o.Fields, o.Objects)
		}
	}
	within(d.Fields, d.Objects)
	for _, g := range d.TaskGroups {
		within(g.Fields, g.Objects)
		for _, t := range g.Tasks {
			within(t.Fields, t.Objects)
		}
	}
}

package jobdiff

import (
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Annotations that describe the effect of a change on a group's instances. Existing clients expect these texts.
const (
	ForcesCreate  = "forces create"
	ForcesDestroy = "forces destroy"
	ForcesInPlace = "forces in-place update"
	ForcesReplace = "forces create/destroy update"
)

// Annotate adds a plan's update counts to each group, and marks changed counts and tasks with their effect.
func (d *Job) Annotate(updates map[string]*model.DesiredUpdates) {
	for _, g := range d.TaskGroups {
		u := updates[g.Name]
		if u == nil {
			continue
		}
		g.count(u)
		for _, f := range g.Fields {
			f.annotate()
		}
		for _, t := range g.Tasks {
			if t.Type == None || g.Type == Added || g.Type == Deleted {
				continue
			}
			switch {
			case u.DestructiveUpdate > 0 || u.Canary > 0:
				t.Annotations = []string{ForcesReplace}
			case u.InPlaceUpdate > 0:
				t.Annotations = []string{ForcesInPlace}
			case u.Ignore > 0: // replaced in a later step, after the new instances have started
				t.Annotations = []string{ForcesReplace}
			}
		}
	}
}

func (g *TaskGroup) count(u *model.DesiredUpdates) {
	for name, n := range map[string]uint64{
		"ignore": u.Ignore, "create": u.Place, "migrate": u.Migrate, "destroy": u.Stop, "canary": u.Canary,
		"in-place update": u.InPlaceUpdate, "create/destroy update": u.DestructiveUpdate, "preemptions": u.Preemptions,
		"reschedule now": u.RescheduleNow, "reschedule later": u.RescheduleLater,
	} {
		if n == 0 {
			continue
		}
		seq.Put(&g.Updates, name, n)
	}
}

// annotate marks a changed Count field as creating or destroying instances.
func (f *Field) annotate() {
	before, _ := strconv.Atoi(f.Old)
	after, _ := strconv.Atoi(f.New)
	switch {
	case f.Name != "Count" || before == after:
	case after > before:
		f.Annotations = []string{ForcesCreate}
	default:
		f.Annotations = []string{ForcesDestroy}
	}
}

// DropContext removes unchanged fields and blocks from the diff. An unchanged group keeps its entry, because its Updates say
// what happens to its instances.
func (d *Job) DropContext() {
	d.Fields, d.Objects = changes(d.Fields, d.Objects)
	for _, g := range d.TaskGroups {
		g.Fields, g.Objects = changes(g.Fields, g.Objects)
		g.Tasks = keep(g.Tasks, func(t *Task) bool { return t.Type != None })
		for _, t := range g.Tasks {
			t.Fields, t.Objects = changes(t.Fields, t.Objects)
		}
	}
}

func changes(fields []*Field, objects []*Object) ([]*Field, []*Object) {
	objects = keep(objects, func(o *Object) bool { return o.Type != None })
	for _, o := range objects {
		// Keep the name, so that users can tell which of several services or ports has changed.
		label := keep(slices.Clone(o.Fields), func(f *Field) bool { return f.Type == None && (f.Name == "Name" || f.Name == "Label") })
		o.Fields, o.Objects = changes(o.Fields, o.Objects)
		o.Fields = append(label, o.Fields...)
	}
	return keep(fields, func(f *Field) bool { return f.Type != None }), objects
}

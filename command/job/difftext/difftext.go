// Package difftext writes the difference between two versions of a job as people read it.
package difftext

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// Of is the text of a job's difference; verbose has what stays, too.
func Of(o *base.IO, j *jobdiff.Job, verbose bool) string {
	d := &text{o: o, verbose: verbose}
	d.job(j)
	return d.String()
}

type text struct {
	strings.Builder
	o       *base.IO
	verbose bool
}

// mark is the sign of a kind of difference.
func (d *text) mark(kind string) string {
	switch kind {
	case jobdiff.Added:
		return d.o.Paint(base.Green, "+")
	case jobdiff.Deleted:
		return d.o.Paint(base.Red, "-")
	case jobdiff.Edited:
		return d.o.Paint(base.Yellow, "+/-")
	}
	return " "
}

func (d *text) line(depth int, kind, format string, args ...any) {
	fmt.Fprintf(d, "%s%s %s\n", strings.Repeat("  ", depth), d.mark(kind), base.Clean(fmt.Sprintf(format, args...)))
}

func (d *text) job(j *jobdiff.Job) {
	d.line(0, j.Type, "Job: %q", j.ID)
	d.inner(1, j.Type, j.Fields, j.Objects)
	for _, g := range j.TaskGroups {
		d.line(0, g.Type, "Task Group: %q%s", g.Name, updates(g.Updates))
		d.inner(1, g.Type, g.Fields, g.Objects)
		for _, t := range g.Tasks {
			if t.Type != jobdiff.None || d.verbose {
				d.line(1, t.Type, "Task: %q%s", t.Name, notes(t.Annotations))
				d.inner(2, t.Type, t.Fields, t.Objects)
			}
		}
	}
}

// inner is the body of a job, group or task. Of what is added or removed as a whole
// its name is enough, unless -verbose asks for more.
func (d *text) inner(depth int, kind string, fields []*jobdiff.Field, objects []*jobdiff.Object) {
	if kind == jobdiff.Edited || d.verbose {
		d.body(depth, fields, objects)
	}
}

// body writes fields, then blocks.
func (d *text) body(depth int, fields []*jobdiff.Field, objects []*jobdiff.Object) {
	for _, f := range fields {
		switch {
		case f.Type == jobdiff.None && !d.verbose && (depth == 1 || f.Name != "Name" && f.Name != "Label"): // a block keeps its name
		case f.Type == jobdiff.Edited:
			d.line(depth, f.Type, "%s: %q => %q%s", f.Name, f.Old, f.New, notes(f.Annotations))
		case f.Type == jobdiff.Deleted:
			d.line(depth, f.Type, "%s: %q%s", f.Name, f.Old, notes(f.Annotations))
		default:
			d.line(depth, f.Type, "%s: %q%s", f.Name, f.New, notes(f.Annotations))
		}
	}
	for _, o := range objects {
		if o.Type != jobdiff.None || d.verbose {
			d.line(depth, o.Type, "%s {", o.Name)
			d.body(depth+1, o.Fields, o.Objects)
			d.WriteString(strings.Repeat("  ", depth) + "  }\n")
		}
	}
}

func notes(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " (" + strings.Join(list, ", ") + ")"
}

// updates says what is done to a group's instances.
func updates(counts map[string]uint64) string {
	var list []string
	for _, what := range base.Keys(counts) {
		list = append(list, fmt.Sprintf("%d %s", counts[what], what))
	}
	slices.Sort(list)
	return notes(list)
}

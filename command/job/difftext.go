package job

import (
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// diffText formats a job diff. With verbose it includes unchanged fields.
func diffText(o *base.IO, j *jobdiff.Job, verbose bool) string {
	d := &diffWriter{o: o, verbose: verbose}
	d.job(j)
	return d.String()
}

type diffWriter struct {
	strings.Builder
	o       *base.IO
	verbose bool
}

// mark returns the coloured sign for a kind of diff, such as + or -.
func (d *diffWriter) mark(kind string) string {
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

func (d *diffWriter) line(depth int, kind, format string, args ...any) {
	fmt.Fprintf(d, "%s%s %s\n", strings.Repeat("  ", depth), d.mark(kind), base.Clean(fmt.Sprintf(format, args...)))
}

func (d *diffWriter) job(j *jobdiff.Job) {
	d.line(0, j.Type, "Job: %q", j.ID)
	d.inner(1, j.Type, j.Fields, j.Objects)
	for _, g := range j.TaskGroups {
		d.line(0, g.Type, "Task Group: %q%s", g.Name, diffUpdates(g.Updates))
		d.inner(1, g.Type, g.Fields, g.Objects)
		for _, t := range g.Tasks {
			if t.Type != jobdiff.None || d.verbose {
				d.line(1, t.Type, "Task: %q%s", t.Name, diffNotes(t.Annotations))
				d.inner(2, t.Type, t.Fields, t.Objects)
			}
		}
	}
}

// inner writes the body of a job, group or task. One that is added or removed as a whole is shown by name only,
// unless -verbose is set.
func (d *diffWriter) inner(depth int, kind string, fields []*jobdiff.Field, objects []*jobdiff.Object) {
	if kind == jobdiff.Edited || d.verbose {
		d.body(depth, fields, objects)
	}
}

// body writes fields, then blocks.
func (d *diffWriter) body(depth int, fields []*jobdiff.Field, objects []*jobdiff.Object) {
	for _, f := range fields {
		switch {
		case f.Type == jobdiff.None && !d.verbose && (depth == 1 || f.Name != "Name" && f.Name != "Label"): // always show a nested block's name
		case f.Type == jobdiff.Edited:
			d.line(depth, f.Type, "%s: %q => %q%s", f.Name, f.Old, f.New, diffNotes(f.Annotations))
		case f.Type == jobdiff.Deleted:
			d.line(depth, f.Type, "%s: %q%s", f.Name, f.Old, diffNotes(f.Annotations))
		default:
			d.line(depth, f.Type, "%s: %q%s", f.Name, f.New, diffNotes(f.Annotations))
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

func diffNotes(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return " (" + strings.Join(list, ", ") + ")"
}

// diffUpdates formats the planned update counts of a group.
func diffUpdates(counts map[string]uint64) string {
	list := seq.Map(seq.SortedKeys(counts), func(what string) string { return fmt.Sprintf("%d %s", counts[what], what) })
	slices.Sort(list)
	return diffNotes(list)
}

// Package deployment implements the commands for deployments, and how one is shown.
package deployment

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Table prints deployments as rows. If there are none, it prints the message in the argument empty.
func Table(o *base.IO, list []*model.Deployment, empty string, verbose bool) {
	var rows [][]string
	for _, d := range list {
		rows = append(rows, []string{
			base.ShortID(d.ID, verbose), d.JobID, d.Namespace, strconv.FormatUint(d.JobVersion, 10), d.Status, base.Ago(d.CreateTime), d.StatusDescription,
		})
	}
	o.TableOr(empty, []string{"ID", "Job ID", "Namespace", "Version", "Status", "Created", "Description"}, rows)
}

// Show prints a deployment with its groups.
func Show(o *base.IO, d *model.Deployment, verbose bool) {
	o.Fields(
		"ID", base.ShortID(d.ID, verbose), "Job ID", d.JobID, "Job Version", strconv.FormatUint(d.JobVersion, 10),
		"Namespace", d.Namespace, "Status", d.Status, "Description", d.StatusDescription,
	)
	o.Title("Groups")
	Groups(o, d)
}

// Groups prints a row for each group of a deployment.
func Groups(o *base.IO, d *model.Deployment) {
	rows := rows(d)
	o.Table(rows[0], rows[1:])
}

// rows returns a header and a row for each group. Canary and revert columns appear only if the deployment uses
// them.
func rows(d *model.Deployment) [][]string {
	canaries, reverts := false, false
	for _, s := range d.TaskGroups {
		canaries, reverts = canaries || s.DesiredCanaries > 0, reverts || s.AutoRevert
	}
	header := []string{"Task Group"}
	if reverts {
		header = append(header, "Auto Revert")
	}
	if canaries {
		header = append(header, "Promoted", "Canaries")
	}
	out := [][]string{append(header, "Desired", "Placed", "Healthy", "Unhealthy", "Progress Deadline")}
	for _, name := range d.GroupNames() {
		s := d.TaskGroups[name]
		row := []string{name}
		if reverts {
			row = append(row, base.YesNo(s.AutoRevert))
		}
		if canaries {
			promoted := base.YesNo(s.Promoted)
			if s.DesiredCanaries == 0 {
				promoted = "-"
			}
			row = append(row, promoted, strconv.Itoa(s.DesiredCanaries))
		}
		deadline := "none"
		if !s.RequireProgressBy.IsZero() {
			deadline = base.Time(s.RequireProgressBy)
		}
		out = append(out,
			append(row, strconv.Itoa(s.DesiredTotal), strconv.Itoa(placed(s)), strconv.Itoa(s.HealthyAllocs), strconv.Itoa(s.UnhealthyAllocs), deadline))
	}
	return out
}

// barWidth is how many characters a group's bar has.
const barWidth = 10

// Lines returns what a terminal shows of a deployment: a bar for each group.
func Lines(d *model.Deployment, now time.Time) []base.Line {
	width := 0
	for _, name := range d.GroupNames() {
		width = max(width, len(base.Clean(name)))
	}
	var out []base.Line
	for _, name := range d.GroupNames() {
		s := d.TaskGroups[name]
		l := base.Line{Text: fmt.Sprintf("%-*s  ", width, base.Clean(name)), Tail: progress(s, now), Color: base.Yellow}
		switch {
		case s.UnhealthyAllocs > 0:
			l.Color = base.Red
		case s.Done():
			l.Color = base.Green
		}
		out = append(out, l)
	}
	return out
}

// progress returns a group's bar and counts.
func progress(s *model.DeploymentState, now time.Time) string {
	want := max(s.DesiredTotal, 1)
	if s.NeedsPromotion() {
		want = s.DesiredCanaries
	}
	full := min(barWidth, max(s.HealthyAllocs, 0)*barWidth/want)
	return "[" + strings.Repeat("#", full) + strings.Repeat(".", barWidth-full) + "] " + Counts(s, now)
}

// Counts describes a group's progress. If now is zero, the progress deadline is left out.
func Counts(s *model.DeploymentState, now time.Time) string {
	text := fmt.Sprintf("%d of %d healthy, %d placed", s.HealthyAllocs, s.DesiredTotal, placed(s))
	if s.NeedsPromotion() {
		text = fmt.Sprintf("%d canaries of %d, %d healthy", len(s.PlacedCanaries), s.DesiredCanaries, s.HealthyAllocs)
	}
	if s.UnhealthyAllocs > 0 {
		text += fmt.Sprintf(", %d unhealthy", s.UnhealthyAllocs)
	}
	if left := s.RequireProgressBy.Sub(now); !now.IsZero() && !s.RequireProgressBy.IsZero() && !s.Done() && left > 0 {
		text += ", " + base.Age(left.Round(time.Second)) + " left"
	}
	return text
}

// placed caps PlacedAllocs at the desired total, because it also counts replacements.
func placed(s *model.DeploymentState) int { return min(s.PlacedAllocs, s.DesiredTotal) }

package top

import (
	"fmt"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"charm.land/lipgloss/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

const (
	// Lines around the content: a list has the title and column headers above it, and a message and key hints below. A pane has
	// no column headers.
	listFrame = 4
	paneFrame = 3
	minWidth  = 20
	minHeight = listFrame + 1
	// tabsWidth is the minimum terminal width at which the title bar also shows the names of the other lists.
	tabsWidth = 70
	// marker points to the selected row, so that it is visible even on terminals without highlighting.
	marker   = "> "
	noMarker = "  "
	// noticeable is the update delay at which the title starts to show the delay.
	noticeable = 2 * time.Second
)

type styles struct{ plain, strong, faint, selected, accent, good, waiting, bad lipgloss.Style }

// newStyles uses the terminal's own palette, which suits its background.
func newStyles(colored bool) styles {
	plain := lipgloss.NewStyle()
	st := styles{plain: plain, strong: plain.Bold(true), faint: plain.Faint(true),
		selected: plain.Reverse(true), accent: plain.Bold(true), bad: plain.Bold(true)}
	if colored {
		st.accent = st.accent.Foreground(lipgloss.Cyan)
		st.good = plain.Foreground(lipgloss.Green)
		st.waiting = plain.Foreground(lipgloss.Yellow)
		st.bad = st.bad.Foreground(lipgloss.Red)
	}
	return st
}

func (st styles) status(word string) lipgloss.Style {
	first, _, _ := strings.Cut(word, " ")
	switch {
	case word == model.ClientRunning || word == model.NodeStatusReady:
		return st.good
	case slices.Contains([]string{standing.Failed, standing.Restarting, standing.Lost, model.NodeStatusDown}, first):
		return st.bad
	case slices.Contains([]string{standing.Complete, standing.Stopped, standing.Idle}, first):
		return st.faint
	}
	return st.waiting
}

func (s *screen) listHeight() int { return max(1, s.height-listFrame) }
func (s *screen) paneHeight() int { return max(1, s.height-paneFrame) }
func (s *screen) layout() []int   { return s.data.table.layout(s.width - len(marker)) }

// View implements tea.Model.
func (s *screen) View() tea.View {
	v := tea.NewView(s.render())
	v.AltScreen = true
	return v
}

func (s *screen) render() string {
	if s.width < minWidth || s.height < minHeight {
		return cut("Window too small", s.width)
	}
	lines := []string{s.title()}
	if s.pane != nil {
		lines = append(lines, s.pane.visible(s.width, s.paneHeight())...)
	} else {
		lines = append(lines, s.list()...)
	}
	// A long question or error covers the last rows.
	footer := append(s.message(), s.keys())
	lines = append(lines, make([]string, s.height)...)
	lines = append(lines[:s.height-len(footer)], footer...)
	for i := range lines {
		lines[i] = cut(lines[i], s.width)
	}
	return strings.Join(lines, "\n")
}

// title draws the title bar. The left side shows the names of the lists, or the command running in the pane. The right side
// shows how fresh the data is.
func (s *screen) title() string {
	left := s.tabs()
	if s.pane != nil {
		left = s.styles.accent.Render(s.pane.title)
	}
	state := s.state()
	return fit(left, s.width-width(state)-1, false) + " " + state
}

func (s *screen) tabs() string {
	var parts []string
	for k, name := range kindNames {
		label := strings.ToUpper(name[:1]) + name[1:]
		if s.scope.of == "" {
			label = fmt.Sprintf("[%d] %s", k+1, label)
		}
		if kind(k) == s.scope.kind {
			parts = append(parts, s.styles.accent.Render(label+s.extent()))
		} else if s.offers(kind(k)) && s.scope.of == "" && s.width >= tabsWidth {
			parts = append(parts, s.styles.faint.Render(label))
		}
	}
	if namespace := s.feed.client().Config().Namespace; namespace != "" && s.scope.kind != nodes && s.scope.of == "" {
		parts = append(parts, "namespace "+clean(namespace))
	}
	if s.filter != "" {
		parts = append(parts, "/"+clean(s.filter))
	}
	return strings.Join(parts, "  ")
}

// extent describes the scope of the current list, and its number of rows.
func (s *screen) extent() string {
	text := ""
	if s.scope.of != "" {
		text = " of " + s.scope.of
	}
	switch {
	case s.data.table == nil:
		return text
	case s.filter != "":
		return fmt.Sprintf("%s (%d of %d)", text, len(s.rows), len(s.data.table.rows))
	}
	return fmt.Sprintf("%s (%d)", text, len(s.rows))
}

func (s *screen) state() string {
	at := s.data.at.Format(time.TimeOnly)
	switch p := s.pane; {
	case s.denied():
		return s.styles.bad.Render("NO ACCESS")
	case s.problem != nil:
		return s.styles.bad.Render("NOT CURRENT")
	case p != nil && !p.ended.IsZero() && p.code == 1:
		return s.styles.bad.Render("failed at " + p.ended.Format(time.TimeOnly))
	case p != nil && p.logsOf != nil && !p.ended.IsZero():
		return "ended at " + p.ended.Format(time.TimeOnly)
	case p != nil && p.logsOf != nil && !p.follow:
		return s.styles.waiting.Render("paused")
	case p != nil && !p.ended.IsZero():
		return "as of " + p.ended.Format(time.TimeOnly)
	case p != nil || s.data.table == nil:
		return ""
	case s.data.leaderless:
		return s.styles.bad.Render("NO LEADER: may be old")
	case s.data.rest >= noticeable:
		return fmt.Sprintf("as of %s, every %s", at, s.data.rest.Round(time.Second))
	}
	return s.styles.good.Render("live") + " " + at
}

// list draws the column headings and only the rows that are visible.
func (s *screen) list() []string {
	if len(s.rows) == 0 {
		return []string{"", noMarker + s.whyEmpty()}
	}
	t, widths := s.data.table, s.layout()
	heads := make([]cell, len(t.columns))
	for i, c := range t.columns {
		heads[i].text = strings.ToUpper(c.title)
	}
	if t.descends(s.order) {
		heads[s.order.column].text += "↓"
	} else {
		heads[s.order.column].text += "↑"
	}
	lines := []string{s.styles.strong.Render(noMarker + s.line(heads, widths, nil))}
	for i, r := range s.rows[s.offset:min(len(s.rows), s.offset+s.listHeight())] {
		switch {
		case s.problem != nil:
			lines = append(lines, s.styles.faint.Render(noMarker+s.line(r.cells, widths, nil)))
		case s.offset+i == s.cursor:
			lines = append(lines, s.styles.selected.Render(fit(marker+s.line(r.cells, widths, nil)+r.standing.Cause, s.width, false)))
		default:
			status := s.styles.status(r.standing.Word)
			lines = append(lines, noMarker+s.line(r.cells, widths, &status)+r.standing.Cause)
		}
	}
	return lines
}

// line joins the cells of a row. status is the style for the status column, or nil.
func (s *screen) line(cells []cell, widths []int, status *lipgloss.Style) string {
	var b strings.Builder
	for i, c := range cells {
		if widths[i] == 0 {
			continue
		}
		text := fit(c.text, widths[i], s.data.table.columns[i].numeric)
		if i == statusColumn && status != nil {
			text = status.Render(text)
		}
		b.WriteString(text + strings.Repeat(" ", gap))
	}
	return b.String()
}

func (s *screen) whyEmpty() string {
	switch {
	case s.problem != nil:
		return ""
	case s.data.table == nil:
		return "Loading…"
	case len(s.data.table.rows) > 0:
		return "Nothing matches the filter. Esc clears it."
	case s.unknownNamespace() != "":
		return s.unknownNamespace()
	case s.scope == scope{kind: jobs}:
		return "No jobs. To start one: steppe run nginx -p 8080:80"
	}
	return "No " + kindNames[s.scope.kind] + "."
}

// unknownNamespace returns a notice if the listed namespace is not among those that the token can see, and "" otherwise.
func (s *screen) unknownNamespace() string {
	name := s.feed.client().Config().Namespace
	switch {
	case name == "" || name == "*" || s.scope.kind == nodes || s.scope.of != "" || s.may == nil || len(s.may.Namespaces[name]) > 0:
		return ""
	case s.may.Management:
		return fmt.Sprintf("There is no namespace %q. See: steppe namespace list", name)
	}
	return fmt.Sprintf("There is no namespace %q, or your token may not see it.", name)
}

// fate returns a notice if the job or instance whose logs a pane shows has ended, and otherwise "".
func (s *screen) fate() string {
	p := s.pane
	if p.logsOf == nil {
		return ""
	}
	if s.scope.kind == instances && s.data.table != nil {
		live := slices.DeleteFunc(s.data.table.namesakes(p.logsOf), func(r *row) bool { return r.ended })
		if !hasRow(live, p.logsOf) {
			text := "Instance " + base.ShortID(p.logsOf.id, false) + " has ended"
			if i := slices.IndexFunc(live, func(r *row) bool { return !hasRow(p.peers, r) }); i >= 0 {
				text += ", and was replaced by " + base.ShortID(live[i].id, false)
			}
			return text + "."
		}
	}
	if !p.ended.IsZero() && p.code == base.ExitOK {
		return "The tasks have ended, so no more output will come."
	}
	return ""
}

func hasRow(rows []*row, r *row) bool {
	return slices.ContainsFunc(rows, func(other *row) bool { return other.key == r.key })
}

// message returns the lines shown above the key help at the bottom of the screen. It returns at least one line.
func (s *screen) message() []string {
	text, style := "", s.styles.plain
	switch r := s.current(); {
	case s.prompt != nil:
		text, style = s.prompt.String(), s.styles.strong
	case s.notice != "":
		text, style = s.notice, s.styles.waiting
	case s.denied():
		text, style = s.problem.Error()+". Press t to use another token.", s.styles.bad
	case s.problem != nil && s.data.table != nil:
		text, style = fmt.Sprintf("The list is from %s. Trying again: %v", s.data.at.Format(time.TimeOnly), s.problem), s.styles.bad
	case s.problem != nil:
		text, style = "Trying again: "+s.problem.Error(), s.styles.bad
	case s.pane != nil:
		text, style = s.fate(), s.styles.waiting
	case r != nil && r.standing.Cause != "":
		return []string{r.standing.Cause}
	case s.data.unmeasured != nil:
		text, style = "CPU and memory are unknown: "+s.data.unmeasured.Error(), s.styles.waiting
	}
	lines := strings.Split(ansi.WrapWc(clean(text), s.width, ""), "\n")
	lines = lines[:min(len(lines), s.height-2)]
	for i := range lines {
		lines[i] = style.Render(lines[i])
	}
	return lines
}

// String returns the question with the answer so far.
func (p *prompt) String() string {
	switch {
	case p.confirm:
		return p.label
	case p.choices != nil:
		return fmt.Sprintf("%s < %s > %d of %d", p.label, p.text, slices.Index(p.choices, p.text)+1, len(p.choices))
	case p.secret:
		return p.label + " " + strings.Repeat("*", min(len(p.text), maxCell)) + "_"
	}
	return p.label + " " + p.text + "_"
}

// keys returns the key hints for the last line. If they do not fit, it drops entries, but keeps the last two.
func (s *screen) keys() string {
	hints := s.hints()
	for len(hints) > 2 && len(strings.Join(hints, "  ")) > s.width {
		hints = slices.Delete(hints, len(hints)-3, len(hints)-2)
	}
	for i, hint := range hints {
		key, what, _ := strings.Cut(hint, " ")
		hints[i] = s.styles.accent.Render(key) + " " + what
	}
	return strings.Join(hints, "  ")
}

func (s *screen) hints() []string {
	switch {
	case s.prompt != nil && s.prompt.confirm:
		return []string{"y yes", "n no"}
	case s.prompt != nil && s.prompt.choices != nil:
		return []string{"tab next", "enter choose", "esc cancel"}
	case s.prompt != nil:
		return []string{"enter accept", "esc cancel"}
	case s.pane != nil && s.pane.interrupts && s.pane.ended.IsZero():
		return []string{"esc restart no more instances, and go back"}
	case s.pane != nil && s.pane.follow:
		return []string{"up scroll back", "esc back"}
	case s.pane != nil:
		return []string{"up/down scroll", "G go to the end", "esc back"}
	}
	var hints []string
	if s.mayDrillDown() {
		hints = append(hints, "enter open")
	}
	if len(s.above) > 0 || s.filter != "" {
		hints = append(hints, "esc back")
	}
	for _, a := range actions {
		if s.refusal(a) == "" {
			hints = append(hints, a.key+" "+a.name)
		}
	}
	return append(hints, "/ filter", "o sort", "? keys", "q quit")
}

package top

import (
	"cmp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/standing"
)

// The first two columns of every table.
const (
	nameColumn = iota
	statusColumn
)

const (
	// maxCell keeps one long name from pushing all other columns off the screen.
	maxCell = 40
	minCell = 10
	gap     = 2
	// To give the cause up to maxCause cells, columns whose optional rank is at least minor are dropped. To give it minCause
	// cells, those of the next lower rank are dropped too.
	maxCause = 40
	minCause = 20
	minor    = 3
)

type column struct {
	title   string
	numeric bool
	// optional is above 0 for a column that may be dropped on a narrow terminal. The highest value is dropped first.
	optional int
	width    int
}

// A cell holds sanitized text. Cells sort by word, and then by number.
type cell struct {
	text, word string
	number     float64
}

// A row is a job, an allocation or a node. Only its cells and standing are sanitized for display; the other fields are raw API values.
type row struct {
	key, namespace, id string
	job, group, parent string
	// launches is set for a periodic or parameterized job. running is set for a running allocation, or a job that has one.
	// ended is set for an allocation that has ended.
	launches, running, ended bool
	// fixed says why the row's job cannot be scaled, if that is known.
	fixed    string
	standing standing.Standing
	cells    []cell
}

func (r *row) name() string { return r.cells[nameColumn].text }

type table struct {
	columns []column
	rows    []*row
	// cause is the width of the longest cause.
	cause int
}

func newTable(rows int, columns ...column) *table {
	for i := range columns {
		columns[i].width = len(columns[i].title) + 1 // one extra cell for the sort indicator
	}
	return &table{columns: columns, rows: make([]*row, 0, rows)}
}

func (t *table) add(r row, cells ...cell) {
	r.cells = cells
	r.standing = standing.Standing{Word: cells[statusColumn].text, Cause: clean(r.standing.Cause)}
	for i, c := range cells {
		if len(c.text) > t.columns[i].width { // cheap precheck: display width never exceeds the length in bytes
			t.columns[i].width = max(t.columns[i].width, min(width(c.text), maxCell))
		}
	}
	t.cause = max(t.cause, width(r.standing.Cause))
	t.rows = append(t.rows, &r)
}

// namesakes returns the rows that have the same name as r. There can be several, because an instance and its replacement share a name.
func (t *table) namesakes(r *row) []*row {
	return seq.Select(t.rows, func(other *row) bool { return other.name() == r.name() })
}

// An order is the column by which a table is sorted. Numbers sort in descending order, and text alphabetically.
type order struct {
	column   int
	reversed bool
}

// selection returns the rows that have all words of a filter, in order.
func (t *table) selection(filter string, o order) []*row {
	words := strings.Fields(strings.ToLower(clean(filter)))
	rows := slices.DeleteFunc(slices.Clone(t.rows), func(r *row) bool {
		return slices.ContainsFunc(words, func(word string) bool { return !t.mentions(r, word) })
	})
	direction := 1
	if t.descends(o) {
		direction = -1
	}
	slices.SortFunc(rows, func(a, b *row) int {
		if c := compareCells(&a.cells[o.column], &b.cells[o.column]); c != 0 {
			return direction * c
		}
		return cmp.Or(compareCells(&a.cells[nameColumn], &b.cells[nameColumn]), strings.Compare(a.key, b.key))
	})
	return rows
}

func (t *table) descends(o order) bool { return t.columns[o.column].numeric != o.reversed }

func compareCells(a, b *cell) int {
	return cmp.Or(strings.Compare(a.word, b.word), cmp.Compare(a.number, b.number))
}

func (t *table) mentions(r *row, word string) bool {
	for i, c := range r.cells {
		if !t.columns[i].numeric && strings.Contains(strings.ToLower(c.text), word) {
			return true
		}
	}
	return strings.Contains(strings.ToLower(r.standing.Cause), word)
}

// layout returns the width of each column for the given total width. Columns that are left out get 0.
func (t *table) layout(room int) []int {
	widths := make([]int, len(t.columns))
	over := -room - gap
	rank := 0
	for i, c := range t.columns {
		widths[i] = c.width
		over += c.width + gap
		rank = max(rank, c.optional)
	}
	for ; rank > 0 && over+t.causeRoom(rank) > 0; rank-- {
		for i, c := range t.columns {
			if c.optional == rank {
				over -= widths[i] + gap
				widths[i] = 0
			}
		}
	}
	for _, i := range []int{statusColumn, nameColumn} {
		less := max(0, min(over, widths[i]-minCell))
		widths[i] -= less
		over -= less
	}
	return widths
}

// causeRoom returns the width reserved for causes that takes priority over optional columns of the given rank.
func (t *table) causeRoom(rank int) int {
	switch {
	case t.cause == 0 || rank < minor-1:
		return 0
	case rank < minor:
		return gap + min(t.cause, minCause)
	}
	return gap + min(t.cause, maxCause)
}

// clean makes any bytes safe to draw. A stray byte such as 0x9b would begin an escape sequence in some terminals.
func clean(s string) string { return base.Clean(strings.ToValidUTF8(s, string(utf8.RuneError))) }

// width counts cells as wcwidth does, like most terminals and bubbletea.
func width(s string) int { return ansi.StringWidthWc(s) }

func cut(s string, room int) string { return ansi.TruncateWc(s, max(room, 0), "…") }

// fit truncates or pads a text to exactly the given number of terminal cells.
func fit(s string, room int, right bool) string {
	s = cut(s, room)
	padding := strings.Repeat(" ", max(0, room-width(s)))
	if right {
		return padding + s
	}
	return s + padding
}

package top

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"

	tea "charm.land/bubbletea/v2"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// A page is a list together with the user's cursor position in it.
type page struct {
	scope  scope
	filter string
	order  order
	// selected is the key of a row, so the cursor stays on it when rows come, go or move.
	selected       string
	cursor, offset int
}

// screen is the bubbletea model.
type screen struct {
	ctx     context.Context
	feed    *feed
	running *sync.WaitGroup // tracks the commands that run in panes
	styles  styles
	// suspends is set if Ctrl-Z can hand the terminal to a shell.
	suspends bool

	width, height int
	page
	// above are the pages that the user has drilled down from.
	above []page

	// data is the page's last successful update, and rows its rows after filtering and sorting.
	data update
	rows []*row
	// problem is why data is old or missing.
	problem error
	may     *acl.Permissions

	pane   *pane
	prompt *prompt
	// notice is the message shown in response to the last key press.
	notice string
	// presses counts key presses, so that a prompt that loads late can be dropped if the user has moved on.
	presses int
}

func newScreen(ctx context.Context, f *feed, running *sync.WaitGroup, first scope, st styles) *screen {
	return &screen{ctx: ctx, feed: f, running: running, styles: st, page: page{scope: first}}
}

// A step is a callback that continues an action on the model after an asynchronous bubbletea command has finished.
type step func() tea.Cmd

// Init implements tea.Model.
func (s *screen) Init() tea.Cmd { return s.nextUpdate }

func (s *screen) nextUpdate() tea.Msg {
	select {
	case u := <-s.feed.updates:
		return u
	case <-s.ctx.Done():
		return nil
	}
}

// Update implements tea.Model.
func (s *screen) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	var cmd tea.Cmd
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.width, s.height = msg.Width, msg.Height
	case update:
		s.receive(msg)
		cmd = s.nextUpdate
	case step:
		cmd = msg()
	case tea.PasteMsg:
		if s.prompt != nil {
			s.prompt.insert(strings.TrimSpace(msg.Content))
		}
	case tea.KeyPressMsg:
		cmd = s.press(msg)
	}
	s.scroll()
	return s, cmd
}

func (s *screen) receive(u update) {
	if u.scope != s.scope {
		return
	}
	s.problem, s.may = u.err, u.may
	switch {
	case u.err == nil:
		s.data = u
		if strings.HasPrefix(s.notice, notCurrent) {
			s.notice = ""
		}
	case s.denied():
		s.data = update{}                                          // the token may no longer be allowed to see this data
		if u.may == nil && s.pane != nil && s.pane.logsOf == nil { // keep a log pane open, because it can continue with another token
			s.closePane()
		}
	}
	s.arrange()
}

func (s *screen) closePane() {
	if s.pane != nil {
		s.pane.stop()
		s.pane = nil
	}
}

func (s *screen) denied() bool {
	return s.problem != nil && model.CodeOf(s.problem) == model.CodeDenied
}

// arrange filters and sorts the rows, and finds the selected one again.
func (s *screen) arrange() {
	s.rows = nil
	if s.data.table == nil {
		return
	}
	s.rows = s.data.table.selection(s.filter, s.order)
	at := slices.IndexFunc(s.rows, func(r *row) bool { return r.key == s.selected })
	if at < 0 {
		at = s.cursor
	}
	s.moveTo(at)
}

// rearrange moves the cursor to the first row after the filter or the sort order has changed.
func (s *screen) rearrange() {
	s.selected, s.cursor = "", 0
	s.arrange()
}

func (s *screen) moveTo(i int) {
	if len(s.rows) > 0 {
		s.cursor = max(0, min(i, len(s.rows)-1))
		s.selected = s.rows[s.cursor].key
	}
}

// scroll keeps the cursor on the screen, and the screen full.
func (s *screen) scroll() {
	if len(s.rows) > 0 {
		s.offset = max(0, s.cursor-s.listHeight()+1, min(s.offset, s.cursor, len(s.rows)-s.listHeight()))
	}
}

// current returns the selected row, or nil.
func (s *screen) current() *row {
	if len(s.rows) == 0 {
		return nil
	}
	return s.rows[s.cursor]
}

func (s *screen) open(p page) {
	s.page = p
	s.data, s.rows, s.problem = update{}, nil, nil
	s.feed.show(p.scope)
}

// allowed reports whether the token has one of the capabilities in a namespace.
func (s *screen) allowed(namespace string, one ...acl.Capability) bool {
	return s.may != nil && slices.ContainsFunc(one, func(c acl.Capability) bool { return slices.Contains(s.may.Namespaces[namespace], c) })
}

// offers reports whether the token may read a list.
func (s *screen) offers(k kind) bool {
	if s.may == nil {
		return true
	}
	if k == nodes {
		return slices.Contains(s.may.Node, acl.Read)
	}
	return seq.Any(maps.Keys(s.may.Namespaces), func(namespace string) bool { return s.allowed(namespace, acl.ReadJob) })
}

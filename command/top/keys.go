package top

import (
	"math"
	"slices"
	"unicode"

	tea "charm.land/bubbletea/v2"
)

const keyHelp = `Lists
  1, 2, 3, tab      jobs, instances, nodes
  up, down, k, j    move; also pgup, pgdown, home, end, g, G
  enter             the instances of a job or node; the launches of a periodic job
  /                 filter by words
  o, O              sort by the next column; reverse the order
  esc               clear the filter, or go back
  t                 use another token
  ctrl+z            suspend
  q, ctrl+c         quit

The selected row, if your token allows it
  d                 details
  l                 follow the logs
  e                 explain why it runs where it does, or not at all
  s                 open a shell in an instance
  r                 restart, after a confirmation
  c                 scale: set a group's count, after a confirmation

Output
  up, down, k, j    scroll; also pgup, pgdown, home, g
  end, G            go to the end, and follow it
  t                 use another token
  esc, q            back to the list
`

func (s *screen) press(k tea.KeyPressMsg) tea.Cmd {
	if k.Mod.Contains(tea.ModAlt) { // terminals send Alt+key and a quick Esc, key as the same bytes
		return tea.Batch(s.press(tea.KeyPressMsg{Code: tea.KeyEscape}), s.press(withoutAlt(k)))
	}
	s.notice = ""
	s.presses++
	switch key := k.String(); {
	case key == "ctrl+c":
		return tea.Quit
	case key == "ctrl+z" && s.suspends:
		return tea.Suspend
	case key == "ctrl+z":
		s.notice = "There is no shell that could bring top back, so it is not suspended."
	case s.prompt != nil:
		return s.answer(k)
	case key == "t":
		s.askToken()
	case s.pane != nil && (key == "esc" || key == "q"):
		s.closePane()
	case s.pane != nil:
		s.pane.scroll(distance(key, s.paneHeight()), s.width, s.paneHeight())
	default:
		return s.pressInList(key)
	}
	return nil
}

// withoutAlt returns a key press as it would be without the Alt modifier, including the text that it types.
func withoutAlt(k tea.KeyPressMsg) tea.KeyPressMsg {
	k.Mod &^= tea.ModAlt
	switch {
	case !unicode.IsPrint(k.Code):
	case k.Mod == 0:
		k.Text = string(k.Code)
	case k.Mod == tea.ModShift:
		k.Text = string(unicode.ToUpper(k.Code))
	}
	return k
}

// distance returns how many lines a key moves the cursor down, given the height of a screen.
func distance(key string, lines int) int {
	switch key {
	case "down", "j":
		return 1
	case "up", "k":
		return -1
	case "pgdown", "space":
		return lines
	case "pgup":
		return -lines
	case "end", "G":
		return math.MaxInt32 / 2
	case "home", "g":
		return -math.MaxInt32 / 2
	}
	return 0
}

func (s *screen) pressInList(key string) tea.Cmd {
	switch key {
	case "q":
		return tea.Quit
	case "1", "2", "3":
		s.switchTo(kind(key[0] - '1'))
	case "tab":
		s.cycle(1)
	case "shift+tab":
		s.cycle(len(kindNames) - 1)
	case "enter":
		s.drillDown()
	case "esc":
		s.back()
	case "/":
		s.askFilter()
	case "o":
		s.sortByNext()
	case "O":
		s.order.reversed = !s.order.reversed
		s.rearrange()
	case "?":
		s.pane = textPane("Keys", keyHelp)
	default:
		s.moveTo(s.cursor + distance(key, s.listHeight()))
		return s.act(key)
	}
	return nil
}

func (s *screen) switchTo(k kind) {
	if !s.offers(k) {
		s.notice = "Your token may not read " + kindNames[k] + "."
		return
	}
	s.above = nil
	s.open(page{scope: scope{kind: k}})
}

func (s *screen) cycle(by int) {
	for i := 1; i < len(kindNames); i++ {
		if k := kind((int(s.scope.kind) + i*by) % len(kindNames)); s.offers(k) {
			s.switchTo(k)
			return
		}
	}
}

func (s *screen) mayDrillDown() bool {
	return s.current() != nil && s.scope.kind != instances && s.offers(instances)
}

func (s *screen) drillDown() {
	if !s.mayDrillDown() {
		return
	}
	r := s.current()
	below := scope{kind: instances, namespace: r.namespace, job: r.id, parent: r.parent, fixed: r.fixed, of: r.name()}
	if s.scope.kind == nodes {
		below = scope{kind: instances, namespace: "*", node: r.id, of: r.name()}
	} else if r.launches {
		below = scope{kind: jobs, namespace: r.namespace, parent: r.id, of: r.name()}
	}
	s.above = append(s.above, s.page)
	s.open(page{scope: below})
}

func (s *screen) back() {
	if s.filter != "" {
		s.filter = ""
		s.arrange()
	} else if last := len(s.above) - 1; last >= 0 {
		s.open(s.above[last])
		s.above = s.above[:last]
	}
}

// sortByNext sorts by the next column, skipping columns that are not on the screen.
func (s *screen) sortByNext() {
	if s.data.table == nil {
		return
	}
	widths := s.layout()
	s.order = order{column: (s.order.column + 1) % len(widths)}
	for widths[s.order.column] == 0 {
		s.order.column = (s.order.column + 1) % len(widths)
	}
	s.rearrange()
}

func (s *screen) askFilter() {
	s.prompt = &prompt{label: "Filter:", text: s.filter, typed: func(text string) {
		s.filter = text
		s.rearrange()
	}}
}

func (s *screen) askToken() {
	s.prompt = &prompt{label: "Token:", secret: true, done: func(token string) tea.Cmd {
		if token == "" {
			return nil
		}
		if err := s.feed.useToken(token); err != nil {
			s.notice = err.Error()
			return nil
		}
		s.may = nil
		s.open(s.page)
		if p := s.pane; p != nil && p.logsOf != nil { // the pane's logs command still uses the old token
			s.closePane()
			cmd := s.logs(p.logsOf)
			s.pane.peers = p.peers
			return cmd
		}
		return nil
	}}
}

// maxTyped bounds what a paste can put into a prompt. A signed token is the longest answer.
const maxTyped = 4096

// A prompt is a question shown at the bottom of the screen. It asks for text, a choice or a confirmation.
type prompt struct {
	label, text string
	secret      bool
	choices     []string
	confirm     bool
	// typed is called whenever the text changes. done is called with the final answer. Either may be nil.
	typed func(string)
	done  func(string) tea.Cmd
}

func (p *prompt) insert(text string) { p.set(p.text + text) }

func (p *prompt) set(text string) {
	if p.confirm || p.choices != nil || len(text) > maxTyped {
		return
	}
	p.text = text
	if p.typed != nil {
		p.typed(text)
	}
}

func (s *screen) answer(k tea.KeyPressMsg) tea.Cmd {
	p, key := s.prompt, k.String()
	switch {
	case p.confirm && key == "y", !p.confirm && key == "enter":
		s.prompt = nil
		if p.done != nil {
			return p.done(p.text)
		}
	case p.confirm, key == "esc":
		p.set("")
		s.prompt = nil
	case p.choices != nil:
		by := map[string]int{"tab": 1, "right": 1, "down": 1, "shift+tab": -1, "left": -1, "up": -1}[key]
		p.text = p.choices[(slices.Index(p.choices, p.text)+by+len(p.choices))%len(p.choices)]
	case key == "backspace":
		typed := []rune(p.text)
		p.set(string(typed[:max(0, len(typed)-1)]))
	case key == "ctrl+u":
		p.set("")
	default:
		p.insert(k.Text)
	}
	return nil
}

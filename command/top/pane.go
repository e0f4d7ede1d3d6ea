package top

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// A pane keeps the newest maxLines lines. Lines longer than maxLineBytes are split.
	maxLines     = 10_000
	maxLineBytes = 4096
	// frame is the time between two draws of a pane whose command keeps writing.
	frame = 30 * time.Millisecond
)

// colours matches the sequences that set colours and other attributes (SGR).
var colours = lazy.Regexp(`\x1b\[[0-9;:]*m`)

// A pane shows the output of a command in place of the list.
type pane struct {
	title string
	stop  context.CancelFunc
	// follow keeps the last line on the screen. Otherwise the screen begins with the line numbered top.
	follow bool
	top    int
	// interrupts is set if closing the pane leaves the command's work half done.
	interrupts bool
	// logsOf is the row whose logs are shown, or nil. peers are the rows that already had the same name when the pane opened,
	// and so cannot be its replacement.
	logsOf *row
	peers  []*row
	// ended is when the command returned, and code is its exit code.
	ended time.Time
	code  int

	written chan struct{}
	mu      sync.Mutex
	// lines holds the raw, unsanitized output; the last line is incomplete. dropped counts the older lines that were discarded.
	lines   [][]byte
	dropped int
}

func textPane(title, text string) *pane {
	p := &pane{title: title, stop: func() {}, written: make(chan struct{}, 1), lines: [][]byte{nil}}
	_, _ = p.Write([]byte(text))
	return p
}

// runInPane opens a pane, and runs a command for a row in it.
func (s *screen) runInPane(r *row, c *base.Command, args ...string) tea.Cmd {
	client := s.feed.client()
	if r.namespace != "" {
		client = client.WithNamespace(r.namespace)
	}
	p := textPane(c.Name+" "+r.name(), "")
	ctx, stop := context.WithCancel(s.ctx)
	p.stop = stop
	code := make(chan int, 1)
	s.running.Go(func() { code <- c.RunWithin(ctx, client, args, p) })
	s.pane = p
	return p.await(code)
}

// await triggers a redraw when the pane's command writes output or exits.
func (p *pane) await(code <-chan int) tea.Cmd {
	return func() tea.Msg {
		select {
		case <-p.written:
			time.Sleep(frame)
			return step(func() tea.Cmd { return p.await(code) })
		case c := <-code:
			return step(func() tea.Cmd {
				p.ended, p.code = time.Now(), c
				return nil
			})
		}
	}
}

// Write implements io.Writer.
func (p *pane) Write(data []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for rest := data; len(rest) > 0; {
		last := &p.lines[len(p.lines)-1]
		part, _, whole := bytes.Cut(rest[:min(len(rest), maxLineBytes-len(*last)+1)], []byte("\n"))
		*last = append(*last, part...)
		rest = rest[len(part):]
		if whole {
			rest = rest[1:]
		}
		if whole || len(*last) > maxLineBytes {
			p.lines = append(p.lines, nil)
		}
		if len(p.lines) > maxLines {
			p.lines = p.lines[1:]
			p.dropped++
		}
	}
	wake.Signal(p.written)
	return len(data), nil
}

// wrapped returns a line as the screen shows it.
func (p *pane) wrapped(i, columns int) []string {
	line := strings.TrimSuffix(colours().ReplaceAllString(string(p.lines[i]), ""), "\r")
	if line == "" && i == len(p.lines)-1 {
		return nil
	}
	return strings.Split(ansi.HardwrapWc(clean(strings.ReplaceAll(line, "\t", "    ")), max(columns, 2), true), "\n")
}

// lastScreen returns the first visible line when the pane is scrolled to the end. If that line wraps, it may be only partly visible.
func (p *pane) lastScreen(columns, height int) int {
	first := len(p.lines)
	for first > 0 && height > 0 {
		first--
		height -= len(p.wrapped(first, columns))
	}
	return first
}

// scroll moves down by a number of screen rows, in whole lines. On reaching the end, the pane starts to follow new output.
func (p *pane) scroll(rows, columns, height int) {
	if rows == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	end := p.lastScreen(columns, height)
	at := max(0, p.top-p.dropped)
	if p.follow {
		at = end
	}
	for left := -rows; left > 0 && at > 0; left -= len(p.wrapped(at, columns)) {
		at--
	}
	if rows > maxLines {
		at = end
	}
	for left := rows; left > 0 && at < end; at++ {
		left -= len(p.wrapped(at, columns))
	}
	p.top, p.follow = p.dropped+at, rows > 0 && at >= end
}

// visible returns the rows of the screen.
func (p *pane) visible(columns, height int) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var rows []string
	if p.follow {
		for i := p.lastScreen(columns, height); i < len(p.lines); i++ {
			rows = append(rows, p.wrapped(i, columns)...)
		}
		return rows[max(0, len(rows)-height):]
	}
	for i := max(0, p.top-p.dropped); i < len(p.lines) && len(rows) < height; i++ {
		rows = append(rows, p.wrapped(i, columns)...)
	}
	return rows[:min(len(rows), height)]
}

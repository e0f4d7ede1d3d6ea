package alloc

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model/standing"
)

const (
	// maxLine is the longest partial line that is buffered. A longer one is split.
	maxLine = 1 << 20
	// stampLayout has a fixed width, so that lines sort.
	stampLayout = "2006-01-02T15:04:05.000000000Z"
)

// printer writes the output of several tasks. If it adds prefixes or timestamps, it buffers output and writes only whole lines.
type printer struct {
	o    *base.IO
	logs *logs
	// pattern selects the lines, if the nodes have not done so.
	pattern *regexp.Regexp

	mu     sync.Mutex
	first  string // instance and task of the first source
	prefix bool   // there is more than one source, so lines get a prefix
	width  int
	err    error
}

// add registers further sources, and widens the prefix column to fit them.
func (p *printer) add(sources []*source) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, src := range sources {
		name := standing.Instance(src.alloc) + "/" + src.task
		p.first = cmp.Or(p.first, name)
		p.prefix = !p.logs.noPrefix && (p.prefix || name != p.first || len(sources) > 1)
		p.width = max(p.width, len(p.label(src)))
	}
}

// label returns a task's prefix: web[0]/server 8f3a12bc.
func (p *printer) label(src *source) string {
	a := src.alloc
	name := strings.TrimPrefix(a.Name, a.JobID+".")
	if standing.Instance(a) != a.Name {
		name = a.TaskGroup + "@" + a.NodeName
	}
	if len(a.TaskStates) > 1 || src.tasks > 1 {
		name += "/" + src.task
	}
	return base.Clean(name) + " " + base.ShortID(a.ID, p.logs.verbose)
}

// note prints a message of Steppe's own between the tasks' lines.
func (p *printer) note(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintln(base.Raw(p.o.Err), p.o.Paint(base.Yellow, base.NoteMark+" "+base.Clean(fmt.Sprintf(format, args...))))
}

// failed returns the first error of a write.
func (p *printer) failed() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

func (p *printer) print(src *source, c api.OutputChunk) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.show(src, c, false)
}

// filters reports whether a stream needs filtering, because it goes to a terminal or is mixed with Steppe's notes.
func (p *printer) filters(stderr bool) bool {
	if p.logs.raw || p.logs.json {
		return false
	}
	return p.prefix || p.logs.timestamps || stderr && !p.logs.stderr || base.Terminal(p.o.Out) != nil
}

// show writes a chunk. last is true for the final chunk of its stream. The caller holds the lock.
func (p *printer) show(src *source, c api.OutputChunk, last bool) {
	stream := 0
	if c.Stderr {
		stream = 1
	}
	if p.filters(c.Stderr) {
		c.Data = src.filters[stream].Apply(c.Data, last)
	}
	if !p.prefix && !p.logs.timestamps && !p.logs.json && p.pattern == nil {
		p.write(c.Stderr, c.Data)
		return
	}
	held := &src.partial[stream]
	var text []byte
	label := p.label(src)
	for piece := range bytes.Lines(c.Data) {
		if len(held.Data) == 0 {
			held.Stderr, held.Time = c.Stderr, c.Time
		}
		held.Data = append(held.Data, piece...)
		if piece[len(piece)-1] == '\n' || len(held.Data) >= maxLine {
			text = p.appendLine(text, src, label, held)
		}
	}
	p.write(c.Stderr, text)
}

// flush writes a source's buffered partial lines.
func (p *printer) flush(src *source) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range src.partial {
		p.show(src, api.OutputChunk{Stderr: i == 1}, true)
		if held := &src.partial[i]; len(held.Data) > 0 {
			p.write(held.Stderr, p.appendLine(nil, src, p.label(src), held))
		}
	}
}

// appendLine appends a buffered line to the output, with its prefix and timestamp, and clears the line's buffer.
func (p *printer) appendLine(text []byte, src *source, label string, line *api.OutputChunk) []byte {
	if p.pattern != nil && !p.pattern.Match(bytes.TrimSuffix(line.Data, []byte("\n"))) {
		line.Data = line.Data[:0]
		return text
	}
	if p.logs.json {
		return appendJSON(text, src, line)
	}
	if p.prefix {
		text = fmt.Appendf(text, "%-*s | ", p.width, label)
	}
	if p.logs.timestamps && line.Time == 0 {
		text = append(text, "- "...)
	} else if p.logs.timestamps {
		text = append(time.Unix(0, line.Time).UTC().AppendFormat(text, stampLayout), ' ')
	}
	text = append(text, bytes.TrimSuffix(line.Data, []byte("\n"))...)
	line.Data = line.Data[:0]
	return append(text, '\n')
}

func (p *printer) write(stderr bool, data []byte) {
	to := p.o.Out
	if stderr && !p.logs.stderr && !p.logs.json {
		to = p.o.Err
	}
	if p.logs.raw {
		to = base.Raw(to)
	}
	if p.err == nil && len(data) > 0 {
		_, p.err = to.Write(data)
	}
}

// appendJSON appends a buffered line to the output as a JSON object, and clears the line's buffer.
func appendJSON(text []byte, src *source, line *api.OutputChunk) []byte {
	object := map[string]string{"AllocID": src.alloc.ID, "Task": src.task, "Stream": "stdout", "Line": strings.TrimSuffix(string(line.Data), "\n")}
	if line.Stderr {
		object["Stream"] = "stderr"
	}
	if line.Time != 0 {
		object["Time"] = time.Unix(0, line.Time).UTC().Format(stampLayout)
	}
	line.Data = line.Data[:0]
	encoded, _ := json.Marshal(object) // strings always encode
	return append(append(text, encoded...), '\n')
}

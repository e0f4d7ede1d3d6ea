package base

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"sync"
	"unicode"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/lazy"
)

// NoteMark is the prefix of the lines that Steppe itself prints between the output of tasks.
const NoteMark = "==>"

var (
	colour      = lazy.Regexp(`^\x1b\[[0-9;:]{0,60}m`)
	colourBegun = lazy.Regexp(`^\x1b(\[[0-9;:]{0,60})?$`)
)

const resetColour = "\x1b[0m"

// Filter makes one stream of output safe to show on a terminal. Colour codes are kept, but reset at the end of each
// line. Other control characters are escaped, and a line cannot imitate the prefix of Steppe's own messages.
type Filter struct {
	held     []byte // an incomplete UTF-8 character or colour sequence
	marked   int    // how much of NoteMark the line begins with; -1 if it begins otherwise
	coloured bool
	returned bool // the last character was a carriage return
}

// Apply returns the safe form of the next bytes. If last is true, it also flushes any incomplete sequence.
func (f *Filter) Apply(data []byte, last bool) []byte {
	data = append(f.held, data...)
	f.held = nil
	out := make([]byte, 0, len(data))
	for len(data) > 0 {
		escape := data[0] == '\x1b'
		if !last && (!utf8.FullRune(data) || escape && colourBegun().Match(data)) {
			f.held = data
			break
		}
		if rest, erases := bytes.CutPrefix(data, []byte("\x1b[K")); erases { // grep and gcc add it to each colour
			data = rest
			continue
		}
		if escape && colour().Match(data) {
			sequence := colour().Find(data)
			f.coloured = string(sequence) != resetColour
			out = append(out, sequence...)
			data = data[len(sequence):]
			continue
		}
		r, size := utf8.DecodeRune(data)
		out = f.appendRune(out, r, data[:size])
		data = data[size:]
	}
	if last {
		out = f.endColour(out)
	}
	return out
}

func (f *Filter) appendRune(out []byte, r rune, encoded []byte) []byte {
	afterReturn := f.returned
	f.returned = r == '\r'
	switch {
	case (r == '\n' || r == '\r') && afterReturn:
		return out
	case r == '\n' || r == '\r': // a carriage return would let a task write over the line's beginning
		f.marked = 0
		return append(f.endColour(out), '\n')
	case r != '\t' && unicode.IsControl(r), r == utf8.RuneError && len(encoded) == 1:
		f.marked = -1
		for _, b := range encoded {
			out = fmt.Appendf(out, `\x%02x`, b)
		}
		return out
	case unicode.Is(unicode.Bidi_Control, r): // it would reorder the rest of the line
		return fmt.Appendf(out, `\u%04x`, r)
	// Nothing to track: the line can no longer match the prefix of Steppe's own messages, or the character is invisible.
	case f.marked < 0 || unicode.Is(unicode.Cf, r):
	case r != rune(NoteMark[f.marked]):
		f.marked = -1
	case f.marked == len(NoteMark)-1:
		f.marked = -1
		out = append(out, '\\')
	default:
		f.marked++
	}
	return append(out, encoded...)
}

func (f *Filter) endColour(out []byte) []byte {
	if !f.coloured {
		return out
	}
	f.coloured = false
	return append(out, resetColour...)
}

// safeTerminal is the writer through which everything that a command prints reaches a terminal.
type safeTerminal struct {
	file *os.File

	mu     sync.Mutex
	filter Filter
}

// guard returns a writer that filters if w is a terminal, and a function that writes out what the filter still holds.
func guard(w io.Writer) (safe io.Writer, flush func()) {
	file, ok := w.(*os.File)
	if !ok || Terminal(file) == nil {
		return w, func() {}
	}
	t := &safeTerminal{file: file}
	return t, func() { _ = t.write(nil, true) } // a terminal that is gone shows nothing
}

// Write implements io.Writer.
func (t *safeTerminal) Write(data []byte) (int, error) {
	if err := t.write(data, false); err != nil {
		return 0, err
	}
	return len(data), nil
}

func (t *safeTerminal) write(data []byte, last bool) (err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if safe := t.filter.Apply(data, last); len(safe) > 0 {
		_, err = t.file.Write(safe)
	}
	return err
}

// Raw returns one of an IO's streams without the filter. It is for Steppe's own control sequences, and for the programs to
// which the user has handed the terminal.
func Raw(w io.Writer) io.Writer {
	if t, ok := w.(*safeTerminal); ok {
		return t.file
	}
	return w
}

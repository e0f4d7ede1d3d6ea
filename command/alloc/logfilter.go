package alloc

import (
	"fmt"
	"unicode"
	"unicode/utf8"

	"github.com/steppe-project/steppe/internal/lazy"
)

// noteMark is the prefix of the lines that Steppe itself prints between the output of tasks.
const noteMark = "==>"

var (
	colour      = lazy.Regexp(`^\x1b\[[0-9;:]{0,60}m`)
	colourBegun = lazy.Regexp(`^\x1b(\[[0-9;:]{0,60})?$`)
)

const resetColour = "\x1b[0m"

// logFilter makes one output stream of a task safe to show on a terminal. Colour codes are kept, but reset at the end of each
// line. Other control characters are escaped, and a line cannot imitate the prefix of Steppe's own messages.
type logFilter struct {
	held     []byte // an incomplete UTF-8 character or colour sequence
	marked   int    // how much of noteMark the line begins with; -1 if it begins otherwise
	coloured bool
	returned bool // the last character was a carriage return
}

// filter returns the safe form of the next bytes. If last is true, it also flushes any incomplete sequence.
func (f *logFilter) filter(data []byte, last bool) []byte {
	data = append(f.held, data...)
	f.held = nil
	out := make([]byte, 0, len(data))
	for len(data) > 0 {
		escape := data[0] == '\x1b'
		if !last && (!utf8.FullRune(data) || escape && colourBegun().Match(data)) {
			f.held = data
			break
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

func (f *logFilter) appendRune(out []byte, r rune, encoded []byte) []byte {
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
	// Nothing to track: the line can no longer match the prefix of Steppe's own messages, or the character is invisible.
	case f.marked < 0 || unicode.Is(unicode.Cf, r):
	case r != rune(noteMark[f.marked]):
		f.marked = -1
	case f.marked == len(noteMark)-1:
		f.marked = -1
		out = append(out, '\\')
	default:
		f.marked++
	}
	return append(out, encoded...)
}

func (f *logFilter) endColour(out []byte) []byte {
	if !f.coloured {
		return out
	}
	f.coloured = false
	return append(out, resetColour...)
}

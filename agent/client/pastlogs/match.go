package pastlogs

import (
	"bytes"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/steppe-project/steppe/model"
)

// maxLiterals bounds the literals that a text is searched for. Each takes a pass.
const maxLiterals = 16

// matcher finds the lines that match a pattern. A regular expression is slow, so it is tried only on the lines that have one of
// the literals without which it cannot match.
type matcher struct {
	pattern  *regexp.Regexp // nil if the literals decide
	literals [][]byte       // none: every line is tried
	folds    bool           // the literals are in lower case, and so is the text that they are looked for in

	lower  []byte
	starts []int

	// slowTime is how long pattern has taken for slowBytes of text.
	slowTime  time.Duration
	slowBytes int
}

func newMatcher(pattern string) (*matcher, error) {
	m := &matcher{}
	if pattern == "" {
		return m, nil
	}
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		return nil, err
	}
	needed := required(tree)
	m.folds = slices.ContainsFunc(needed, func(l *syntax.Regexp) bool { return l.Flags&syntax.FoldCase != 0 })
	for _, l := range needed {
		text := []byte(string(l.Rune))
		if m.folds {
			text = appendLower(nil, text)
		}
		m.literals = append(m.literals, text)
	}
	if tree.Op == syntax.OpLiteral && len(needed) == 1 && !m.folds {
		return m, nil
	}
	m.pattern, err = regexp.Compile(pattern)
	return m, err
}

// required returns literals of which every match has at least one, or nil if it knows none.
func required(re *syntax.Regexp) (best []*syntax.Regexp) {
	switch re.Op {
	case syntax.OpLiteral:
		text := string(re.Rune)
		isASCII := len(text) == len(re.Rune)
		if !strings.ContainsAny(text, "\n"+string(utf8.RuneError)) && (isASCII || re.Flags&syntax.FoldCase == 0) {
			return []*syntax.Regexp{re}
		}
	case syntax.OpCapture, syntax.OpPlus, syntax.OpRepeat:
		if re.Op != syntax.OpRepeat || re.Min > 0 {
			return required(re.Sub[0])
		}
	case syntax.OpConcat:
		for _, part := range re.Sub {
			if list := required(part); shortest(list) >= shortest(best) && list != nil {
				best = list
			}
		}
	case syntax.OpAlternate:
		for _, choice := range re.Sub {
			list := required(choice)
			best = append(best, list...)
			if list == nil || len(best) > maxLiterals {
				return nil
			}
		}
	}
	return best
}

func shortest(literals []*syntax.Regexp) int {
	if len(literals) == 0 {
		return 0
	}
	return len(slices.MinFunc(literals, func(a, b *syntax.Regexp) int { return len(a.Rune) - len(b.Rune) }).Rune)
}

// appendLower changes only ASCII letters, so that offsets stay the same.
func appendLower(out, text []byte) []byte {
	out = append(out, text...)
	for i, c := range out {
		if c-'A' < 26 {
			out[i] = c | 0x20
		}
	}
	return out
}

// candidates returns the offsets of the lines that may match. They are valid until the next call.
func (m *matcher) candidates(text []byte) []int {
	literals := m.literals
	if m.folds {
		m.lower = appendLower(m.lower[:0], text)
		text = m.lower
	}
	// The Kelvin sign and the long s are the only other characters that equal an ASCII letter when case is ignored.
	if len(literals) == 0 || m.folds && (bytes.Contains(text, []byte("\u212a")) || bytes.Contains(text, []byte("\u017f"))) {
		literals = [][]byte{nil}
	}
	m.starts = m.starts[:0]
	for _, literal := range literals {
		for at := 0; at < len(text); {
			i := bytes.Index(text[at:], literal)
			if i < 0 {
				break
			}
			m.starts = append(m.starts, at+bytes.LastIndexByte(text[at:at+i], '\n')+1)
			at += i + len(lineAt(text, at+i)) + 1
		}
	}
	slices.Sort(m.starts)
	return slices.Compact(m.starts)
}

// matches reports whether a candidate matches.
func (m *matcher) matches(line []byte) bool {
	if m.pattern == nil {
		return true
	}
	began := time.Now()
	matches := m.pattern.Match(line)
	m.slowTime, m.slowBytes = m.slowTime+time.Since(began), m.slowBytes+len(line)
	return matches
}

// A pattern is refused once it has taken slowGrace, if it reads fewer than minRate bytes a second. Usual ones read fifty times as many.
const (
	slowGrace = 2 * time.Second
	minRate   = 200 << 10
)

// checkSpeed returns an error for a pattern that would keep the node busy.
func (m *matcher) checkSpeed() error {
	if m.slowTime < slowGrace || float64(m.slowBytes) >= minRate*m.slowTime.Seconds() {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "the pattern is too slow: it took %.0f seconds for %d KiB of logs. "+
		"Add a word that every match has, and use * or + in place of counts such as {500}", m.slowTime.Seconds(), m.slowBytes>>10)
}

// lineAt returns the text from an offset up to the next newline.
func lineAt(text []byte, offset int) []byte {
	line, _, _ := bytes.Cut(text[offset:], []byte("\n"))
	return line
}

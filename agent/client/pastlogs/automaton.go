package pastlogs

import (
	"fmt"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

const (
	// maxStates and maxThreads, which all states share, bound an automaton's memory and the work of building it.
	maxStates  = 1024
	maxThreads = 64 << 10
	// endOfLine is the input after a line's last byte.
	endOfLine = utf8.RuneSelf
)

// These take the place of a state's number in a transition.
const (
	unbuilt = iota
	accept
	giveUp
	firstState
)

// automaton matches lines of ASCII with one lookup for each byte, which is ten times as fast as package regexp. It is a
// deterministic automaton that is built as far as the text leads.
type automaton struct {
	program *syntax.Prog
	next    [][endOfLine + 1]uint16
	states  []position
	numbers map[string]uint16
	threads int
}

// position is how far the attempts at a match have come. before stands for the last byte, as far as ^ and \b care.
type position struct {
	threads []uint32
	before  rune
}

func newAutomaton(tree *syntax.Regexp) (*automaton, error) {
	program, err := syntax.Compile(tree.Simplify())
	a := &automaton{program: program, next: make([][endOfLine + 1]uint16, firstState), states: make([]position, firstState), numbers: map[string]uint16{}}
	a.number(position{before: -1})
	return a, err
}

// match decides nothing for a line that is not ASCII, or that needs too many states.
func (a *automaton) match(line []byte) (matches, decided bool) {
	state := uint16(firstState)
	for _, c := range line {
		if c >= endOfLine {
			return false, false
		}
		to := a.next[state][c]
		if to == unbuilt {
			to = a.build(state, c)
		}
		if to < firstState {
			return to == accept, to == accept
		}
		state = to
	}
	if a.next[state][endOfLine] == unbuilt {
		a.build(state, endOfLine)
	}
	return a.next[state][endOfLine] == accept, true
}

// build adds one transition.
func (a *automaton) build(state uint16, c byte) uint16 {
	to := uint16(accept)
	if after, matched := a.advance(a.states[state], c); !matched {
		to = a.number(after)
	}
	a.next[state][c] = to
	return to
}

// advance passes one byte. It reports whether a match has ended before that.
func (a *automaton) advance(from position, c byte) (after position, matched bool) {
	r := rune(c)
	if c == endOfLine {
		r = -1
	}
	seen := map[uint32]bool{}
	for todo := append([]uint32{uint32(a.program.Start)}, from.threads...); len(todo) > 0; todo = todo[1:] {
		if seen[todo[0]] {
			continue
		}
		seen[todo[0]] = true
		switch i := &a.program.Inst[todo[0]]; i.Op {
		case syntax.InstMatch:
			return after, true
		case syntax.InstFail:
		case syntax.InstAlt, syntax.InstAltMatch:
			todo = append(todo, i.Out, i.Arg)
		case syntax.InstCapture, syntax.InstNop:
			todo = append(todo, i.Out)
		case syntax.InstEmptyWidth:
			if i.MatchEmptyWidth(from.before, r) {
				todo = append(todo, i.Out)
			}
		default:
			if i.MatchRune(r) {
				after.threads = append(after.threads, i.Out)
			}
		}
	}
	slices.Sort(after.threads)
	after.threads = slices.Compact(after.threads)
	after.before = ' '
	if syntax.IsWordChar(r) {
		after.before = 'a'
	}
	return after, false
}

func (a *automaton) number(p position) uint16 {
	key := fmt.Sprint(p)
	if n, known := a.numbers[key]; known {
		return n
	}
	if len(a.states) == maxStates || a.threads+len(p.threads) > maxThreads {
		return giveUp
	}
	a.threads += len(p.threads)
	a.numbers[key] = uint16(len(a.states))
	a.states = append(a.states, p)
	a.next = append(a.next, [endOfLine + 1]uint16{})
	return a.numbers[key]
}

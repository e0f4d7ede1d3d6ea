package chaos

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
)

// Kind is the type of an operation.
type Kind uint8

// Kinds of operation.
const (
	Write  Kind = iota // unconditional
	CAS                // compare-and-set by index
	Read               // read in the default consistency mode
	Linear             // linearizable read
	Stale
)

// String is the kind in words.
func (k Kind) String() string {
	return [...]string{"write", "cas", "read", "read consistent", "read stale"}[k]
}

// Outcome is how an operation ended.
type Outcome uint8

// Outcomes.
const (
	OK       Outcome = iota
	Conflict         // a compare-and-set that failed because the index did not match
	Unknown          // no response, or an error that leaves the outcome unknown
)

// String is the outcome in words.
func (o Outcome) String() string { return [...]string{"ok", "conflict", "unknown"}[o] }

// Op is one operation on a register, as its caller saw it.
type Op struct {
	Client int
	Kind   Kind
	Key    string
	// Value is what was written or read; 0 is a register that does not exist.
	Value int
	// Index is the register's index, as returned by the write or read.
	Index uint64
	// Expect is the index that a CAS asks for, 0 = does not exist.
	Expect  uint64
	Outcome Outcome
	// Call and Return are the operation's start and end, relative to the start of the history.
	Call, Return time.Duration
	// Server is the server that answered the last attempt. Life and LifeAtTheEnd count its restarts, at the call
	// and at the return.
	Server             string
	Life, LifeAtTheEnd int
	// Attempts is how many times a request with an idempotency token was sent.
	Attempts int
	Note     string // the error, if the operation's outcome is unknown
}

// String is the operation as a line of a history.
func (o Op) String() string {
	s := fmt.Sprintf("%9.4f %9.4f client %2d %-15s %s", o.Call.Seconds(), o.Return.Seconds(), o.Client, o.Kind, o.Key)
	if o.Kind == CAS {
		s += fmt.Sprintf(" if index %d", o.Expect)
	}
	s += fmt.Sprintf(" value %d index %d %s, by %s", o.Value, o.Index, o.Outcome, o.Server)
	if o.Attempts > 1 {
		s += fmt.Sprintf(", %d attempts", o.Attempts)
	}
	if o.Note != "" {
		s += ": " + o.Note
	}
	return s
}

// History records the operations of all callers, with their results.
type History struct {
	begin time.Time

	mu  sync.Mutex
	ops []Op
}

// NewHistory returns an empty history whose clock starts now.
func NewHistory() *History { return &History{begin: time.Now()} }

// Now returns the time since the history started.
func (h *History) Now() time.Duration { return time.Since(h.begin) }

func (h *History) add(op Op) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
}

// Ops are the operations so far, by time of call.
func (h *History) Ops() []Op {
	h.mu.Lock()
	defer h.mu.Unlock()
	ops := slices.Clone(h.ops)
	slices.SortStableFunc(ops, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	return ops
}

// text formats the history of one key.
func text(ops []Op, key string) string {
	var b strings.Builder
	for _, o := range ops {
		if o.Key == key {
			b.WriteString(o.String() + "\n")
		}
	}
	return b.String()
}

// Gaps returns the lengths of the periods without an accepted write, longest first. A write counts from when its
// response arrives.
func Gaps(ops []Op) []time.Duration {
	var at []time.Duration
	for _, o := range ops {
		if o.Kind <= CAS && o.Outcome != Unknown {
			at = append(at, o.Return)
		}
	}
	slices.Sort(at)
	var gaps []time.Duration
	for i := 1; i < len(at); i++ {
		gaps = append(gaps, at[i]-at[i-1])
	}
	slices.SortFunc(gaps, func(a, b time.Duration) int { return cmp.Compare(b, a) })
	return gaps
}

// Failovers returns, for each of the given times, how long it took until a write sent after that time was
// answered.
func Failovers(ops []Op, at []time.Duration) []time.Duration {
	var out []time.Duration
	for _, t := range at {
		first := time.Duration(-1)
		for _, o := range ops {
			if o.Kind <= CAS && o.Outcome != Unknown && o.Call >= t && (first < 0 || o.Return < first) {
				first = o.Return
			}
		}
		if first >= 0 {
			out = append(out, first-t)
		}
	}
	return out
}

// Package logsearch describes a search of the logs of all instances of an app or job, and merges its lines by time.
//
// Each node searches its own logs and merges their streams, and a server merges the answers of the nodes.
package logsearch

import (
	"hash/fnv"
	"regexp/syntax"
	"strings"

	"github.com/steppe-project/steppe/model"
)

const (
	// MaxLast is the largest Query.Last.
	MaxLast = 10_000
	// maxPattern is the longest Query.Grep.
	maxPattern = 1000
	// maxProgram limits the instructions that it compiles to. A node may need a step of each for every byte that it searches.
	maxProgram = 4000
	// shortID is the length of an allocation's id as commands print it.
	shortID = 8
)

// Query selects lines from the logs of one namespace. Only Name is required.
type Query struct {
	// Name is an app, a job with its launches, or at least 8 characters of an allocation's id. None has to exist any more.
	Name                string
	Group, Task, NodeID string
	Type                string // stdout, stderr; "" is both
	// Since and Until are in nanoseconds since 1970, and included. 0 is no bound.
	Since, Until int64
	// Grep is a regular expression, which each line is matched against without its newline.
	Grep string
	// First or Last limits the answer to so many lines at the start or the end of the range.
	First, Last int64
}

// Validate returns an error that says what is wrong with the query.
func (q *Query) Validate() error {
	switch {
	case q.Name == "":
		return model.Errorf(model.CodeInvalid, "name an app, a job or an allocation")
	case q.Type != "" && q.Type != "stdout" && q.Type != "stderr":
		return model.Errorf(model.CodeInvalid, `log type must be "stdout" or "stderr", or left out for both, not %q`, q.Type)
	case q.Until != 0 && q.Until < q.Since:
		return model.Errorf(model.CodeInvalid, "until lies before since: the range is empty")
	case q.First < 0 || q.Last < 0 || q.First > 0 && q.Last > 0:
		return model.Errorf(model.CodeInvalid, "ask for a number of the first lines or of the last lines, not both")
	case q.Last > MaxLast:
		return model.Errorf(model.CodeInvalid, "a search returns at most the last %d lines, not %d: leave out the number to get all", MaxLast, q.Last)
	case len(q.Grep) > maxPattern:
		return model.Errorf(model.CodeInvalid, "the pattern has %d bytes, and may have %d", len(q.Grep), maxPattern)
	}
	tree, err := syntax.Parse(q.Grep, syntax.Perl)
	if err != nil {
		return model.Errorf(model.CodeInvalid, `the pattern %q is no regular expression: %s. Write \ before a character that stands for itself`,
			q.Grep, strings.TrimPrefix(err.Error(), "error parsing regexp: "))
	}
	if program, err := syntax.Compile(tree.Simplify()); err != nil || len(program.Inst) > maxProgram {
		return model.Errorf(model.CodeInvalid, "the pattern is too large once its repetitions are written out: use * or + in place of counts such as {500}")
	}
	return nil
}

// Overlaps reports whether the query's range touches the time between from and to.
func (q *Query) Overlaps(from, to int64) bool {
	return to >= q.Since && (q.Until == 0 || from <= q.Until)
}

// MayBeAlloc reports whether Name could be the start of an allocation's id.
func (q *Query) MayBeAlloc() bool {
	return len(q.Name) >= shortID && strings.Trim(q.Name, "0123456789abcdef-") == ""
}

// Frame is a piece of an answer; the JSON form is the API's.
type Frame struct {
	// Tasks is how many tasks are searched, counting each instance. Only the first frame has it.
	Tasks   int       `json:",omitempty"`
	Sources []*Source `json:",omitempty"`
	Lines   []Line    `json:",omitempty"`
	Notes   []Note    `json:",omitempty"`
	// End marks the last frame.
	End bool `json:",omitempty"`
}

// Source is a task of an allocation.
type Source struct {
	AllocID, Name, JobID, JobType, Group, Task string
	// Node is the name of the node, and Tasks the number of tasks in the group.
	Node  string
	Tasks int
}

// Line is one line of output, without its newline.
type Line struct {
	// Source is an index into the Sources of the same frame.
	Source int
	// Time is in nanoseconds since 1970, by the node's clock.
	Time   int64
	Stderr bool `json:",omitempty"`
	Data   []byte
}

// Note says that an answer lacks lines, and why. Text is a whole sentence.
type Note struct {
	Kind string
	Node string `json:",omitempty"`
	Text string
}

// The kinds of notes.
const (
	Unanswered = "unanswered"
	Dropped    = "dropped" // the node has deleted logs of ended instances
	Rotated    = "rotated" // a task has written more than its logs block keeps
	Damaged    = "damaged"
	Crowded    = "crowded" // the answer has reached a limit
)

// Filter is a Bloom filter of the apps and jobs of which a node has logs. In a large cluster it spares most nodes the search.
type Filter []byte

// NewFilter returns an empty filter. With 100 names, it is wrong about one other in 400.
func NewFilter() Filter { return make(Filter, 256) }

// Add adds the name of an app or job.
func (f Filter) Add(namespace, name string) {
	f.set(namespace, name)
	f.set(namespace, "")
}

// MayHold reports whether the node may have logs that a query asks for. Of a node without a filter nothing is known.
func (f Filter) MayHold(namespace string, q *Query) bool {
	return len(f) == 0 || f.has(namespace, q.Name) || q.MayBeAlloc() && f.has(namespace, "")
}

func (f Filter) set(namespace, name string) {
	for _, bit := range f.bits(namespace, name) {
		f[bit/8] |= 1 << (bit % 8)
	}
}

func (f Filter) has(namespace, name string) bool {
	for _, bit := range f.bits(namespace, name) {
		if f[bit/8]&(1<<(bit%8)) == 0 {
			return false
		}
	}
	return true
}

func (f Filter) bits(namespace, name string) [3]uint64 {
	parent, _, _ := strings.Cut(name, "/") // the launches of a periodic job would fill the filter
	h := fnv.New64a()
	h.Write([]byte(parent + "/" + namespace + "/"))
	sum := h.Sum64()
	size := 8 * uint64(len(f))
	return [3]uint64{(sum >> 8) % size, (sum >> 24) % size, (sum >> 40) % size}
}

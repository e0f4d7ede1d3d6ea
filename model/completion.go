package model

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// Completion makes a batch group work through its instances in order, and says when it ends early. A zero field has no effect.
type Completion struct {
	// Parallelism is how many instances run or wait for another attempt at once.
	Parallelism int
	// FailAfter ends the group when this many instances have failed for good.
	FailAfter int
	// SucceedAfter ends the group when this many instances have completed. If there are SuccessIndexes, only those count.
	SucceedAfter   int
	SuccessIndexes Ranges
	// FinalExitCodes are the exit codes after which an instance is not rescheduled.
	FinalExitCodes Ranges
}

// Succeeded reports whether the completed instances end the group. c may be nil.
func (c *Completion) Succeeded(completed []int) bool {
	if c == nil || c.SucceedAfter == 0 {
		return false
	}
	missing := c.SucceedAfter
	for _, index := range completed {
		if c.SuccessIndexes == "" || c.SuccessIndexes.Has(index) {
			missing--
		}
	}
	return missing <= 0
}

// IsFinal reports whether a task of a failed allocation has exited with one of FinalExitCodes. c may be nil.
func (c *Completion) IsFinal(a *Allocation) bool {
	if c == nil || c.FinalExitCodes == "" {
		return false
	}
	final := func(e *TaskEvent) bool { return e.Type == EventTerminated && c.FinalExitCodes.Has(e.ExitCode) }
	return seq.Any(maps.Values(a.TaskStates), func(t *TaskState) bool { return t != nil && t.Failed && slices.ContainsFunc(t.Events, final) })
}

// Ranges is a set of numbers in ascending order, such as "0,2-5".
type Ranges string

// RangesOf formats distinct numbers.
func RangesOf(numbers []int) Ranges {
	var parts []string
	for rest := slices.Sorted(slices.Values(numbers)); len(rest) > 0; {
		part, n := strconv.Itoa(rest[0]), 1
		for n < len(rest) && rest[n] == rest[0]+n {
			n++
		}
		if n > 1 {
			part += "-" + strconv.Itoa(rest[n-1])
		}
		parts, rest = append(parts, part), rest[n:]
	}
	return Ranges(strings.Join(parts, ","))
}

func parseRange(text string) (first, last int, ok bool) {
	from, to, spans := strings.Cut(text, "-")
	if !spans {
		to = from
	}
	a, errFrom := strconv.ParseUint(from, 10, 30)
	b, errTo := strconv.ParseUint(to, 10, 30)
	return int(a), int(b), errFrom == nil && errTo == nil && a <= b
}

// Has reports whether n is in the set.
func (r Ranges) Has(n int) bool {
	for part := range strings.SplitSeq(string(r), ",") {
		if first, last, ok := parseRange(part); ok && first <= n && n <= last {
			return true
		}
	}
	return false
}

// Len returns the size of the set, or 0 if it is malformed.
func (r Ranges) Len() (n int) {
	next := 0
	for part := range strings.SplitSeq(string(r), ",") {
		first, last, ok := parseRange(part)
		if !ok || first < next {
			return 0
		}
		next = last + 1
		n += next - first
	}
	return n
}

package logsearch

import (
	"container/heap"
	"fmt"
	"iter"
	"slices"
)

const (
	// lineCost is added to the length of each line, so that a limit in bytes also limits the number of empty lines.
	lineCost = 64
	// maxLastBytes limits the memory for Query.Last.
	maxLastBytes = 16 << 20
)

// Entry is a line with its source.
type Entry struct {
	From *Source
	Line
}

// Run is a sequence of lines whose order a merge keeps.
type Run struct {
	// Start is no later than the first line. Next is not called before the merge has reached that time, so
	// only runs that overlap in time take memory together.
	Start int64
	// Next returns further lines, or none at the end.
	Next func() []Entry

	lines []Entry
	order int
}

// runHeap has the run with the earliest next line on top.
type runHeap []*Run

func (h runHeap) Len() int      { return len(h) }
func (h runHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *runHeap) Push(run any) { *h = append(*h, run.(*Run)) }

func (h runHeap) Less(i, j int) bool {
	return h[i].Start < h[j].Start || h[i].Start == h[j].Start && h[i].order < h[j].order
}

func (h *runHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

func merge(runs []*Run) iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		for i, run := range runs {
			run.order = i
		}
		h := runHeap(slices.Clone(runs))
		heap.Init(&h)
		for len(h) > 0 {
			run := h[0]
			if len(run.lines) > 0 {
				if !yield(run.lines[0]) {
					return
				}
				run.lines = run.lines[1:]
			}
			if len(run.lines) == 0 {
				run.lines = run.Next()
			}
			if len(run.lines) == 0 {
				heap.Pop(&h)
				continue
			}
			run.Start = run.lines[0].Time
			heap.Fix(&h, 0)
		}
	}
}

// last returns the last n lines, or fewer and a note if they are too large.
func last(all iter.Seq[Entry], n int64) (kept []Entry, notes []Note) {
	size := 0
	cut := false
	for e := range all {
		e.Data = slices.Clone(e.Data) // or each line would hold on to its whole batch
		kept = append(kept, e)
		size += len(e.Data)
		for int64(len(kept)) > n || size > maxLastBytes {
			cut = int64(len(kept)) <= n
			size -= len(kept[0].Data)
			kept[0] = Entry{}
			kept = kept[1:]
		}
	}
	if cut {
		notes = []Note{{Kind: Crowded, Text: fmt.Sprintf("Only the last %d lines fit into %d MB.", len(kept), maxLastBytes>>20)}}
	}
	return kept, notes
}

// Merge sends the lines of the runs in order of time, in frames of about frameBytes. It returns the last frame instead of
// sending it, for the caller to add its notes.
func Merge(q *Query, runs []*Run, frameBytes int, send func(*Frame) error) (*Frame, error) {
	lines := merge(runs)
	var notes []Note
	if q.Last > 0 {
		var kept []Entry
		kept, notes = last(lines, q.Last)
		lines = slices.Values(kept)
	}
	frame := &Frame{}
	listed := map[*Source]int{}
	size := 0
	count := int64(0)
	for e := range lines {
		if size >= frameBytes {
			if err := send(frame); err != nil {
				return nil, err
			}
			frame = &Frame{}
			clear(listed)
			size = 0
		}
		if _, ok := listed[e.From]; !ok {
			listed[e.From] = len(frame.Sources)
			frame.Sources = append(frame.Sources, e.From)
		}
		e.Source = listed[e.From]
		frame.Lines = append(frame.Lines, e.Line)
		size += len(e.Data) + lineCost
		count++
		if count == q.First {
			break
		}
	}
	frame.Notes = notes
	frame.End = true
	return frame, nil
}

// Entries returns the frame's lines with their sources. It fails if a line has none.
func (f *Frame) Entries() ([]Entry, error) {
	out := make([]Entry, len(f.Lines))
	for i, line := range f.Lines {
		if line.Source < 0 || line.Source >= len(f.Sources) || f.Sources[line.Source] == nil {
			return nil, fmt.Errorf("a line names source %d of %d", line.Source, len(f.Sources))
		}
		out[i] = Entry{f.Sources[line.Source], line}
	}
	return out, nil
}

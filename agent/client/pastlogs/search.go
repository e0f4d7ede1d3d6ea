package pastlogs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/steppe-project/steppe/agent/client/fs"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/logsearch"
)

// maxNotes bounds the notes of one kind in a node's answer.
const maxNotes = 3

// search is one search on a node. It runs in one goroutine, so all streams share its buffers.
type search struct {
	*msg.NodeLogSearchRequest
	ctx     context.Context
	send    func(*logsearch.Frame) error
	sent    time.Time
	err     error
	matcher *matcher
	reader  reader
	block   fs.Block
	runs    map[string][]*logsearch.Run // by allocation
	notes   []logsearch.Note
	noted   map[string]int // by kind
	closers []func()
}

// Selects reports whether a search asks for an instance, and may read it.
func Selects(r *msg.NodeLogSearchRequest, in *Instance) bool {
	q := &r.Query
	named := in.Job == q.Name || in.App == q.Name || in.JobID == q.Name || q.MayBeAlloc() && strings.HasPrefix(in.AllocID, q.Name)
	narrowed := (q.Group == "" || q.Group == in.Group) && (q.Task == "" || slices.Contains(in.Tasks, q.Task))
	return named && narrowed && in.Namespace == r.Namespace && r.Reaches(in.NamespaceID, in.Index)
}

// Search sends the lines that a request asks for, in order of time, from the archives and from the allocations in live.
// The first frame has no lines, and neither have those that only show that the search is going on.
func (s *Store) Search(ctx context.Context, r *msg.NodeLogSearchRequest, live []Live, send func(*logsearch.Frame) error) error {
	if err := r.Query.Validate(); err != nil {
		return err
	}
	x := &search{NodeLogSearchRequest: r, ctx: ctx, send: send, sent: time.Now(), runs: map[string][]*logsearch.Run{}, noted: map[string]int{}}
	defer x.close()
	var err error
	if x.matcher, err = newMatcher(r.Query.Grep); err != nil {
		return err
	}
	if x.reader.decoder, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(2*fs.MaxBlock)); err != nil {
		return err
	}
	x.closers = append(x.closers, x.reader.decoder.Close)
	if err := s.open(x, live); err != nil {
		return err
	}
	var runs []*logsearch.Run
	for _, id := range seq.SortedKeys(x.runs) {
		runs = append(runs, x.runs[id]...)
	}
	last, err := logsearch.Merge(&r.Query, runs, r.FrameBytes, send)
	if err := cmp.Or(x.err, err); err != nil {
		return err
	}
	for _, kind := range seq.SortedKeys(x.noted) {
		if more := x.noted[kind] - maxNotes; more > 0 {
			x.notes = append(x.notes, logsearch.Note{Kind: kind, Node: x.Node, Text: fmt.Sprintf("On node %s, %d more logs are %s.", x.Node, more, kind)})
		}
	}
	last.Notes = append(last.Notes, x.notes...)
	return send(last)
}

func (x *search) close() {
	for _, closer := range x.closers {
		closer()
	}
}

func (x *search) note(kind, format string, args ...any) {
	note := logsearch.Note{Kind: kind, Node: x.Node, Text: "On node " + x.Node + ", " + fmt.Sprintf(format, args...) + "."}
	if slices.Contains(x.notes, note) {
		return
	}
	x.noted[kind]++
	if x.noted[kind] <= maxNotes {
		x.notes = append(x.notes, note)
	}
}

func clock(ns int64) string { return time.Unix(0, ns).UTC().Format(time.RFC3339) }

// String names the instance in notes.
func (in *Instance) String() string { return fmt.Sprintf("%s (allocation %.8s)", in.Name, in.AllocID) }

// open finds the streams to search, and sends the first frame. It looks at the directories before the archives: if the collector
// takes an allocation meanwhile, its archive is then found, and replaces what was left of the directory.
func (s *Store) open(x *search, live []Live) error {
	tasks := map[string]int{} // by allocation
	for _, l := range live {
		if Selects(x.NodeLogSearchRequest, &l.Instance) {
			tasks[l.AllocID] = len(l.Tasks)
			x.addDirectory(l)
		}
	}
	archives := s.find(x)
	for _, a := range archives {
		tasks[a.AllocID] = len(a.Tasks)
	}
	first := &logsearch.Frame{}
	for _, n := range tasks {
		if x.Query.Task != "" {
			n = 1
		}
		first.Tasks += n
	}
	x.err = x.send(first)
	for _, a := range archives {
		if x.goesOn() {
			x.addArchive(a, s.path(&a.Instance))
		}
	}
	return x.err
}

// find returns the archives to search, and notes those that are missing.
func (s *Store) find(x *search) (found []*archive) {
	s.lock()
	defer s.mu.Unlock()
	q := &x.Query
	for _, a := range s.archives {
		switch {
		case a.Namespace != x.Namespace || !q.Overlaps(a.From, a.To):
		case a.Job == "":
			x.note(logsearch.Damaged, "the archive of allocation %.8s is damaged, and may have lines of %s", a.AllocID, q.Name)
		case Selects(x.NodeLogSearchRequest, &a.Instance):
			found = append(found, a)
		}
	}
	parent, _, _ := strings.Cut(q.Name, "/")
	for _, l := range s.losses {
		named := l.Job == "" || l.Job == q.Name || l.Job == parent || l.App == q.Name
		if named && l.Namespace == x.Namespace && x.Reaches(l.NamespaceID, l.Index) && q.Overlaps(l.From, l.To) {
			x.note(logsearch.Dropped, "logs of %s up to %s are gone, because %s", cmp.Or(l.Job, "some jobs"), clock(l.To), l.Reason)
		}
	}
	return found
}

// goesOn reports whether the search should continue, and tells the server now and then that it does.
func (x *search) goesOn() bool {
	x.err = cmp.Or(x.err, x.ctx.Err(), x.matcher.checkSpeed())
	if x.err == nil && time.Since(x.sent) >= fs.Heartbeat {
		x.err = x.send(&logsearch.Frame{})
		x.sent = time.Now()
	}
	return x.err == nil
}

func (x *search) wants(s stream) bool {
	return (x.Query.Task == "" || x.Query.Task == s.Task) && (x.Query.Type == "" || x.Query.Type == s.Kind)
}

func (x *search) addDirectory(l Live) {
	for _, task := range l.Tasks {
		for _, kind := range kinds {
			if s := (stream{Task: task, Kind: kind}); x.wants(s) {
				x.addFiles(l, s)
			}
		}
	}
}

func (x *search) addFiles(l Live, s stream) {
	unreadable := func(err error) {
		x.note(logsearch.Damaged, "the %s of task %s of %s cannot be read: %v", s.Kind, s.Task, &l.Instance, err)
	}
	blocks, err := fs.OpenBlocks(l.Root, s.Task, s.Kind, x.Query.Since, math.MaxInt64)
	if err != nil {
		unreadable(err)
		return
	}
	x.closers = append(x.closers, blocks.Close)
	s.Begins = blocks.Begins
	from := x.sourceOf(&l.Instance, s)
	if lines := x.tail(l, s, from, blocks.Size); lines != nil {
		x.runs[l.AllocID] = append(x.runs[l.AllocID], &logsearch.Run{Next: func() (all []logsearch.Entry) {
			all, lines = lines, nil
			return all
		}})
		return
	}
	x.addRun(from, s, 0, func() bool {
		if err := blocks.Next(&x.block); err != nil {
			unreadable(err)
			return false
		}
		if blocks.Missed {
			x.note(logsearch.Rotated, "files of %s were rotated or collected during the search", &l.Instance)
		}
		return len(x.block.Text) > 0
	})
}

// tail looks for a query's last lines ever further back in a stream, as long as that costs much less than reading all of it. It returns
// nil if it has not found enough.
func (x *search) tail(l Live, s stream, from *logsearch.Source, size int64) []logsearch.Entry {
	const shortest, longest, growth = 16 << 10, 8 << 20, 8
	for bytes := int64(shortest); x.Query.Last > 0 && bytes <= min(size/growth, longest); bytes *= growth {
		blocks, err := fs.OpenBlocks(l.Root, s.Task, s.Kind, x.Query.Since, bytes)
		if err != nil { // reading all of it reports that
			return nil
		}
		var found []logsearch.Entry
		for err = blocks.Next(&x.block); err == nil && len(x.block.Text) > 0 && x.goesOn(); err = blocks.Next(&x.block) {
			found = append(found, x.lines(from, s.Kind == "stderr")...)
		}
		blocks.Close()
		surplus := int64(len(found)) - x.Query.Last
		if err == nil && !blocks.Missed && surplus > 0 { // the first may be only the end of a line
			return slices.Clone(found[surplus:])
		}
	}
	return nil
}

func (x *search) addArchive(a *archive, path string) {
	lost := func(err error) {
		if errors.Is(err, iofs.ErrNotExist) {
			x.note(logsearch.Dropped, "the archive of %s has been deleted", &a.Instance)
		} else {
			x.note(logsearch.Damaged, "the archive of %s is damaged, and lines are missing", &a.Instance)
		}
	}
	end, err := readFooter(path)
	if err != nil {
		lost(err)
		return
	}
	delete(x.runs, a.AllocID)
	for _, s := range seq.Select(end.Streams, x.wants) {
		x.addRun(x.sourceOf(&a.Instance, s), s, a.From, func() bool {
			more, err := x.readArchive(path, &s)
			if err != nil {
				lost(err)
				x.block = fs.Block{}
			}
			return more
		})
	}
}

// readArchive reads a stream's next block, and reports whether it is worth another call. It opens the file each time, so
// that a search of thousands of archives holds none open.
func (x *search) readArchive(path string, s *stream) (more bool, err error) {
	if s.Offset >= s.End {
		return false, nil
	}
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	frameBytes, err := x.reader.stamps(f, s, &x.block)
	if err != nil || !x.inRange() {
		return err == nil, err
	}
	return true, x.reader.text(f, s, frameBytes, &x.block)
}

// sourceOf describes a stream, and notes it if it begins later than the query.
func (x *search) sourceOf(in *Instance, s stream) *logsearch.Source {
	if s.Begins > 0 && x.Query.Overlaps(in.Created, s.Begins-1) {
		x.note(logsearch.Rotated, "the %s of task %s of %s begins at %s, because it wrote more than its logs block or client.logs_max_mb keeps",
			s.Kind, s.Task, in, clock(s.Begins))
	}
	return &logsearch.Source{
		AllocID: in.AllocID, Name: in.Name, JobID: in.JobID, JobType: in.JobType, Group: in.Group, Task: s.Task, Node: x.Node, Tasks: len(in.Tasks),
	}
}

// addRun adds a stream to the merge. next reads its next block into x.block, and returns false at the end.
func (x *search) addRun(from *logsearch.Source, s stream, start int64, next func() bool) {
	x.runs[from.AllocID] = append(x.runs[from.AllocID], &logsearch.Run{Start: start, Next: func() (lines []logsearch.Entry) {
		for len(lines) == 0 && x.goesOn() && next() {
			lines = x.lines(from, s.Kind == "stderr")
		}
		return lines
	}})
}

func (x *search) inRange() bool {
	return slices.ContainsFunc(x.block.Stamps, func(s fs.Stamp) bool { return x.Query.Overlaps(s.Time, s.Time) })
}

// lines returns copies of the block's lines that the query asks for.
func (x *search) lines(from *logsearch.Source, stderr bool) (out []logsearch.Entry) {
	if !x.inRange() {
		return nil
	}
	stamps := x.block.Stamps
	for _, offset := range x.matcher.candidates(x.block.Text) {
		for len(stamps) > 1 && stamps[1].Offset <= int64(offset) {
			stamps = stamps[1:]
		}
		time := stamps[0].Time
		if line := lineAt(x.block.Text, offset); x.Query.Overlaps(time, time) && x.matcher.matches(line) {
			out = append(out, logsearch.Entry{From: from, Line: logsearch.Line{Time: time, Stderr: stderr, Data: slices.Clone(line)}})
		}
		if x.matcher.slowTime > 0 && !x.goesOn() {
			break
		}
	}
	return out
}

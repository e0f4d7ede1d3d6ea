// Package logmerge answers a search of logs by asking the nodes, and merging their lines by time.
//
// Contract and invariants:
//
//   - No allocation has to be in the state: nodes answer from their own records, for the namespace that the token may read.
//   - A large cluster asks only the nodes that run the job, or whose filter says that they may have its logs.
//   - A node that fails spoils only its part of the answer, and a note names it.
//   - A search holds about two frames of each node, and frames are smaller the more nodes are asked.
//
// Example:
//
//	logmerge.New(logmerge.Config{Store: store, Node: srv.Node, ReadyNode: srv.ReadyNode, Filter: k.LogFilter, Gone: k.GoneWithLogs}).Register(srv)
package logmerge

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/logsearch"
)

const (
	// askAll is the size of a cluster up to which every ready node is asked, since a filter may be some seconds old.
	askAll = 200
	// askedAtOnce is how many nodes look for their first lines at the same time.
	askedAtOnce = 64
	// maxOpen bounds the nodes that have more than one frame, each of which takes a stream until the merge is done.
	maxOpen = 1000
	// The frames of all nodes share frameBudget, within these sizes.
	frameBudget, minFrame, maxFrame = 16 << 20, 2 << 10, 128 << 10
	// patience is how long a node may be silent. While it searches, it sends a frame every second.
	patience = 10 * time.Second
	// maxSearches limits the searches that run at the same time. One namespace gets half of them.
	maxSearches = 32
	maxNotes    = 100
)

// Config is what a Searcher needs. All fields are required.
type Config struct {
	Store *state.Store
	// Node and ReadyNode are those of rpc.Server.
	Node, ReadyNode func(nodeID string) rpc.Caller
	// Filter returns the last filter that a node has sent, or nil.
	Filter func(nodeID string) logsearch.Filter
	// Gone returns the names of the nodes that have left the cluster with logs that a query may ask for.
	Gone func(namespace string, q *logsearch.Query) []string
}

// Searcher holds the handler.
type Searcher struct {
	cfg   Config
	slots *keylock.Pool
}

// New makes the handler.
func New(cfg Config) *Searcher { return &Searcher{cfg: cfg, slots: keylock.NewPool(maxSearches)} }

// Register adds the handler to srv.
func (s *Searcher) Register(srv *rpc.Server) { rpc.HandleStream(srv, msg.LogSearch, s.search) }

func (s *Searcher) search(ctx context.Context, st *rpc.Stream[logsearch.Frame, msg.LogSearchRequest]) error {
	req, err := st.Recv()
	if err != nil {
		return err
	}
	snap := s.cfg.Store.Snapshot()
	ask, err := forNodes(ctx, snap, req)
	if err != nil {
		return err
	}
	done, ok := s.slots.TryAcquire(ask.Namespace)
	if !ok {
		return model.Errorf(model.CodeUnavailable, "the namespace %q has used up its share of this server's searches: try again", ask.Namespace)
	}
	defer done()
	ctx, cancel := context.WithCancel(ctx) // ends the nodes' streams
	defer cancel()
	nodes := s.choose(snap, ask)
	ask.FrameBytes = min(max(frameBudget/max(len(nodes), 1), minFrame), maxFrame)
	a := &answer{}
	var asking errgroup.Group
	asking.SetLimit(askedAtOnce)
	for _, node := range nodes {
		asking.Go(func() error {
			a.ask(ctx, node, s.caller(node), *ask)
			return nil
		})
	}
	_ = asking.Wait() // failures are notes
	if ask.Query.NodeID == "" {
		for _, name := range s.cfg.Gone(ask.Namespace, &ask.Query) {
			a.add(0, logsearch.Note{Kind: logsearch.Unanswered, Node: name, Text: "Node " + name + " has left the cluster, so its lines are missing."})
		}
	}
	if err := st.Send(&logsearch.Frame{Tasks: a.tasks}); err != nil {
		return err
	}
	last, err := logsearch.Merge(&ask.Query, a.runs, maxFrame, st.Send)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	last.Notes = append(last.Notes, a.allNotes()...)
	return st.Send(last)
}

// forNodes checks a request, and returns what to ask the nodes.
func forNodes(ctx context.Context, snap *state.Snapshot, req *msg.LogSearchRequest) (*msg.NodeLogSearchRequest, error) {
	ask := &msg.NodeLogSearchRequest{Namespace: req.RequestNamespace(), Query: req.Query}
	if ask.Namespace == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, "logs are searched in one namespace: name it in place of %q", ask.Namespace)
	}
	if id := ask.Query.NodeID; id != "" && snap.Node(id) == nil {
		return nil, model.Errorf(model.CodeNotFound, "node %q not found: give its whole id", id)
	}
	if !rpc.PrincipalOf(ctx).Management {
		ask.MinIndex = math.MaxUint64
		if ns := snap.Namespace(ask.Namespace); ns != nil {
			ask.MinIndex, ask.NamespaceIDs = ns.Start(), ns.IDs()
		}
	}
	return ask, ask.Query.Validate()
}

// choose returns the nodes that may have logs that are asked for.
func (s *Searcher) choose(snap *state.Snapshot, ask *msg.NodeLogSearchRequest) []*model.Node {
	if id := ask.Query.NodeID; id != "" {
		return []*model.Node{snap.Node(id)}
	}
	placed := map[string]bool{}
	for a := range snap.AllocsIn(ask.Namespace) {
		if !placed[a.NodeID] && (a.JobID == ask.Query.Name || a.Job != nil && apps.NameOf(a.Job) == ask.Query.Name) {
			placed[a.NodeID] = true
		}
	}
	nodes := slices.Collect(snap.Nodes(state.Range{}))
	small := len(nodes) <= askAll
	return slices.DeleteFunc(nodes, func(n *model.Node) bool {
		return !placed[n.ID] && !(small && n.Status == model.NodeStatusReady) && !s.cfg.Filter(n.ID).MayHold(ask.Namespace, &ask.Query)
	})
}

func (s *Searcher) caller(node *model.Node) rpc.Caller {
	if node.Status == model.NodeStatusReady {
		return s.cfg.ReadyNode(node.ID)
	}
	return s.cfg.Node(node.ID)
}

// answer collects what the nodes say.
type answer struct {
	mu            sync.Mutex
	runs          []*logsearch.Run
	notes         []logsearch.Note
	tasks         int
	open, leftOut int
}

// ask starts the search on a node, and waits for its first lines.
func (a *answer) ask(ctx context.Context, node *model.Node, to rpc.Caller, req msg.NodeLogSearchRequest) {
	req.Node = node.Name
	n := &nodeStream{answer: a, name: node.Name}
	ctx, n.cancel = context.WithCancelCause(ctx)
	n.ctx = ctx
	err := n.patiently(func() (err error) {
		if n.stream, err = msg.ClientLogSearch.Open(ctx, to); err != nil {
			return err
		}
		return n.send(&req)
	})
	if err != nil {
		n.fail(err)
		return
	}
	n.ahead = n.receive()
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case len(n.ahead) == 0:
		return
	case n.ended:
	case a.open < maxOpen:
		a.open++
	default:
		a.leftOut++
		n.cancel(nil)
		return
	}
	a.runs = append(a.runs, &logsearch.Run{Start: n.ahead[0].Time, Next: n.next})
}

func (a *answer) add(tasks int, notes ...logsearch.Note) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tasks += tasks
	a.notes = append(a.notes, notes...)
}

func (a *answer) allNotes() []logsearch.Note {
	notes := a.notes
	slices.SortStableFunc(notes, func(a, b logsearch.Note) int { return strings.Compare(a.Node, b.Node) })
	if more := len(notes) - maxNotes; more > 0 {
		notes = append(notes[:maxNotes], logsearch.Note{Kind: logsearch.Crowded, Text: fmt.Sprintf("%d more notes like these are left out.", more)})
	}
	if a.leftOut > 0 {
		notes = append(notes, logsearch.Note{Kind: logsearch.Crowded, Text: fmt.Sprintf(
			"The lines of %d nodes are left out, because more than %d have many: choose a shorter time, a pattern, a group or a node.", a.leftOut, maxOpen)})
	}
	return notes
}

// nodeStream is the answer of one node.
type nodeStream struct {
	answer *answer
	name   string
	ctx    context.Context
	cancel context.CancelCauseFunc
	stream *rpc.Stream[msg.NodeLogSearchRequest, logsearch.Frame]
	ahead  []logsearch.Entry // the first lines, until the merge takes them
	ended  bool
}

var errSilent = fmt.Errorf("it was silent for %s", patience)

func (n *nodeStream) patiently(do func() error) error {
	defer time.AfterFunc(patience, func() { n.cancel(errSilent) }).Stop()
	return do()
}

func (n *nodeStream) send(req *msg.NodeLogSearchRequest) error {
	if err := n.stream.Send(req); !errors.Is(err, io.EOF) { // then Recv has the reason
		return err
	}
	return nil
}

// next returns the node's next lines, and lets it prepare those after them.
func (n *nodeStream) next() []logsearch.Entry {
	lines := n.ahead
	n.ahead = nil
	if lines == nil {
		lines = n.receive()
	}
	if !n.ended {
		if err := n.patiently(func() error { return n.send(&msg.NodeLogSearchRequest{}) }); err != nil {
			n.fail(err)
		}
	}
	return lines
}

// receive waits for a frame with lines. It returns none at the end.
func (n *nodeStream) receive() (lines []logsearch.Entry) {
	for !n.ended && len(lines) == 0 {
		var frame *logsearch.Frame
		err := n.patiently(func() (err error) {
			if frame, err = n.stream.Recv(); err == nil {
				lines, err = frame.Entries()
			}
			return err
		})
		if err != nil {
			n.fail(err)
			return nil
		}
		n.answer.add(frame.Tasks, frame.Notes...)
		if frame.End {
			n.ended = true
			n.cancel(nil)
		}
	}
	return lines
}

func (n *nodeStream) fail(err error) {
	if n.ctx.Err() != nil {
		err = context.Cause(n.ctx)
	}
	n.ended = true
	n.cancel(nil)
	note := logsearch.Note{Kind: logsearch.Unanswered, Node: n.name, Text: fmt.Sprintf("Node %s did not answer, so its lines are missing: %v.", n.name, err)}
	if model.CodeOf(err) == model.CodeInvalid {
		note.Text = fmt.Sprintf("Node %s has stopped the search, so lines are missing: %v.", n.name, err)
	}
	n.answer.add(0, note)
}

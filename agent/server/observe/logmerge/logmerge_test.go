package logmerge

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
)

type nodeSide = rpc.Stream[logsearch.Frame, msg.NodeLogSearchRequest]

type cluster struct {
	store   *state.Store
	nodes   map[string]rpc.Caller
	filters map[string]logsearch.Filter
	mu      sync.Mutex
	asked   int
}

// newCluster makes ready nodes, named by their number. A nil handler is a node that does not know the call.
func newCluster(handlers ...func(context.Context, *nodeSide) error) *cluster {
	c := &cluster{store: state.New(), nodes: map[string]rpc.Caller{}, filters: map[string]logsearch.Filter{}}
	txn := c.store.Begin(1)
	for i, handler := range handlers {
		id := fmt.Sprint("n", i)
		txn.Put(&model.Node{ID: id, Name: id, Status: model.NodeStatusReady})
		srv := rpc.NewServer(rpc.Config{})
		if handler != nil {
			rpc.HandleStream(srv, msg.ClientLogSearch, handler)
		}
		c.nodes[id] = srv.Caller()
	}
	txn.Publish()
	return c
}

// writes returns a node that sends a frame for each time, and then does what end says.
func writes(end func(context.Context, *nodeSide) error, times ...int64) func(context.Context, *nodeSide) error {
	return func(ctx context.Context, st *nodeSide) error {
		if _, err := st.Recv(); err != nil {
			return err
		}
		for _, time := range times {
			if err := st.Send(&logsearch.Frame{Sources: []*logsearch.Source{{}}, Lines: []logsearch.Line{{Time: time}}}); err != nil {
				return err
			}
			if _, err := st.Recv(); err != nil {
				return err
			}
		}
		return end(ctx, st)
	}
}

func ends(_ context.Context, st *nodeSide) error { return st.Send(&logsearch.Frame{End: true}) }

func hangs(ctx context.Context, _ *nodeSide) error {
	<-ctx.Done()
	return ctx.Err()
}

func (c *cluster) search(t *testing.T, q logsearch.Query) (times []int64, notes []string) {
	node := func(id string) rpc.Caller {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.asked++
		return c.nodes[id]
	}
	srv := rpc.NewServer(rpc.Config{})
	New(Config{
		Store: c.store, Node: node, ReadyNode: node,
		Filter: func(id string) logsearch.Filter { return c.filters[id] }, Gone: func(string, *logsearch.Query) []string { return nil },
	}).Register(srv)
	st, err := msg.LogSearch.Open(t.Context(), srv.Caller())
	if err != nil {
		t.Fatal(err)
	}
	defer st.Close()
	if err := st.Send(&msg.LogSearchRequest{Query: q}); err != nil {
		t.Fatal(err)
	}
	for {
		f, err := st.Recv()
		if err != nil {
			t.Fatal(err)
		}
		for _, l := range f.Lines {
			times = append(times, l.Time)
		}
		for _, n := range f.Notes {
			notes = append(notes, strings.TrimSpace(n.Kind+" "+n.Node))
		}
		if f.End {
			return times, notes
		}
	}
}

func TestFailingNodesAreNamed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lies := func(_ context.Context, st *nodeSide) error {
			return st.Send(&logsearch.Frame{Lines: []logsearch.Line{{Source: 7}}})
		}
		c := newCluster(writes(ends, 1, 4, 6), writes(hangs, 2, 5), nil, hangs, writes(lies, 3), writes(ends))
		times, notes := c.search(t, logsearch.Query{Name: "web"})
		want := []string{"unanswered n1", "unanswered n2", "unanswered n3", "unanswered n4"}
		if !slices.Equal(times, []int64{1, 2, 3, 4, 5, 6}) || !slices.Equal(notes, want) {
			t.Errorf("%v, %q", times, notes)
		}
	})
}

func TestFirstAndLastLines(t *testing.T) {
	c := newCluster(writes(ends, 1, 4, 6), writes(ends, 2, 3, 5))
	first, _ := c.search(t, logsearch.Query{Name: "web", First: 2})
	last, _ := c.search(t, logsearch.Query{Name: "web", Last: 2})
	if !slices.Equal(first, []int64{1, 2}) || !slices.Equal(last, []int64{5, 6}) {
		t.Errorf("%v, %v", first, last)
	}
}

func TestLargeClusterAsksFewNodes(t *testing.T) {
	c := newCluster(slices.Repeat([]func(context.Context, *nodeSide) error{writes(ends, 1)}, 10_000)...)
	for i := range 10_000 {
		f := logsearch.NewFilter()
		f.Add("default", "everywhere")
		for j := range 50 {
			f.Add("default", fmt.Sprint("job-", (i+j*97)%5000))
		}
		c.filters[fmt.Sprint("n", i)] = f
	}
	for _, name := range []string{"job-1", "job-42", "job-4711"} {
		c.asked = 0
		c.search(t, logsearch.Query{Name: name})
		if c.asked < 100 || c.asked > 200 {
			t.Errorf("%d nodes are asked for %s, and 100 have it", c.asked, name)
		}
	}
	if times, notes := c.search(t, logsearch.Query{Name: "everywhere"}); len(times) != maxOpen || !slices.Equal(notes, []string{"crowded"}) {
		t.Errorf("%d lines, %q", len(times), notes)
	}
}

package secrets

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// claimTime is how long a new leader lets holders claim their turns before it gives new ones.
const claimTime = 2 * time.Second

type group struct{ namespace, job, name string }

// turn is one allocation's place in the line of its group.
type turn struct {
	allocID string
	limit   int // max_parallel of its version; 0 = all
	tasks   int // that share it
	held    bool
	granted chan struct{}
}

// turns is in the leader's memory only.
type turns struct {
	mu     sync.Mutex
	groups map[group][]*turn // in order of arrival

	term, index uint64 // of the present leader, and of the state when it began
	began       time.Time
}

// begin notes a term when it is first seen, and returns its beginning.
func (ts *turns) begin(term, index uint64) (time.Time, uint64) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if term > ts.term {
		ts.term, ts.index, ts.began = term, index, time.Now()
	}
	return ts.began, ts.index
}

// join queues an allocation. One that held a turn under an earlier leader keeps it.
func (ts *turns) join(g group, allocID string, limit int, held bool) *turn {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	i := slices.IndexFunc(ts.groups[g], func(t *turn) bool { return t.allocID == allocID })
	if i < 0 {
		i, ts.groups[g] = len(ts.groups[g]), append(ts.groups[g], &turn{allocID: allocID, limit: limit, granted: make(chan struct{})})
	}
	t := ts.groups[g][i]
	if t.tasks++; held && !t.held {
		t.grant()
	}
	advance(ts.groups[g])
	return t
}

func (ts *turns) leave(g group, t *turn) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	t.tasks--
	if ts.groups[g] = slices.DeleteFunc(ts.groups[g], func(t *turn) bool { return t.tasks == 0 }); len(ts.groups[g]) == 0 {
		delete(ts.groups, g)
	}
	advance(ts.groups[g])
}

func (t *turn) grant() {
	t.held = true
	close(t.granted)
}

func advance(line []*turn) {
	held := 0
	for _, t := range line {
		if t.held {
			held++
		}
	}
	for _, t := range line {
		if !t.held && (t.limit == 0 || held < t.limit) {
			held++
			t.grant()
		}
	}
}

var errDeposed = model.Errorf(model.CodeUnavailable, "the leader has changed")

// relayTurn carries a node's request to the leader, until that one is replaced.
func (d *Desk) relayTurn(ctx context.Context, node *rpc.Stream[msg.Empty, msg.RestartTurnRequest]) error {
	r, err := node.Recv()
	if err != nil {
		return err
	}
	lead := d.cfg.Host.Leadership()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		select {
		case <-lead.Changed:
		case <-ctx.Done():
		}
		return errDeposed
	})
	g.Go(func() error {
		leader, err := msg.LeaderTurn.Open(ctx, d.leader)
		if err != nil {
			return err
		}
		defer leader.Close()
		_ = leader.Send(r) // Recv tells why
		for err == nil {
			if _, err = leader.Recv(); err == nil {
				err = node.Send(&msg.Empty{})
			}
		}
		return err
	})
	return g.Wait()
}

func (d *Desk) restartTurn(ctx context.Context, st *rpc.Stream[msg.Empty, msg.RestartTurnRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	lead := d.cfg.Host.Leadership()
	if !lead.Self {
		return errDeposed
	}
	changes := d.cfg.Store.Watch(state.TopicKey(state.TableAllocs, r.AllocID), state.TopicKey(state.TableNodes, r.NodeID))
	defer changes.Close()
	a, err := d.holder(r)
	if err != nil {
		return err
	}
	g, limit := group{a.Namespace, a.JobID, a.TaskGroup}, 1
	if u := a.Job.Group(a.TaskGroup).Update; u != nil {
		limit = u.MaxParallel
	}
	if began, index := d.turns.begin(lead.Term, d.cfg.Store.Snapshot().Index()); !r.Held && a.Job.CreateIndex <= index {
		select {
		case <-time.After(claimTime - time.Since(began)):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	t := d.turns.join(g, a.ID, limit, r.Held)
	defer d.turns.leave(g, t)
	for granted := t.granted; err == nil; {
		select {
		case <-granted:
			if granted = nil; d.cfg.Host.Leadership().Changed != lead.Changed { // the holders left with the term
				return errDeposed
			}
			err = st.Send(&msg.Empty{})
		case <-changes.C():
			_, err = d.holder(r)
		case <-lead.Changed:
			err = errDeposed
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// holder returns the allocation while it may hold a turn. A silent node's stream may stay open long.
func (d *Desk) holder(r *msg.RestartTurnRequest) (*model.Allocation, error) {
	snap := d.cfg.Store.Snapshot()
	a, err := liveAlloc(snap, r.NodeProof, r.AllocID)
	if err == nil && snap.Node(r.NodeID).Status != model.NodeStatusReady {
		return nil, model.Errorf(model.CodeUnavailable, "node %s is not ready", r.NodeID)
	}
	return a, err
}

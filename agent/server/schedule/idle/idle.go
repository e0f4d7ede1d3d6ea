// Package idle stops the groups whose HTTP routes have had no request for their configured idle time, and starts them again
// when an ingress proxy receives a request for them. Only the leader stops and starts groups.
//
// Contract and invariants:
//
//   - A group is stopped only when every node with an ingress has vouched for the whole idle time. A new leader and
//     a missing report start that time anew.
//   - A request that comes after a node's last report is announced by Ingress.Wake, which prevents or undoes a stop.
//   - A group that something other than requests needs is kept running, and started if it is idle.
//
// Example:
//
//	h := idle.New(idle.Config{Store: store, Proposer: host, Quiet: keeper.Quiet, Now: host.Now})
//	h.Register(srv)
//	loop.RunTasks(term, store, log, h.LeaderTask())
package idle

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// interval is the time between two checks for idle groups.
	interval = 3 * time.Second
	// maxInterval is the longest gap between two checks that is sure not to miss a request. Nodes keep reporting a request for a minute.
	maxInterval = 20 * time.Second
)

// Config is what Handlers need. All fields are required.
type Config struct {
	Store    *state.Store
	Proposer loop.Proposer
	// Quiet returns the latest period in which a group got no request (see usage.Keeper.Quiet). Its times come from time.Now,
	// not from the cluster's clock.
	Quiet func(namespace, jobID, group string) (from, until time.Time, ok bool)
	// Now is the cluster's time.
	Now func() time.Time
}

// Handlers stop and start groups.
type Handlers struct {
	cfg Config
	// deciding is held from the decision to stop groups until it is committed. So a wake call either arrives in time to prevent
	// the stop, or runs after the commit and undoes it.
	deciding sync.RWMutex

	mu sync.Mutex
	// needed holds, for each running group with an idle timeout, the latest time at which it may have been in use.
	needed map[routing.Group]time.Time
	looked time.Time
}

// New returns Handlers. They stop nothing until their LeaderTask runs.
func New(cfg Config) *Handlers { return &Handlers{cfg: cfg, needed: map[routing.Group]time.Time{}} }

// Register adds the handler to srv.
func (h *Handlers) Register(srv *rpc.Server) { rpc.Handle(srv, msg.IngressWake, h.wake) }

// LeaderTask returns the task that the leader runs during one term of leadership.
func (h *Handlers) LeaderTask() loop.Task {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.needed)
	return loop.Task{Run: h.look, Interval: interval, MaxBackoff: interval, Failure: "cannot stop or start idle groups"}
}

func (h *Handlers) wake(ctx context.Context, r *msg.IngressWakeRequest) (*msg.Empty, error) {
	if len(r.Groups) > msg.MaxWakeGroups {
		return nil, model.Errorf(model.CodeInvalid, "a call names at most %d groups, not %d", msg.MaxWakeGroups, len(r.Groups))
	}
	h.deciding.RLock()
	defer h.deciding.RUnlock()
	snap := h.cfg.Store.Snapshot()
	node := snap.Node(r.NodeID)
	if node == nil || !node.HasSecret(r.SecretID) {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: the secret is not the one that node %s registered with", r.NodeID)
	}
	var cmds []fsm.Command
	h.mu.Lock()
	for _, g := range r.Groups {
		if _, watched := h.needed[g]; watched {
			h.needed[g] = time.Now()
		}
		if job := snap.Job(g.Namespace, g.JobID); job.IsIdle(g.Name) {
			cmds = append(cmds, h.command(job, g.Name, false, "started by a request to node "+node.Name))
		}
	}
	h.mu.Unlock()
	return &msg.Empty{}, h.propose(ctx, cmds)
}

func (h *Handlers) look(ctx context.Context) error {
	h.deciding.Lock()
	defer h.deciding.Unlock()
	return h.propose(ctx, h.decide(h.cfg.Store.Snapshot(), time.Now()))
}

// decide returns the commands that stop and start groups now.
func (h *Handlers) decide(snap *state.Snapshot, now time.Time) []fsm.Command {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.needed
	if now.Sub(h.looked) > maxInterval {
		before = nil
	}
	h.needed = map[routing.Group]time.Time{}
	h.looked = now
	groups := candidates(snap)
	if len(groups) == 0 {
		return nil
	}
	reasons := neededBy(snap, groups, h.cfg.Now())
	var cmds []fsm.Command
	for key, g := range groups {
		job := snap.Job(key.Namespace, key.JobID)
		if job.IsIdle(key.Name) {
			if reasons[key] != "" {
				cmds = append(cmds, h.command(job, key.Name, false, "started because "+reasons[key]))
			}
			continue
		}
		from, until, known := h.cfg.Quiet(key.Namespace, key.JobID, key.Name)
		last, watched := before[key]
		if !watched || !known || reasons[key] != "" || deploying(snap, job, key.Name) {
			last = now
		} else if from.After(last) {
			last = from
		}
		if idle := g.IdleTime(); until.Sub(last) >= idle && !awaitsScheduler(snap, job) {
			cmds = append(cmds, h.command(job, key.Name, true, fmt.Sprintf("stopped after %v without a request", idle)))
		} else {
			h.needed[key] = last
		}
	}
	return cmds
}

func (h *Handlers) command(job *model.Job, group string, idle bool, message string) fsm.Command {
	eval := proposal.Eval(proposal.RandomID(), model.TriggerScaling, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, job, h.cfg.Now())
	return proposal.Of(&fsm.SetIdle{Group: group, Idle: idle, Message: message, Eval: eval})
}

func (h *Handlers) propose(ctx context.Context, cmds []fsm.Command) error {
	if len(cmds) == 0 {
		return nil
	}
	outcomes, err := h.cfg.Proposer.Propose(ctx, cmds...)
	for _, out := range outcomes {
		err = errors.Join(err, out.Err)
	}
	return err
}

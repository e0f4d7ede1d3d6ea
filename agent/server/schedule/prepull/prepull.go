// Package prepull has nodes pull the images of an update before its first instance is stopped, and those of an instance
// that is stopped in order to move. The leader runs it.
//
// Contract and invariants:
//
//   - The scheduler names the nodes in DeploymentState.PullOn, and replaces nothing while it is set.
//   - An image that a registry refuses fails the deployment. Other errors are shown, and tried again
//     until progress_deadline.
//   - For a move the scheduler names the node in DesiredTransition.Pull. Every error is shown and tried again, while the instance stays.
//   - A node that is not ready is skipped.
//   - A new leader restarts the pulls. Nodes keep the images that they already have.
//
// Example:
//
//	go prepull.New(prepull.Config{Store: store, Proposer: host, Node: srv.Node, ...}).Run(ctx)
package prepull

import (
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

const (
	// retryPause paces the attempts, so that a registry in trouble is not flooded.
	retryPause = 10 * time.Second
	// nodesAtOnce bounds the nodes that pull for one group at a time.
	nodesAtOnce = 8
	// maxError bounds the text of an error in the state.
	maxError = 600
)

// Config is what a Puller needs. All fields are required.
type Config struct {
	Store    *state.Store
	Proposer loop.Proposer
	// Node returns a caller for a node.
	Node func(id string) rpc.Caller
	// Login returns the registry login that a task of the allocation may use for an image.
	Login func(ctx context.Context, a *model.Allocation, t *model.Task, image string) (*msg.RegistryLogin, error)
	// Deliver copies an image that a user loaded into the cluster to a node. It does nothing for the digest of any other image.
	Deliver func(ctx context.Context, nodeID, namespace, digest string) error
	Now     func() time.Time
	Logger  *slog.Logger
}

// Puller has nodes pull the images that deployments and moves wait for.
type Puller struct {
	cfg   Config
	pulls map[string]context.CancelFunc // by deployment or allocation
	wg    sync.WaitGroup
}

// New makes the Puller of one term of leadership.
func New(cfg Config) *Puller { return &Puller{cfg: cfg, pulls: map[string]context.CancelFunc{}} }

// Run follows the deployments and moves until ctx ends.
func (p *Puller) Run(ctx context.Context) {
	defer p.wg.Wait()
	for ctx.Err() == nil {
		p.follow(ctx)
	}
}

// follow starts and cancels pulls as deployments and allocations change. It returns when ctx ends or the subscription falls
// behind.
func (p *Puller) follow(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	clear(p.pulls)
	snap, sub := p.cfg.Store.Subscribe(state.TableDeployments, state.TableAllocs)
	defer sub.Close()
	for d := range snap.Deployments(state.Range{}) {
		p.note(ctx, d.ID, d)
	}
	for a := range snap.Allocs(state.Range{}) {
		p.noteMove(ctx, a.ID, a)
	}
	for {
		changes, err := sub.Next(ctx)
		if err != nil {
			return
		}
		for _, c := range changes {
			if c.Table == state.TableAllocs {
				a, _ := c.After.(*model.Allocation)
				p.noteMove(ctx, c.Key, a)
			} else {
				d, _ := c.After.(*model.Deployment)
				p.note(ctx, c.Key, d)
			}
		}
	}
}

// note starts the image pulls of a new deployment, and cancels the pulls of a deployment that has ended.
func (p *Puller) note(ctx context.Context, id string, d *model.Deployment) {
	cancel, known := p.pulls[id]
	switch {
	case known && !d.Active():
		cancel()
		delete(p.pulls, id)
	case !known && d.Active():
		ctx, p.pulls[id] = context.WithCancel(ctx)
		for name, s := range d.TaskGroups {
			if s.Pulling() {
				p.wg.Go(func() { p.serve(ctx, id, name) })
			}
		}
	}
}

// serve pulls the images of one group, retrying until its deployment no longer waits for them.
func (p *Puller) serve(ctx context.Context, id, group string) {
	for {
		snap := p.cfg.Store.Snapshot()
		d := snap.Deployment(id)
		if !d.Active() || !d.TaskGroups[group].Pulling() {
			return
		}
		err := p.pullGroup(ctx, snap, d, group)
		if ctx.Err() != nil {
			return
		}
		if body := p.conclusion(d, group, err); body != nil {
			if _, err := p.cfg.Proposer.Propose(ctx, proposal.Of(body)); err != nil && ctx.Err() == nil {
				p.cfg.Logger.Warn("cannot record the pull of an update's image", "deployment", id, "error", err)
			}
		}
		if !wake.Sleep(ctx, retryPause) {
			return
		}
	}
}

// conclusion returns the command that records an attempt's result, or nil if the same error is already recorded.
func (p *Puller) conclusion(d *model.Deployment, group string, err error) fsm.Body {
	snap := p.cfg.Store.Snapshot()
	id := proposal.ID("pull", d.ID, group, strconv.FormatUint(snap.Index(), 10))
	of := model.NamespacedID{Namespace: d.Namespace, ID: d.JobID}
	eval := proposal.Eval(id, model.TriggerDeployment, of, snap.Job(d.Namespace, d.JobID), p.cfg.Now())
	if err == nil {
		return &fsm.DeploymentPull{ID: d.ID, Group: group, Eval: eval}
	}
	why := fmt.Sprintf("%.*s", maxError, err)
	switch {
	case model.CodeOf(err) == model.CodeInvalid:
		return proposal.Fail(snap, d, model.DeploymentDescPullFailed+": "+why, eval)
	case why == d.TaskGroups[group].PullError:
		return nil
	}
	return &fsm.DeploymentPull{ID: d.ID, Group: group, Error: why}
}

// pullGroup pulls a group's new images on the chosen nodes. It fails with CodeInvalid if a retry would not help.
func (p *Puller) pullGroup(ctx context.Context, snap *state.Snapshot, d *model.Deployment, group string) error {
	job := snap.Job(d.Namespace, d.JobID)
	if !d.IsOf(job) {
		return nil
	}
	var old *model.Allocation
	tasks := map[string]*model.Task{}
	for a := range snap.AllocsByJob(d.Namespace, d.JobID) {
		if a.TaskGroup != group || a.Terminal() || a.DeploymentID == d.ID || !reconcile.Changed(a.Job, job, group) && a.Job.CreateIndex == job.CreateIndex {
			continue
		}
		for _, t := range reconcile.NewImages(job.Group(group), a, snap.Namespace(d.Namespace).RestrictsContainers()) {
			old, tasks[t.Name] = a, t
		}
	}
	if old == nil {
		return nil
	}
	next := *old
	next.Job, next.JobVersion = job, job.Version
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(nodesAtOnce)
	for _, id := range d.TaskGroups[group].PullOn {
		for _, t := range tasks {
			g.Go(func() error { return p.PullOn(ctx, id, &next, t) })
		}
	}
	return g.Wait()
}

// PullOn has a node pull the image of a task. It fails with CodeInvalid if a retry would not help.
func (p *Puller) PullOn(ctx context.Context, nodeID string, a *model.Allocation, t *model.Task) error {
	_, err := p.PullDigest(ctx, nodeID, a, t, imagestore.Digest(p.cfg.Store.Snapshot(), a, t, nodeID))
	return err
}

// PullDigest is like PullOn, but pulls the given digest, or the task's tag if the digest is empty. It returns the digest that the node pulled.
func (p *Puller) PullDigest(ctx context.Context, nodeID string, a *model.Allocation, t *model.Task, digest string) (string, error) {
	n := p.cfg.Store.Snapshot().Node(nodeID)
	if n == nil || n.Status != model.NodeStatusReady {
		return "", nil
	}
	if err := p.cfg.Deliver(ctx, nodeID, a.Namespace, digest); err != nil {
		return "", model.Errorf(model.CodeUnavailable, "node %s: %v", n.Name, err)
	}
	snap := p.cfg.Store.Snapshot()
	r := &msg.PullAheadRequest{
		NodeID: nodeID, Alloc: a, Job: a.Job, Task: t.Name, Digest: digest, NamespaceIndex: snap.NamespaceIndex(a.Namespace),
		Trust: imagestore.Trust(snap, a), MapsUsers: snap.Namespace(a.Namespace).MapsUsers(a.Job),
	}
	resp, err := msg.ClientPullAhead.Call(ctx, p.cfg.Node(nodeID), r)
	if err == nil && resp.NeedsLogin != "" {
		r.Login, err = p.cfg.Login(ctx, a, t, resp.NeedsLogin)
		if err == nil {
			resp, err = msg.ClientPullAhead.Call(ctx, p.cfg.Node(nodeID), r)
		}
	}
	switch {
	case err != nil:
		return "", model.Errorf(model.CodeUnavailable, "node %s: %v", n.Name, err)
	case resp.Temporary:
		return "", model.Errorf(model.CodeUnavailable, "node %s: %s", n.Name, resp.Error)
	case resp.Error != "":
		return "", model.Errorf(model.CodeInvalid, "node %s: %s", n.Name, resp.Error)
	}
	return resp.Digest, nil
}

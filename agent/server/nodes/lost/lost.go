// Package lost takes a machine that is gone for good out of the cluster, and brings its data back on others. The leader drives that
// as an operation.
//
//	remove ─► begin ─► data ─► apps ─► report
//
// Contract and invariants:
//
//   - A machine that still answers anybody is refused.
//   - Each set of volumes comes back from the copy that the plan has named, or not at all. No older one takes its place unasked.
//   - Promotions and restores are operations of their own, with their usual checks. This one starts and watches them.
//   - What does not come back stays registered, so the request can be repeated.
package lost

import (
	"context"
	"crypto/sha256"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/replica"
)

const kind = "node lost"

// Raft is the leader's view of the servers.
type Raft interface {
	ReadIndex(context.Context) (uint64, error)
	Servers() ([]consensus.Server, uint64)
	RemoveServer(ctx context.Context, id string) error
}

// Backups restores volumes.
type Backups interface {
	HasBackup(context.Context, *model.HostVolume) bool
	RestoreLost(context.Context, []*model.HostVolume, backup.JobRestoreRequest) (*backup.JobRestorePlan, error)
}

// Config is what Handlers need.
type Config struct {
	Store   *state.Store
	Raft    Raft
	Driver  *operations.Driver
	Backups Backups
	// Caller reaches this server's other handlers.
	Caller rpc.Caller
	// Place returns another node that could have a volume and run its jobs, or why there is none.
	Place func(context.Context, *model.HostVolume) (n *model.Node, why string, err error)
	// ReplicaPosition returns how far a pair's replica is known to have the log, or 0.
	ReplicaPosition func(*replica.Pair) uint64
	// Members returns the gossip members, and Dismiss has gossip forget one.
	Members func() []gossip.Member
	Dismiss func(id string)
	// Secured reports whether agents have certificates of the cluster's authority. Without one, a machine cannot be kept out.
	Secured func() bool
	Writer  proposal.Writer
}

// Handlers starts the operation, and has its steps.
type Handlers struct{ cfg Config }

// New makes the handlers, and adds their kind of operation to the driver.
func New(cfg Config) *Handlers {
	h := &Handlers{cfg: cfg}
	cfg.Driver.Add(operations.Kind{Name: kind, NoGoal: "it awaits one before its report, which names each service that has missed it", Steps: []operations.Step{
		{Name: "remove", Run: operations.Decoded(h.remove), Limit: 10 * time.Minute},
		{Name: "begin", Run: operations.Decoded(h.begin)},
		{Name: "data", Run: operations.Decoded(awaitData)},
		{Name: "apps", Run: operations.Decoded(awaitApps)},
		{Name: "report", Run: operations.Decoded(h.report)},
	}})
	return h
}

// Register adds the handler to srv.
func (h *Handlers) Register(srv *rpc.Server) { rpc.Handle(srv, msg.NodeLost, h.start) }

func (h *Handlers) start(ctx context.Context, r *msg.NodeLostRequest) (*loss.Plan, error) {
	if _, err := h.cfg.Raft.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.cfg.Store.Snapshot()
	if first := operations.StartedBy(snap, r.RequestID); first != nil {
		plan := &loss.Plan{}
		err := operations.DataOf(first, plan)
		plan.Operation = first
		return plan, err
	}
	if snap.SchedulerConfig().RestoreHold {
		return nil, model.Errorf(model.CodeConflict, "%s", snap.HoldText())
	}
	plan, err := h.find(snap, r.Machine)
	if err != nil {
		return nil, err
	}
	request := operations.Request{Kind: kind, Subject: plan.NodeName, Holds: []string{"node " + plan.NodeID}, RequestID: r.RequestID, DryRun: true}
	if _, err := h.cfg.Driver.Start(ctx, request); err != nil {
		return nil, err
	}
	if err := h.survey(ctx, snap, plan, r.Request.Empty); err != nil {
		return nil, err
	}
	plan.Expect = digest(plan)
	if r.Request.Expect != "" && r.Request.Expect != plan.Expect {
		return nil, model.Errorf(model.CodeConflict, "the copies of the data of %s have changed since the plan was shown, so nothing was done: try again",
			plan.NodeName)
	}
	request.Data, request.DryRun = *plan, r.Request.DryRun
	h.describe(snap, plan)
	plan.Operation, err = h.cfg.Driver.Start(ctx, request)
	return plan, err
}

// digest covers what the user agrees to. It leaves out what a replica takes over by itself meanwhile.
func digest(p *loss.Plan) string {
	sum := sha256.New()
	fmt.Fprintln(sum, p.NodeID)
	for _, d := range p.Data {
		if !isAutomatic(d) {
			fmt.Fprintln(sum, d.Volumes, d.Source, d.At)
		}
	}
	return fmt.Sprintf("%.8x", sum.Sum(nil))
}

// isAutomatic reports whether a database goes on from a replica that has every commit, which needs nobody's help.
func isAutomatic(d loss.Data) bool { return d.Source == loss.Replica && d.At == 0 }

// Package whatif answers questions about scheduling without changing the cluster: job plans, explanations, rebalancing previews
// and what-if questions. For a what-if question it applies the changes to a private copy of the state, runs the leader's
// control loops on a virtual clock, and reports the difference.
//
//	question ──► admission ──┐                          nodes, as they should react
//	                         ▼                          (start, stop) │
//	   liveness, nodeevals, drain, broker ──► scheduler ──► verify ──► fsm of a fork
//	          ▲                                                        │
//	          └──────────── changes; else the clock moves ◄────────────┘
//
// Invariants:
//
//   - Only the fork is written.
//   - Production code makes every decision. Liveness, drains and placement have no second
//     implementation.
//   - Only the nodes are simulated. They start allocations after StartTime and stop them after
//     StopTime. No task fails, batch tasks keep running, and periodic jobs launch nothing.
//   - The work is bounded (maxDecisions, Horizon), and the answer says what was left out. It also
//     says when a mass loss was applied at once instead of at the brake's pace.
package whatif

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/liveness"
	"github.com/steppe-project/steppe/agent/server/schedule/outlook"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/usage"
)

const (
	// StartTime is how long a simulated node takes to start an allocation.
	StartTime = time.Second
	// StopTime is how long a simulated node takes to stop one.
	StopTime = time.Second
	// defaultHorizon and maxHorizon bound how far a forecast looks ahead.
	defaultHorizon = 24 * time.Hour
	maxHorizon     = 30 * 24 * time.Hour
	// The number of evaluations in a forecast is limited to workRows divided by the number of nodes, which takes a
	// few seconds, but kept between minDecisions and maxDecisions. maxSteps bounds the iterations of the
	// simulation.
	maxDecisions = 20_000
	minDecisions = 1000
	workRows     = 40_000_000
	maxSteps     = 200_000
	// maxOneByOne limits the evaluations spent on simulating the mass-loss brake, which marks lost nodes as down one at a time.
	// If more would be needed, the simulation releases the brake.
	maxOneByOne = 1000
	// maxParts limits the number of changes in a what-if request, and maxAdded the number of nodes that it adds.
	maxParts = 1000
	maxAdded = 20_000
	// maxNewInstances is how many placements a forecast may make beyond those needed to replace every existing
	// allocation.
	maxNewInstances = 50_000
)

// IndexReader is the part of consensus.Proposer that makes a forecast see every acknowledged write.
type IndexReader interface {
	ReadIndex(ctx context.Context) (uint64, error)
}

// Config is what Handlers need. Contact, LeaseTTL, Autoscaling, Usage, Images and Outlook are optional.
type Config struct {
	Source   *Source
	Proposer IndexReader
	Now      func() time.Time
	// Admit returns the admission handlers, bound to the private copy of the state that a dry run uses.
	Admit func(w *World) rpc.Caller
	// Region is this cluster's region. LeaseTTL is the duration of node leases; 0 means the default.
	Region   string
	LeaseTTL time.Duration
	// Contact tells whether a leader is known, and how long ago this server heard from it. nil means
	// that this server leads.
	Contact func() (known bool, ago time.Duration)
	// Autoscaling says why the autoscaled groups of a job have their counts.
	Autoscaling func(*model.Job) []string
	// Usage returns the newest samples of a job's instances.
	Usage  func(namespace, jobID string) []*usage.Instance
	Images Images
	// Outlook judges a loss or a drain.
	Outlook *outlook.Keeper
	// CheckSignatures, if set, refuses a job whose images are known to be unsigned.
	CheckSignatures func(context.Context, *model.Job) error
}

// Handlers answers the package's RPC methods.
type Handlers struct{ cfg Config }

// New makes the handlers.
func New(cfg Config) *Handlers { return &Handlers{cfg} }

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.JobPlan, h.jobPlan)
	rpc.Handle(srv, msg.JobCheck, h.jobCheck)
	rpc.Handle(srv, msg.Explain, h.explain)
	rpc.Handle(srv, msg.Rebalance, h.rebalance)
	rpc.Handle(srv, msg.WhatIf, h.whatIf)
}

// queryMeta describes an answer that was computed on the state at index.
func (h *Handlers) queryMeta(index uint64) msg.QueryMeta {
	meta := msg.QueryMeta{Index: max(1, index), KnownLeader: true}
	if h.cfg.Contact != nil {
		meta.KnownLeader, meta.LastContact = h.cfg.Contact()
	}
	return meta
}

// world returns a private copy of the state for a dry run. Unless stale is set, the copy contains every acknowledged write.
func (h *Handlers) world(ctx context.Context, stale bool) (*World, error) {
	if !stale {
		if _, err := h.cfg.Proposer.ReadIndex(ctx); err != nil {
			return nil, err
		}
	}
	return h.cfg.Source.World(ctx, h.cfg.Now())
}

func (h *Handlers) whatIf(ctx context.Context, r *msg.WhatIfRequest) (*msg.WhatIfResponse, error) {
	w, err := h.world(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	if err := readsAll(ctx, w.Store.Snapshot()); err != nil {
		return nil, err
	}
	params := Params{Admit: h.cfg.Admit(w), Namespace: r.RequestNamespace(), Region: h.cfg.Region, LeaseTTL: h.cfg.LeaseTTL, Outlook: h.cfg.Outlook}
	answer, err := Ask(ctx, w, params, r.Question)
	if err != nil {
		return nil, err
	}
	return &msg.WhatIfResponse{QueryMeta: h.queryMeta(answer.Index), Answer: answer}, nil
}

// Without returns the state as it would be some time after the loss of a node.
func (h *Handlers) Without(ctx context.Context, nodeID string, after time.Duration) (*state.Snapshot, error) {
	w, err := h.world(ctx, true)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	params := Params{Admit: h.cfg.Admit(w), Region: h.cfg.Region, LeaseTTL: h.cfg.LeaseTTL, Brief: true}
	_, err = Ask(ctx, w, params, &insight.Question{Lose: []*insight.Selection{{Node: nodeID}}, Horizon: after})
	return w.Store.Snapshot(), err
}

// Follow returns what becomes of the instances after some commands, and a fork with the state at the end.
func (h *Handlers) Follow(ctx context.Context, change []fsm.Command) (*insight.Answer, *state.Store, error) {
	w, err := h.world(ctx, true)
	if err != nil {
		return nil, nil, err
	}
	defer w.Close()
	params := Params{Admit: h.cfg.Admit(w), Region: h.cfg.Region, LeaseTTL: h.cfg.LeaseTTL, Brief: true, Change: change}
	answer, err := Ask(ctx, w, params, &insight.Question{})
	return answer, w.Store, err
}

// checkQuestion refuses a what-if request that is empty or exceeds the size limits.
func checkQuestion(q *insight.Question) error {
	if q == nil {
		return model.Errorf(model.CodeInvalid, "missing question")
	}
	parts := len(q.Add) + len(q.Jobs) + len(q.Scale) + len(q.Stop) + len(q.Drain) + len(q.Lose)
	switch {
	case parts == 0:
		return model.Errorf(model.CodeInvalid, "nothing is to happen: name nodes to lose, drain or add, or jobs to run, scale or stop")
	case parts > maxParts:
		return model.Errorf(model.CodeInvalid, "the question has %d parts; at most %d", parts, maxParts)
	case q.Horizon < 0 || q.Horizon > maxHorizon:
		return model.Errorf(model.CodeInvalid, "the horizon is %s; it must be 0 (a day) to %s", q.Horizon, maxHorizon)
	}
	added := 0
	for _, a := range q.Add {
		if a == nil || a.Count < 1 {
			return model.Errorf(model.CodeInvalid, "an addition needs a count of nodes, 1 or more")
		}
		added += a.Count
	}
	if added > maxAdded {
		return model.Errorf(model.CodeInvalid, "%d nodes are to be added; at most %d", added, maxAdded)
	}
	instances := 0
	for _, job := range q.Jobs {
		for _, count := range job.Counts() {
			instances += min(max(count, 0), model.MaxCount)
		}
	}
	if instances > model.MaxInstances {
		return model.Errorf(model.CodeInvalid, "the jobs have %d instances together; at most %d", instances, model.MaxInstances)
	}
	return nil
}

// Params are the settings for Ask.
type Params struct {
	// Admit handles the writes of the what-if request. It must call the real admission handlers, bound to the simulation's
	// private copy of the state.
	Admit rpc.Caller
	// Namespace is the default for jobs that name none.
	Namespace string
	Region    string
	LeaseTTL  time.Duration // 0 means the same default as in a real cluster
	// Outlook, if set, adds the risks to the answer, and tells whether a leader would be left.
	Outlook *outlook.Keeper
	// Brief leaves out the advice and the warnings about images, which take longest.
	Brief bool
	// Change, if set, is applied in place of a question. Its canaries are promoted, so that the answer shows where it ends.
	Change []fsm.Command
}

// Ask applies the changes of a what-if request to a private copy of the state, and reports their consequences.
func Ask(ctx context.Context, w *World, p Params, q *insight.Question) (*insight.Answer, error) {
	if err := checkQuestion(q); err != nil && p.Change == nil {
		return nil, err
	}
	p.LeaseTTL = cmp.Or(p.LeaseTTL, liveness.DefaultTTL)
	before, err := w.Basis(ctx)
	if err != nil {
		return nil, err
	}
	s := &simulation{
		Params: p, w: w, question: q, began: w.Now(), before: before, dead: make(map[string]bool),
		answer: &insight.Answer{Index: before.Index(), Before: fullness(before.Fleet())},
	}
	if err := s.begin(ctx); err != nil {
		return nil, err
	}
	scenario := outlook.Scenario{Before: w.Store.Snapshot(), Lost: idsOf(s.answer.Lost), Drained: idsOf(s.answer.Drained)}
	s.open()
	defer s.close()
	if s.leaderless = p.Outlook != nil && p.Outlook.LosesLeader(scenario.Lost); s.leaderless {
		s.answer.Unended = "no leader is left, so nothing happens until you act"
	} else if err := s.run(ctx); err != nil {
		return nil, err
	}
	if err := s.conclude(ctx); err != nil {
		return nil, err
	}
	scenario.After = w.Store.Snapshot()
	return s.answer, s.assess(ctx, scenario)
}

func idsOf(nodes []*insight.NodeRef) []string {
	return seq.Map(nodes, func(n *insight.NodeRef) string { return n.ID })
}

package admit

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/verdict"
)

// Proposer is the part of consensus.Proposer that writes need.
type Proposer interface {
	ReadIndex(ctx context.Context) (uint64, error)
	Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error)
}

// Config is what Handlers needs. Store, Proposer, Region and Now are required.
type Config struct {
	Store    *state.Store
	Proposer Proposer
	// Region is this cluster's region. Jobs for other regions are refused.
	Region string
	// KnowsRegion, if set, reports whether a region is this one or federated with it.
	KnowsRegion func(region string) bool
	// ServiceRange is this server's service_range setting; "" means the default.
	ServiceRange string
	// Queries is true if this server is configured with a Prometheus address, which the metric queries of scaling blocks need.
	Queries bool
	// Forecast is set if the writes are only tried, so that a job may yet come with a release.
	Forecast bool
	// Now returns the time for timestamps in commands.
	Now func() time.Time
	// Seen, if set, is called for every node that registers, to extend its lease. It must not block.
	Seen func(nodeID string)
	// NewID makes the ids of evaluations; nil means random ones.
	NewID func() string
	// Node returns a caller for a node, for requests about its volumes.
	Node func(id string) rpc.Caller
	// AwaitNodes, if set, waits until the ready nodes have applied the catalogue up to an index.
	AwaitNodes func(ctx context.Context, index uint64) error
	// PrepareIngress, if set, checks a new floating address, and seals an account binding.
	PrepareIngress func(context.Context, *routing.Settings) error
	// CheckScale, if set, refuses to scale a Kubernetes workload beyond a ResourceQuota.
	CheckScale func(context.Context, *state.Snapshot, *fsm.ScaleJob) error
	// CheckCopies, if set, refuses to delete a namespace that is in use in another region.
	CheckCopies func(ctx context.Context, namespace string) error
	// RegisterWithDatabases, if set, takes over the registration of a job whose uses blocks attach or detach a database.
	RegisterWithDatabases func(context.Context, *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error)
	// CheckDrain, if set, refuses to drain a node on which a database would lose something.
	CheckDrain func(ctx context.Context, nodeID string) error
	// Rehearsal is set if the writes are parts of a larger one, whose effects the caller judges as a whole.
	Rehearsal bool
}

// Handlers answers the RPCs that change the cluster's state.
type Handlers struct{ cfg Config }

// New makes the handlers.
func New(cfg Config) *Handlers {
	if cfg.NewID == nil {
		cfg.NewID = proposal.RandomID
	}
	if cfg.Seen == nil {
		cfg.Seen = func(string) {}
	}
	return &Handlers{cfg: cfg}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	handle(h, srv, msg.JobRegister, h.jobRegister)
	handle(h, srv, msg.JobDeregister, h.jobDeregister)
	handle(h, srv, msg.JobEvaluate, h.jobEvaluate)
	handle(h, srv, msg.JobScale, h.jobScale)
	handle(h, srv, msg.JobDispatch, h.jobDispatch)
	handle(h, srv, msg.JobForce, h.jobForce)
	handle(h, srv, msg.NodePoolUpsert, h.nodePoolUpsert)
	handle(h, srv, msg.NodePoolDelete, h.nodePoolDelete)
	handle(h, srv, msg.NamespaceUpsert, h.namespaceApply)
	handle(h, srv, msg.NamespaceDelete, h.namespaceDelete)
	handle(h, srv, msg.QuotaUpsert, h.quotaUpsert)
	handle(h, srv, msg.QuotaDelete, h.quotaDelete)
	handle(h, srv, msg.JobRevert, h.jobRevert)
	handle(h, srv, msg.JobStable, h.jobStable)
	handle(h, srv, msg.JobTag, h.jobTag)
	handle(h, srv, msg.DeploymentStatus, h.deploymentStatus)
	handle(h, srv, msg.DeploymentPromote, h.deploymentPromote)
	handle(h, srv, msg.AllocHealth, h.allocHealth)
	handle(h, srv, msg.EvalDelete, h.evalDelete)
	handle(h, srv, msg.SigningKeyDelete, h.signingKeyDelete)
	handle(h, srv, msg.ServiceDelete, h.serviceDelete)
	handle(h, srv, msg.ServiceRenumber, h.serviceRenumber)
	handle(h, srv, msg.SchedulerSet, h.schedulerSet)
	handle(h, srv, msg.IngressSet, h.ingressSet)
	handle(h, srv, msg.AllocStop, h.allocStop)
	handle(h, srv, msg.AllocDebug, h.allocDebug)
	handle(h, srv, msg.NodeRegisterAt, h.nodeRegister)
	handle(h, srv, msg.NodeAwayAt, h.nodeAway)
	handle(h, srv, msg.NodeUpdateAllocs, h.nodeUpdateAllocs)
	handle(h, srv, msg.NodeReportAt, h.nodeReport)
	handle(h, srv, msg.NodeEligibility, h.nodeEligibility)
	handle(h, srv, msg.NodeDrain, h.nodeDrain)
	handle(h, srv, msg.NodePurge, h.nodePurge)
	handle(h, srv, msg.NodeEvaluate, h.nodeEvaluate)
	handle(h, srv, msg.VolumeCreate, h.volumeCreate)
	handle(h, srv, msg.VolumeRegister, h.volumeRegister)
	handle(h, srv, msg.VolumeSet, h.volumeSet)
	handle(h, srv, msg.VolumeAdopt, h.volumeAdopt)
	handle(h, srv, msg.NodeReplace, h.nodeReplace)
	handle(h, srv, msg.VolumeDelete, h.VolumeDelete)
	handle(h, srv, msg.MeshSet, h.meshSet)
	handle(h, srv, msg.MeshJoin, h.meshJoin)
	handle(h, srv, msg.NetworkPolicyPut, h.policyPut)
	handle(h, srv, msg.NetworkPolicyDelete, h.policyDelete)
	rpc.Handle(srv, msg.MeshObserve, meshObserve) // every server answers it, also without a leader
}

// handle registers h, and delays each call until the local state contains every acknowledged write. Otherwise a deposed leader
// could answer from stale state. For example, it could claim that a job does not exist, or give a registering node an index
// that predates its newest allocations.
func handle[Req, Resp any](
	d *Handlers, srv *rpc.Server, m rpc.Method[Req, Resp], h func(context.Context, *Req) (*Resp, error),
) {
	rpc.Handle(srv, m, func(ctx context.Context, req *Req) (*Resp, error) {
		if _, err := d.cfg.Proposer.ReadIndex(ctx); err != nil {
			return nil, err
		}
		return h(ctx, req)
	})
}

// propose commits a command. If the command is refused, it removes from the error any names that the caller may not read.
func (h *Handlers) propose(ctx context.Context, requestID string, body fsm.Body, before ...fsm.Body) (fsm.Outcome, error) {
	writer := h.writer()
	if snap := h.cfg.Store.Snapshot(); !h.cfg.Rehearsal && !wasDone(snap, requestID) {
		if err := checkEffects(writer, snap, body); err != nil {
			return fsm.Outcome{}, err
		}
		if err := checkReturn(writer, snap, body); err != nil {
			return fsm.Outcome{}, err
		}
	}
	out, err := writer.Propose(ctx, requestID, body, before...)
	if out.Err != nil {
		err = proposal.Conceal(rpc.PrincipalOf(ctx), out.Err)
	}
	return out, err
}

func (h *Handlers) writer() proposal.Writer {
	return proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Proposer}
}

// checkEffects rehearses a command if it may break a rule of package effects.
func checkEffects(writer proposal.Writer, before *state.Snapshot, body fsm.Body) error {
	namespaces := guardedBy(before, body)
	c, deregisters := body.(*fsm.DeregisterJob)
	if !deregisters || !c.Purge {
		if len(namespaces) == 0 {
			return nil
		}
		return effects.CheckRoutes(before, writer.Rehearse(before, body), namespaces...)
	}
	job := before.Job(c.Namespace, c.ID)
	if len(namespaces) == 0 && (job == nil || !verdict.IsDatabase(job)) {
		return nil
	}
	after := writer.Rehearse(before, body)
	return cmp.Or(effects.CheckDatabases(before, after, model.NamespacedID{Namespace: c.Namespace, ID: c.ID}),
		effects.CheckDeletion(before, after, c.Namespace, c.ID))
}

// checkReturn rehearses a command that may bring a Compose service back.
func checkReturn(writer proposal.Writer, before *state.Snapshot, body fsm.Body) error {
	isStoppedService := func(job *model.Job) bool { return job != nil && job.Stop && verdict.IsCompose(job) }
	mayReturn := false
	switch c := body.(type) {
	case *fsm.RegisterJob:
		mayReturn = isStoppedService(before.Job(c.Job.Namespace, c.Job.ID))
	case *fsm.RevertJob:
		mayReturn = isStoppedService(before.Job(c.Namespace, c.ID))
	case *fsm.Undelete:
		mayReturn = len(c.Item.Jobs)+len(c.Item.Parts) > 0
	}
	if !mayReturn {
		return nil
	}
	return effects.CheckSharing(before, writer.Rehearse(before, body))
}

// checkVolumes rehearses a registration if it may leave the data of a volume behind.
func (h *Handlers) checkVolumes(before *state.Snapshot, r *msg.JobRegisterRequest, c *fsm.RegisterJob) error {
	id := model.NamespacedID{Namespace: c.Job.Namespace, ID: c.Job.ID}
	if r.Force || h.cfg.Rehearsal || wasDone(before, r.RequestID) || !effects.KeepsData(before, before.Job(id.Namespace, id.ID)) {
		return nil
	}
	return effects.CheckVolumes(before, h.writer().Rehearse(before, c), []model.NamespacedID{id}, nil)
}

// guardedBy returns the namespaces with guarded addresses in which a command may change routes.
func guardedBy(snap *state.Snapshot, body fsm.Body) []string {
	var namespace string
	switch c := body.(type) {
	case *fsm.IngressSettings:
		return effects.Guarded(snap)
	case *fsm.RegisterJob:
		namespace = c.Job.Namespace
	case *fsm.RevertJob:
		namespace = c.Namespace
	case *fsm.DeregisterJob:
		namespace = c.Namespace
	case *fsm.Undelete:
		namespace = c.Item.Namespace
	default:
		return nil
	}
	if !snap.HasGuardedRoutes(namespace) {
		return nil
	}
	return []string{namespace}
}

// wasDone tells whether a request of that id was applied before.
func wasDone(snap *state.Snapshot, requestID string) bool {
	return requestID != "" && snap.Request(requestID) != nil
}

// eval returns a new pending evaluation of a job. If there is a request ID, the evaluation's ID is derived from
// it, so that a retried request returns the same evaluation.
func (h *Handlers) eval(job *model.Job, trigger string, priority int, requestID string) *model.Evaluation {
	id := h.cfg.NewID()
	if requestID != "" {
		id = proposal.ID("evaluation of request", requestID, job.Namespace, job.ID)
	}
	e := proposal.Eval(id, trigger, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, job, h.cfg.Now())
	e.Priority = cmp.Or(priority, e.Priority)
	return e
}

// write proposes a command whose only result is its index.
func (h *Handlers) write(ctx context.Context, requestID string, body fsm.Body) (*msg.WriteMeta, error) {
	out, err := h.propose(ctx, requestID, body)
	if err != nil {
		return nil, err
	}
	return &msg.WriteMeta{Index: out.Index}, nil
}

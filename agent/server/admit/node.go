package admit

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"unicode"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
	"github.com/steppe-project/steppe/model/verdict/exits"
	"github.com/steppe-project/steppe/sched/place/class"
)

// maxNodeText bounds a node's names and addresses.
const maxNodeText = 256

// isUUID reports whether s is a UUID in its usual form.
func isUUID(s string) bool { return len(s) == uuidLength && uuid.Validate(s) == nil }

const uuidLength = 36

// nodeRegister stores a node's description and marks it ready. An unchanged node writes nothing to the log. It
// creates no evaluations: the control loops react to the change.
func (h *Handlers) nodeRegister(ctx context.Context, r *msg.NodeRegisterRequest) (*msg.NodeWriteResponse, error) {
	if err := checkNode(r.Node); err != nil {
		return nil, err
	}
	if err := r.Node.CheckVersion(); err != nil {
		return nil, model.Errorf(model.CodeConflict, "%w", err)
	}
	snap := h.cfg.Store.Snapshot()
	now := snap.Node(r.Node.ID)
	if now != nil && !now.HasSecret(r.Node.SecretID) {
		return nil, deniedNode(r.Node.ID)
	}
	if now != nil && now.Status == model.NodeStatusAway && now.ReportsFrom != 0 && now.ReportsFrom == r.Node.ReportsFrom {
		// A leftover session of the stopped agent must not make the node ready again.
		return nil, model.Errorf(model.CodeConflict, "node %s: this run of its agent has ended", now.ID)
	}
	node := *r.Node
	node.NodePool = cmp.Or(node.NodePool, model.DefaultNodePool)
	if joined := snap.Joined(node.ID); joined != nil {
		if joined.Revoked { // the server that forwards this may not have heard of it yet
			return nil, model.Errorf(model.CodeConflict, "node %s was removed from the cluster: run steppe join on its machine", node.Name)
		}
		if err := joined.Node.Check(&node); err != nil {
			return nil, err
		}
	}
	if err := h.applyLabels(ctx, &node, snap.Labels(node.ID)); err != nil {
		return nil, err
	}
	node.Status, node.StatusDescription = model.NodeStatusReady, ""
	if node.SchedulingEligibility == model.NodeIneligible { // a node registers as ineligible only when it is leaving the cluster
		node.Status, node.StatusDescription = model.NodeStatusInit, "the node leaves the cluster"
	}
	node.ComputedClass = class.Computed(&node)
	if now != nil {
		same, err := sameNode(now, &node)
		if err != nil {
			return nil, err
		}
		if same {
			h.cfg.Seen(node.ID)
			// Return the current index, so that the node's server sends no assignments from an older state.
			return &msg.NodeWriteResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, NodeModifyIndex: now.ModifyIndex}, nil
		}
	}
	h.cfg.Seen(node.ID) // extend its lease first, in case the commit is slow
	out, err := h.propose(ctx, "", &fsm.RegisterNode{Node: &node})
	if err != nil {
		return nil, err
	}
	h.cfg.Seen(node.ID)
	return &msg.NodeWriteResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, NodeModifyIndex: out.Index}, nil
}

// applyLabels gives a node the labels that it has yet to hear of, which may be nil. If it has them, the servers can forget them.
func (h *Handlers) applyLabels(ctx context.Context, n *model.Node, labels *kinds.Labels) (err error) {
	switch {
	case labels == nil:
	case n.NodePool == labels.Pool && maps.Equal(n.Meta, labels.Meta):
		_, err = h.propose(ctx, "", &fsm.ForgetLabels{Labels: *labels})
	default:
		n.NodePool, n.Meta = labels.Pool, labels.Meta
	}
	return err
}

// checkNode refuses a node whose identity, names or resources are missing or invalid.
func checkNode(n *model.Node) error {
	switch {
	case n == nil:
		return model.Errorf(model.CodeInvalid, "missing node for client registration")
	case !isUUID(n.ID):
		return model.Errorf(model.CodeInvalid, "invalid node id %q: not a UUID", n.ID)
	case !isUUID(n.SecretID):
		return model.Errorf(model.CodeInvalid, "node %s: missing or malformed secret id for client registration", n.ID)
	case n.Datacenter == "":
		return model.Errorf(model.CodeInvalid, "node %s: missing datacenter for client registration", n.ID)
	case n.Name == "":
		return model.Errorf(model.CodeInvalid, "node %s: missing node name for client registration", n.ID)
	case n.NodeResources == nil:
		return model.Errorf(model.CodeInvalid, "node %s: missing resources for client registration", n.ID)
	}
	if err := model.CheckPoolOfNode(cmp.Or(n.NodePool, model.DefaultNodePool)); err != nil {
		return model.Errorf(model.CodeInvalid, "node %s: %w", n.ID, err)
	}
	for _, text := range []string{n.Datacenter, n.Name, n.NodeClass, n.HTTPAddr} {
		if len(text) > maxNodeText {
			return model.Errorf(model.CodeInvalid, "node %s: a name of %d bytes is longer than %d", n.ID, len(text), maxNodeText)
		}
		if strings.ContainsFunc(text, unicode.IsControl) {
			return model.Errorf(model.CodeInvalid, "node %s: control characters in %q", n.ID, text)
		}
	}
	return nil
}

func deniedNode(id string) error {
	return model.Errorf(model.CodeDenied,
		"node %s: the secret is not the one it first registered with; "+
			"run steppe join on the machine if init or join set it up, and steppe reset otherwise. Both keep its volumes", id)
}

// sameNode tells whether registering next would change nothing.
func sameNode(now, next *model.Node) (bool, error) {
	if now.Status != next.Status {
		return false, nil
	}
	a, err := nodeDigest(now)
	if err != nil {
		return false, err
	}
	b, err := nodeDigest(next)
	return a == b, err
}

// nodeDigest hashes the fields that a node reports, leaving out those that the servers set.
func nodeDigest(n *model.Node) ([32]byte, error) {
	own := *n
	own.Status = ""
	own.StatusDescription = ""
	own.StatusUpdatedAt = 0
	own.SchedulingEligibility = ""
	own.Drain = false
	own.DrainStrategy = nil
	own.LastDrain = nil
	own.Events = nil
	own.CreateIndex = 0
	own.ModifyIndex = 0
	b, err := own.MarshalMsg(nil)
	if err != nil {
		return [32]byte{}, model.Errorf(model.CodeInvalid, "node %s cannot be encoded: %w", n.ID, err)
	}
	return state.Digest(b), nil
}

// nodeUpdateAllocs applies a node's status reports for its allocations.
func (h *Handlers) nodeUpdateAllocs(ctx context.Context, r *msg.NodeUpdateAllocsRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	body, err := h.updateAllocs(snap, r)
	if err != nil {
		return nil, err
	}
	if len(body.Updates) == 0 {
		return &msg.WriteMeta{Index: snap.Index()}, nil
	}
	return h.write(ctx, "", body)
}

// nodeReport applies the allocation reports of many nodes. Each is accepted or refused separately.
func (h *Handlers) nodeReport(ctx context.Context, r *msg.NodeReportRequest) (*msg.NodeReportResponse, error) {
	snap := h.cfg.Store.Snapshot()
	resp := &msg.NodeReportResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}}
	refuse := func(place int, err error) {
		resp.Refused = append(resp.Refused, &msg.NodeReportRefused{Place: place, Code: string(model.CodeOf(err)), Message: err.Error()})
	}
	var cmds []fsm.Command
	var places []int
	for i, one := range r.Nodes {
		if one == nil {
			continue
		}
		body, err := h.updateAllocs(snap, one)
		if err == nil && len(body.Updates) == 0 {
			continue
		}
		var cmd fsm.Command
		if err == nil {
			cmd, err = fsm.NewCommand(body)
		}
		if err != nil {
			refuse(i, err)
			continue
		}
		cmds, places = append(cmds, cmd), append(places, i)
	}
	if len(cmds) == 0 {
		return resp, nil
	}
	outcomes, err := h.cfg.Proposer.Propose(ctx, cmds...)
	if err != nil {
		return nil, err
	}
	for i, o := range outcomes {
		resp.Index = max(resp.Index, o.Index)
		if o.Err != nil {
			refuse(places[i], o.Err)
		}
	}
	return resp, nil
}

// updateAllocs builds the command for a node's reports. It has no updates if there is nothing new. It includes an
// evaluation for each job with an allocation that may need replacing.
func (h *Handlers) updateAllocs(snap *state.Snapshot, r *msg.NodeUpdateAllocsRequest) (*fsm.UpdateAllocs, error) {
	node := snap.Node(r.NodeID)
	if node == nil {
		return nil, model.Errorf(model.CodeNotFound, "node %s is not registered", r.NodeID)
	}
	if !node.HasSecret(r.SecretID) {
		return nil, deniedNode(r.NodeID)
	}
	cmd := &fsm.UpdateAllocs{NodeID: r.NodeID, Updates: make([]*model.AllocUpdate, 0, len(r.Updates))}
	asked := map[[2]string]bool{}
	for _, up := range r.Updates {
		if up == nil {
			continue
		}
		a := snap.Alloc(up.ID)
		if a == nil || a.NodeID != r.NodeID || !a.NewReport(up, node) {
			continue // skip it: the allocation is gone, on another node, or unchanged
		}
		if up.HasAnonymousVolumes() && fsm.RequireNewest(snap) != nil { // the node reports them again when the level rises
			up = new(*up)
			up.TaskStates = model.WithoutAnonymousVolumes(up.TaskStates)
		}
		cmd.Updates = append(cmd.Updates, boundServices(up))
		job := snap.Job(a.Namespace, a.JobID)
		if key := [2]string{a.Namespace, a.JobID}; !asked[key] && callsForReplacement(a, up, job) {
			asked[key] = true
			trigger := model.TriggerRetryFailed
			if a.Reconnects(up) && up.ClientStatus != model.ClientFailed {
				trigger = model.TriggerReconnect
			}
			cmd.Evals = append(cmd.Evals, h.eval(job, trigger, 0, ""))
		}
	}
	return cmd, nil
}

// callsForReplacement reports whether an allocation update needs an evaluation. For example, the allocation has just
// failed, and its reschedule policy allows attempts. Or its node stopped it after losing contact with the servers. Or its
// status was unknown and its node has reconnected, so the scheduler must decide whether it keeps running.
func callsForReplacement(a *model.Allocation, up *model.AllocUpdate, job *model.Job) bool {
	if a.ClientTerminal() || a.ServerTerminal() || job == nil || job.Stop {
		return false
	}
	if a.Reconnects(up) {
		return true
	}
	if a.Migrating() && up.HasAnonymousVolumes() && !a.HasAnonymousVolumes() {
		return true // its successor may be waiting for its end
	}
	g := job.Group(a.TaskGroup)
	if g != nil && g.Completion != nil && (up.ClientStatus == model.ClientComplete || up.ClientStatus == model.ClientFailed) {
		return true // the next instance may start, or the group may have ended
	}
	if up.ClientStatus == model.ClientComplete {
		return job.Type == model.JobTypeService && wasKilled(up)
	}
	if up.ClientStatus != model.ClientFailed {
		return up.ClientStatus == model.ClientLost
	}
	if job.OnEveryNode() && a.JobVersion != job.Version {
		return true // its node is yet to get an instance of the present version
	}
	return g != nil && g.ReschedulePolicy != nil && (g.ReschedulePolicy.Unlimited || g.ReschedulePolicy.Attempts > 0)
}

// wasKilled reports whether the node killed an allocation's tasks. That can happen to an allocation that should be running, if
// the servers stopped it and were then restored from an older snapshot.
func wasKilled(up *model.AllocUpdate) bool {
	for _, s := range up.TaskStates {
		if exits.WasStopped(s) {
			return true
		}
	}
	return false
}

// node looks up the node that a request changes.
func (h *Handlers) node(id string) (*state.Snapshot, *model.Node, error) {
	snap := h.cfg.Store.Snapshot()
	if !isUUID(id) {
		return nil, nil, model.Errorf(model.CodeInternal, "node lookup failed: index error: UUID must be 36 characters")
	}
	n := snap.Node(id)
	if n == nil {
		return nil, nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	return snap, n, nil
}

// nodeEligibility opens or closes a node for new work.
func (h *Handlers) nodeEligibility(ctx context.Context, r *msg.NodeEligibilityRequest) (*msg.NodeWriteResponse, error) {
	if _, _, err := h.node(r.NodeID); err != nil {
		return nil, err
	}
	if r.Eligibility != model.NodeEligible && r.Eligibility != model.NodeIneligible {
		return nil, model.Errorf(model.CodeInvalid, "invalid scheduling eligibility %q", r.Eligibility)
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.NodeEligibility{NodeID: r.NodeID, Eligibility: r.Eligibility})
	if err != nil {
		return nil, err
	}
	return &msg.NodeWriteResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, NodeModifyIndex: out.Index}, nil
}

// nodePurge deletes a node from the state, and has its allocations replaced.
func (h *Handlers) nodePurge(ctx context.Context, r *msg.NodeWriteRequest) (*msg.NodeWriteResponse, error) {
	snap, n, err := h.node(r.NodeID)
	if model.CodeOf(err) == model.CodeNotFound && wasDone(h.cfg.Store.Snapshot(), r.RequestID) {
		snap = h.cfg.Store.Snapshot()
		n = &model.Node{ID: r.NodeID}
		err = nil // a retry of a request that already purged the node
	}
	if err != nil {
		return nil, err
	}
	evals := h.evalsOfNode(snap, n, r.RequestID)
	out, err := h.propose(ctx, r.RequestID, &fsm.DeregisterNodes{NodeIDs: []string{n.ID}, Evals: evals})
	if err != nil {
		return nil, err
	}
	return nodeWritten(out, evals), nil
}

// nodeEvaluate creates evaluations for the jobs with allocations on a node, and for system jobs.
func (h *Handlers) nodeEvaluate(ctx context.Context, r *msg.NodeWriteRequest) (*msg.NodeWriteResponse, error) {
	snap, n, err := h.node(r.NodeID)
	if err != nil {
		return nil, err
	}
	evals := h.evalsOfNode(snap, n, r.RequestID)
	if len(evals) == 0 {
		return &msg.NodeWriteResponse{WriteMeta: msg.WriteMeta{Index: snap.Index()}, NodeModifyIndex: n.ModifyIndex}, nil
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.UpsertEvals{Evals: evals})
	if err != nil {
		return nil, err
	}
	resp := nodeWritten(out, evals)
	resp.NodeModifyIndex = n.ModifyIndex
	return resp, nil
}

func nodeWritten(out fsm.Outcome, evals []*model.Evaluation) *msg.NodeWriteResponse {
	resp := &msg.NodeWriteResponse{
		WriteMeta: msg.WriteMeta{Index: out.Index}, EvalCreateIndex: out.Index, NodeModifyIndex: out.Index,
	}
	for _, e := range evals {
		resp.EvalIDs = append(resp.EvalIDs, e.ID)
	}
	return resp
}

// evalsOfNode returns new evaluations for the jobs with allocations on a node, and for all system jobs, which may
// need one there.
func (h *Handlers) evalsOfNode(snap *state.Snapshot, n *model.Node, requestID string) []*model.Evaluation {
	var evals []*model.Evaluation
	seen := map[[2]string]bool{}
	add := func(job *model.Job) {
		if key := [2]string{job.Namespace, job.ID}; !seen[key] {
			seen[key] = true
			e := h.eval(job, model.TriggerNodeUpdate, 0, requestID)
			e.NodeID, e.NodeModifyIndex = n.ID, n.ModifyIndex
			evals = append(evals, e)
		}
	}
	for a := range snap.AllocsByNode(n.ID) {
		if job := snap.Job(a.Namespace, a.JobID); job != nil {
			add(job)
		} else if a.Job != nil && !a.Terminal() {
			add(a.Job)
		}
	}
	for job := range snap.JobsWith(state.OnEveryNode, "") {
		if !job.Stop && !job.IsFinishedChild() {
			add(job)
		}
	}
	return evals
}

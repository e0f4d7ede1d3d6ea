package httpapi

import (
	"net/http"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) operatorRoutes() []Route {
	peer := Route{Path: "/v1/operator/raft/peer", Doc: "Remove a raft server.", Methods: map[string]Handler{http.MethodDelete: s.removePeer}}
	scheduler := get("/v1/operator/scheduler/configuration", "Read or set the scheduler configuration.", s.schedulerConfig).
		with(http.MethodPut, s.setSchedulerConfig)
	return []Route{
		get("/v1/operator/raft/configuration", "List the raft servers.", s.raftConfiguration),
		get("/v1/operator/state-hash", "Read the digest of the answering server's own state, and its index: equal on all servers at an index.", s.stateHash),
		peer,
		put("/v1/operator/raft/transfer-leadership", "Hand leadership to another server.", s.transferLeadership),
		scheduler,
		get("/v1/operator/brake", "Read the state of the mass-loss brake.", s.brake),
		get("/v1/operator/reboot-window", "Read the weekly window for reboots, or null, with the machines that need one.", s.rebootWindow),
		put("/v1/operator/brake/release", "Mark all nodes that the mass-loss brake is holding as down.", s.releaseBrake),
		get("/v1/operator/autopilot/configuration", "Read or set the autopilot configuration.", s.autopilotConfig).
			with(http.MethodPut, s.setAutopilotConfig),
		get("/v1/operator/clock", "Compare the cluster's time with the servers' clocks.", s.clockStatus),
		put("/v1/operator/clock/reset", "Set the cluster's time to that of most servers' machines.", s.resetClock),
		get("/v1/operator/feature", "Read the cluster's feature level, and what each server understands.", s.features),
		put("/v1/operator/feature/activate", "Activate a feature level that all servers understand.", s.activateFeature),
		put("/v1/operator/feature/lower", "Return to the feature level of the previous release.", s.lowerFeature),
		get("/v1/operator/autopilot/health", "Read autopilot's view of the servers.", s.autopilotHealth),
		stream("/v1/operator/snapshot", "Save the state, or restore it.", s.saveSnapshot).with(http.MethodPut, s.restoreSnapshot),
		put("/v1/operator/snapshot/verify", "Tell whether a saved state could be restored.", s.verifySnapshot),
		put("/v1/operator/snapshot/plan", "Say what restoring a saved state would undo, and what it would keep.", s.planSnapshot),
		put("/v1/operator/snapshot/take", "Bring back one job, variable, namespace or Kubernetes object of a saved state.", s.takeFromSnapshot),
		put("/v1/operator/snapshot/release", "Start scheduling after another cluster's snapshot was restored.", s.releaseSnapshot),
		put("/v1/system/gc", "Run garbage collection now.", s.systemGC),
		put("/v1/system/reconcile/summaries", "Recompute the job summaries.", s.reconcileSummaries),
	}
}

func (q *request) status() *msg.StatusRequest { return &msg.StatusRequest{QueryOptions: q.query} }

func (s *Server) raftConfiguration(q *request) (any, error) {
	out, err := callRead(q, &msg.RaftConfiguration, q.status())
	if err != nil {
		return nil, err
	}
	return struct {
		Servers []*msg.RaftServer
		Index   uint64
	}{orEmpty(out.Servers), out.Index}, nil
}

func (s *Server) stateHash(q *request) (any, error) {
	out, err := call(q, &msg.StateHash, q.status())
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return out, nil
}

func (q *request) peer() (*msg.RaftPeerRequest, error) {
	req := &msg.RaftPeerRequest{WriteOptions: q.writeOptions(), ID: q.param("id"), Address: q.param("address")}
	if (req.ID == "") == (req.Address == "") {
		return nil, bad("must specify either ?id or ?address of the server")
	}
	return req, nil
}

func (s *Server) removePeer(q *request) (any, error) {
	req, err := q.peer()
	if err != nil {
		return nil, err
	}
	_, err = call(q, &msg.RaftRemovePeer, req)
	return nil, err
}

func (s *Server) transferLeadership(q *request) (any, error) {
	req := &msg.RaftPeerRequest{WriteOptions: q.writeOptions(), ID: q.param("id"), Address: q.param("address")}
	_, err := call(q, &msg.RaftTransfer, req)
	return struct{}{}, err
}

func (s *Server) schedulerConfig(q *request) (any, error) {
	out, err := callRead(q, &msg.SchedulerGet, q.status())
	if err != nil {
		return nil, err
	}
	return struct {
		SchedulerConfig *model.SchedulerConfiguration
		Index           uint64
		LastContact     time.Duration
		KnownLeader     bool
	}{out.Config, out.Index, out.LastContact, out.KnownLeader}, nil
}

func (s *Server) brake(q *request) (any, error) {
	out, err := callRead(q, &msg.BrakeGet, q.status())
	if err != nil {
		return nil, err
	}
	out.Brake.Held = orEmpty(out.Brake.Held)
	return out.Brake, nil
}

func (s *Server) rebootWindow(q *request) (any, error) {
	out, err := callRead(q, &msg.RebootWindowGet, q.status())
	return out.Window, err
}

func (s *Server) releaseBrake(q *request) (any, error) {
	out, err := callWrite(q, &msg.BrakeRelease, &msg.BrakeReleaseRequest{WriteOptions: q.writeOptions()})
	return casReply{out.Updated, out.Index}, err
}

// cas reads ?cas=N.
func (q *request) cas() (bool, uint64, error) {
	v := q.param("cas")
	if v == "" {
		return false, 0, nil
	}
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		return false, 0, bad("Error parsing cas value: %v", err)
	}
	return true, n, nil
}

type casReply struct {
	Updated bool
	Index   uint64
}

func (s *Server) setSchedulerConfig(q *request) (any, error) {
	var conf model.SchedulerConfiguration
	if err := q.body(&conf, false); err != nil {
		return nil, err
	}
	cas, index, err := q.cas()
	if err != nil {
		return nil, err
	}
	if cas {
		conf.ModifyIndex = index
	}
	out, err := callWrite(q, &msg.SchedulerSet, &msg.SchedulerConfigRequest{WriteOptions: q.writeOptions(), Config: conf, CAS: cas})
	return casReply{out.Updated || !cas, out.Index}, err
}

func (s *Server) systemGC(q *request) (any, error) {
	_, err := call(q, &msg.SystemGC, &msg.SystemGCRequest{WriteOptions: q.writeOptions()})
	return nil, err
}

func (s *Server) reconcileSummaries(q *request) (any, error) {
	_, err := call(q, &msg.SystemReconcile, &msg.SystemGCRequest{WriteOptions: q.writeOptions()})
	return nil, err
}

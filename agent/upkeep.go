package agent

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/admin"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/nodes/reboot"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
)

// filePartBytes is small enough not to delay a node's heartbeats, which share its connection.
const filePartBytes = 256 << 10

// Reexecs is closed when the agent must be stopped, and its installed binary started.
func (a *Agent) Reexecs() <-chan struct{} { return a.upkeep.Restart }

// newUpkeep makes the agent answer steppe upgrade and steppe node reboot.
func (a *Agent) newUpkeep() {
	a.upkeep = &upgrade.Machine{Config: a.cfg, Log: a.log, Observe: a.observe, Refusal: a.upkeepRefusal, Restart: make(chan struct{})}
	if a.srv != nil {
		rpc.Handle(a.srv.rpc, msg.AgentUpkeep, a.takeOrder)
		rpc.Handle(a.srv.rpc, msg.NodeReopen, a.reopenNode)
		a.serveReboots()
	} else if a.cl != nil {
		rpc.Handle(a.cl.handlers, msg.AgentUpkeep, a.takeOrder)
	}
}

func (a *Agent) serveReboots() {
	reboots := reboot.New(reboot.Config{
		Store: a.srv.store, Driver: a.srv.server.Operations(), Now: a.srv.host.Now, Voters: a.voters,
		Order: a.sendOrder,
		Drain: func(ctx context.Context, r *msg.NodeDrainRequest) error {
			_, err := msg.NodeDrain.Call(auth.AsRoot(ctx), a.srv.rpc.Caller(), r)
			return err
		},
	})
	rpc.Handle(a.srv.rpc, msg.NodeReboot, func(ctx context.Context, r *msg.RebootRequest) (*msg.RebootResponse, error) {
		if err := a.fromOwnServer(ctx); err != nil {
			return nil, err
		}
		return reboots.Start(ctx, r)
	})
}

func (a *Agent) voters() []msg.RebootMachine {
	servers, _ := a.srv.host.Servers() // a leader knows them
	return seq.Map(seq.Select(servers, func(s consensus.Server) bool { return s.Voter }), func(s consensus.Server) msg.RebootMachine {
		m, _ := a.gossip.Member(s.ID)
		return msg.RebootMachine{ID: s.ID, Name: cmp.Or(m.Meta.Name, s.ID)}
	})
}

func (a *Agent) upkeepRefusal() string {
	switch {
	case !a.cfg.AllowUpgrade || a.cfg.Dev:
		return "its configuration does not have allow_upgrade = true"
	case a.cfg.TLS.RPC || a.cert.Stage() < port.StageOwn:
		return "only the cluster's own certificates prove that an order comes from a server, and it has none: see steppe operator secure"
	}
	return ""
}

// fromOwnServer is stricter than rpc.ServerOnly, which also admits a peer whose role is unknown. A client is called only
// through its tunnel, to which its server admits no client and no other region.
func (a *Agent) fromOwnServer(ctx context.Context) error {
	if peer := rpc.PeerOf(ctx); a.srv != nil && !peer.Local && (peer.Role != rpc.RoleServer || peer.Region != a.cfg.Region) {
		return model.Errorf(model.CodeDenied, "Permission denied: this needs the certificate of a server of this region; see steppe operator secure")
	}
	return nil
}

func (a *Agent) takeOrder(ctx context.Context, r *msg.UpkeepRequest) (*msg.UpkeepStatus, error) {
	if err := a.fromOwnServer(ctx); err != nil {
		return nil, err
	}
	if r.AgentID != a.id {
		return nil, model.Errorf(model.CodeUnavailable, "its address now belongs to %s", a.name)
	}
	return a.upkeep.Do(ctx, r)
}

func (a *Agent) reopenNode(ctx context.Context, r *msg.HasNodeRequest) (*msg.Empty, error) {
	err := a.fromOwnServer(ctx)
	if err == nil {
		_, err = msg.NodeDrain.Call(auth.AsRoot(ctx), a.servers(), &msg.NodeDrainRequest{NodeID: r.NodeID, MarkEligible: true})
	}
	return new(msg.Empty), err
}

func (a *Agent) finishReboot(ctx context.Context) error {
	a.upkeep.AfterReboot(ctx, func() error {
		_, err := msg.NodeReopen.Call(ctx, a.servers(), &msg.HasNodeRequest{NodeID: a.id})
		return err
	})
	<-ctx.Done()
	return nil
}

// observe adds the agent's health to a status.
func (a *Agent) observe(ctx context.Context, s *msg.UpkeepStatus) {
	for _, h := range (*httpAgent)(a).Health() {
		if !h.OK || h.Pending != "" {
			s.Trouble = cmp.Or(h.Pending, h.Message)
		}
	}
	if s.Trouble == "" && a.srv != nil && !a.caughtUp(ctx) {
		s.Trouble = "it has not caught up with the leader"
	}
	if a.cl == nil {
		return
	}
	if _, server := a.cl.client.Servers(); server == "" {
		s.Trouble = cmp.Or(s.Trouble, "its node is not connected to a server")
	}
	node := a.cl.client.Node()
	for name, d := range node.Drivers {
		if d.Healthy {
			s.Working = append(s.Working, "the driver "+name)
		}
	}
	for part, problem := range map[string]string{
		"the ingress": routing.AttrProblem, "the tunnel": mesh.AttrProblem,
		"the bridge": model.AttrNetworkProblem, "service routing": model.AttrServicesProblem,
	} {
		if node.Attributes[problem] == "" {
			s.Working = append(s.Working, part)
		}
	}
	s.Tasks = map[string]int64{}
	for _, alloc := range a.cl.client.Allocs() {
		for name, task := range alloc.TaskStates {
			key := alloc.ID + "/" + name
			if task.State == model.TaskRunning {
				s.Tasks[key] = task.StartedAt.Unix()
			} else if !alloc.ServerTerminal() && (task.State != model.TaskDead || task.Failed) {
				s.Tasks[key] = 0
			}
		}
	}
}

// caughtUp reports whether this server soon has all that the leader has now. Autopilot's opinion may be from before a restart.
func (a *Agent) caughtUp(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	lead := a.srv.host.Leadership()
	if lead.Self {
		_, err := a.srv.host.ReadIndex(ctx)
		return err == nil
	}
	leader, err := msg.RaftStats.Call(ctx, a.pool.At(lead.Addr), new(msg.Empty))
	for err == nil && a.srv.host.Stats().AppliedIndex < leader.AppliedIndex {
		wake.Sleep(ctx, 10*time.Millisecond)
		err = ctx.Err()
	}
	return err == nil
}

// upkeepRoutes adds to root's socket the only routes that lead to msg.AgentUpkeep.
func (a *Agent) upkeepRoutes(mux *http.ServeMux) {
	handle := func(route string, onServer bool, do func(*http.Request) (any, error)) {
		mux.HandleFunc(route, func(w http.ResponseWriter, r *http.Request) {
			localAction(func(context.Context) error {
				if onServer && a.srv == nil {
					return model.Errorf(model.CodeConflict, "this machine is a client: run the command on a server")
				}
				out, err := do(r)
				if err != nil {
					return err
				}
				return json.NewEncoder(w).Encode(out)
			})(w, r)
		})
	}
	handle("GET "+admin.MachinePath, false, func(r *http.Request) (any, error) { return a.upkeep.Do(r.Context(), new(msg.UpkeepRequest)) })
	handle("GET "+admin.MachinesPath, true, a.listMachines)
	handle("PUT "+admin.MachinePath, true, a.passOrder)
	handle("PUT "+admin.MachineFilePath, true, a.passFile)
	handle("PUT "+admin.RebootPath, true, a.passReboot)
}

func (a *Agent) listMachines(r *http.Request) (any, error) {
	if !a.caughtUp(r.Context()) {
		return nil, model.Errorf(model.CodeUnavailable, "this server is not in step with a leader: see steppe server list")
	}
	var out []admin.Machine
	snap := a.srv.store.Snapshot()
	servers, _ := a.srv.host.Servers()
	for _, s := range servers {
		m, _ := a.gossip.Member(s.ID)
		out = append(out, admin.Machine{
			ID: s.ID, Name: cmp.Or(m.Meta.Name, s.ID), Server: true, Voter: s.Voter, Leader: s.ID == a.srv.host.Leadership().ID,
			Node: m.Meta.Client, Self: s.ID == a.id,
		})
	}
	for n := range snap.Nodes(state.Range{}) {
		if joined := snap.Joined(n.ID); joined != nil && joined.Revoked { // a restored snapshot lists it until it is collected
			continue
		}
		if !slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.ID == n.ID }) {
			if m, _ := a.gossip.Member(n.ID); m.Status != gossip.StatusLeft || m.Meta.Server || n.Status != model.NodeStatusDown {
				out = append(out, admin.Machine{ID: n.ID, Name: n.Name, Node: true})
			}
		}
	}
	return out, nil
}

func (a *Agent) callerOf(id string) rpc.Caller {
	if id == a.id {
		return a.srv.rpc.Caller()
	}
	if addr := a.rpcAddrOf(id); addr != "" {
		return a.pool.At(addr)
	}
	return a.srv.rpc.Node(id)
}

func (a *Agent) passOrder(r *http.Request) (any, error) {
	order := new(msg.UpkeepRequest)
	if err := json.NewDecoder(r.Body).Decode(order); err != nil {
		return nil, err
	}
	return a.sendOrder(r.Context(), order)
}

func (a *Agent) passReboot(r *http.Request) (any, error) {
	request := new(msg.RebootRequest)
	if err := json.NewDecoder(r.Body).Decode(request); err != nil {
		return nil, err
	}
	who, err := a.guard.Source.Resolve(r.Context(), request.Token)
	if err != nil {
		return nil, err
	}
	if !who.Management {
		return nil, rpc.Denied(who, "a management token")
	}
	request.Token, request.Author = "", who.Name
	return msg.NodeReboot.Call(r.Context(), a.srv.rpc.Caller(), request)
}

func (a *Agent) sendOrder(ctx context.Context, order *msg.UpkeepRequest) (*msg.UpkeepStatus, error) {
	out, err := msg.AgentUpkeep.Call(ctx, a.callerOf(order.AgentID), order)
	if order.Op != "" {
		root, _ := a.guard.Resolve(auth.AsRoot(ctx), "") // never fails for root
		a.guard.Record(ctx, root, msg.AgentUpkeep.Name+" "+order.Op, &join.Agent{ID: order.AgentID, Name: order.Digest}, err)
	}
	return out, err
}

func (a *Agent) passFile(r *http.Request) (any, error) {
	q := r.URL.Query()
	part := msg.UpkeepRequest{AgentID: q.Get("agent"), Op: msg.UpkeepWrite, Digest: q.Get("digest"), Package: q.Get("package") == "true"}
	buf := make([]byte, filePartBytes)
	for {
		n, _ := io.ReadFull(r.Body, buf) // a file that ends early fails its check
		if n == 0 {
			return part.Offset, nil
		}
		part.Data = buf[:n]
		if _, err := msg.AgentUpkeep.Call(r.Context(), a.callerOf(part.AgentID), &part); err != nil {
			_, _ = io.Copy(io.Discard, r.Body) // or the command would see a broken pipe, and not the reason
			return nil, err
		}
		part.Offset += int64(n)
	}
}

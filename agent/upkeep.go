package agent

import (
	"bytes"
	"cmp"
	"context"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/orders"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/routing"
)

// Reexecs is closed when the agent must be stopped, and its installed binary started.
func (a *Agent) Reexecs() <-chan struct{} { return a.upkeep.Restart }

// newUpkeep makes the agent answer steppe upgrade and steppe node reboot.
func (a *Agent) newUpkeep() {
	a.upkeep = &upgrade.Machine{Config: a.cfg, Log: a.log, Observe: a.observe, Refusal: a.upkeepRefusal, Restart: make(chan struct{})}
	if a.srv != nil {
		rpc.Handle(a.srv.rpc, msg.AgentUpkeep, a.takeOrder)
		rpc.Handle(a.srv.rpc, msg.NodeReopen, a.reopenNode)
		a.upkeep.SaveSnapshot = a.saveSnapshot
		a.serveOrders()
	} else if a.cl != nil {
		rpc.Handle(a.cl.handlers, msg.AgentUpkeep, a.takeOrder)
	}
}

func (a *Agent) serveOrders() {
	s := a.srv
	s.orders = &orders.Relay{ID: a.id, Name: a.name, Store: s.store, Host: s.host, RPC: s.rpc, Pool: a.pool, Gossip: a.gossip, Guard: a.guard}
	s.reboots = s.orders.Reboots(s.server.Operations(), s.server.FloatsFrom, s.server.Levels())
	rpc.Handle(s.rpc, msg.NodeReboot, func(ctx context.Context, r *msg.RebootRequest) (*msg.RebootResponse, error) {
		if err := a.fromOwnServer(ctx); err != nil {
			return nil, err
		}
		return s.reboots.Start(ctx, r)
	})
}

// saveSnapshot writes this server's own state to a file, as steppe operator snapshot save would.
func (a *Agent) saveSnapshot(ctx context.Context, path string) error {
	st, err := msg.SnapshotSave.Open(rpc.AllowStale(auth.AsRoot(ctx)), a.srv.rpc.Caller())
	if err != nil {
		return err
	}
	defer st.Close()
	if err := st.Send(&msg.StatusRequest{QueryOptions: msg.QueryOptions{Stale: true}}); err != nil {
		return err
	}
	var archive bytes.Buffer // it is compressed, and far smaller than the state
	if _, err := httpapi.ReceiveArchive(&archive, st.Recv); err != nil {
		return err
	}
	return durable.WriteFile(path, archive.Bytes(), 0o600)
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
	if s.Trouble == "" && a.srv != nil && !a.srv.orders.CaughtUp(ctx) {
		s.Trouble = "it has not caught up with the leader"
	}
	if a.srv != nil {
		level := a.srv.store.Snapshot().FeatureLevel()
		s.Level, s.WaitingFixes = int(level), feature.WaitingFixes(level)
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

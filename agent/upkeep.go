package agent

import (
	"bytes"
	"cmp"
	"context"
	"strings"

	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/orders"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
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
		a.upkeep.SaveSnapshot, a.upkeep.Forget = a.saveSnapshot, a.srv.server.Features().Forget
		a.serveOrders()
	} else if a.cl != nil {
		rpc.Handle(a.cl.handlers, msg.AgentUpkeep, a.takeOrder)
	}
}

func (a *Agent) serveOrders() {
	s := a.srv
	s.orders = &orders.Relay{ID: a.id, Name: a.name, Store: s.store, Host: s.host, RPC: s.rpc, Pool: a.pool, Gossip: a.gossip, Guard: a.guard}
	s.reboots = s.orders.Reboots(s.server.Operations(), s.server.FloatsFrom)
	rpc.Handle(s.rpc, msg.NodeReboot, func(ctx context.Context, r *msg.RebootRequest) (*msg.RebootResponse, error) {
		if err := a.fromOwnServer(ctx); err != nil {
			return nil, err
		}
		return s.reboots.Start(ctx, r)
	})
	rpc.Handle(s.rpc, msg.AgentLower, func(ctx context.Context, r *msg.FeatureLowerRequest) (*msg.FeatureLowerResponse, error) {
		if err := a.fromOwnServer(ctx); err != nil {
			return nil, err
		}
		return s.server.Features().Lower(ctx, r)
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
	if r.Op == msg.UpkeepPrevious || r.Op == msg.UpkeepBack {
		defer a.announce() // a return keeps the feature level from rising
	}
	return a.upkeep.Do(ctx, r)
}

// migrationTrouble says why an upgrade must not go on, or is not complete yet. The command of the previous release knows nothing of
// this release's migrations, but it takes a trial back if a server is not healthy, and ends only when all are.
func (a *Agent) migrationTrouble() string {
	status := a.srv.server.Features().Status()
	if upgrade.OnTrial() && len(status.Obstacles) > 0 {
		return "before the upgrade, change this, and restart each agent whose settings you change:\n  " + strings.Join(status.Obstacles, "\n  ")
	}
	if status.Due() {
		return "the new feature level is not active yet"
	}
	return ""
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
		s.Trouble = cmp.Or(s.Trouble, a.migrationTrouble())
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

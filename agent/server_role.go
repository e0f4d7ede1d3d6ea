package agent

import (
	"context"
	"net/http"
	"path/filepath"
	"time"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/kubeapi"
	"github.com/steppe-project/steppe/agent/lifecycle"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/metrics"
	"github.com/steppe-project/steppe/agent/orders"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/nodes/reboot"
	"github.com/steppe-project/steppe/agent/server/objects"
	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/agent/server/observe/usage"
	"github.com/steppe-project/steppe/agent/server/operator"
	"github.com/steppe-project/steppe/agent/server/schedule/autoscaler"
	"github.com/steppe-project/steppe/agent/server/security/access"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/agent/server/timekeeper"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/upload"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/failpoint"
	"github.com/steppe-project/steppe/internal/memlimit"
	"github.com/steppe-project/steppe/model"
)

// serverRole holds the parts that an agent has only if it is a server.
type serverRole struct {
	store    *state.Store
	host     *consensus.Host
	listener *port.Listener
	tunnels  *rpc.Tunnels
	rpc      *rpc.Server
	server   *server.Server
	auth     *auth.Server
	orders   *orders.Relay
	reboots  *reboot.Handlers
	front    http.Handler // the Kubernetes API
}

// author returns who a write is made for.
func author(ctx context.Context) (name, reason string) {
	return rpc.AuthorOf(ctx), rpc.CredentialOf(ctx).Reason
}

// router tells the RPC transport which server is the leader.
type router struct{ a *Agent }

// Leader implements rpc.Router.
func (r router) Leader() (addr string, self bool, changed <-chan struct{}) {
	l := r.a.srv.host.Leadership()
	return l.Addr, l.Self, l.Changed
}

// Servers implements rpc.Router.
func (r router) Servers() []string {
	var out []string
	for _, m := range r.a.liveServers() {
		if m.ID != r.a.id {
			out = append(out, m.Meta.RPCAddr)
		}
	}
	return out
}

// connsOf converts a configured connection limit for the listener. In the configuration 0 means no limit, and nil
// the listener's default.
func connsOf(limit *int) int {
	switch {
	case limit == nil:
		return 0
	case *limit <= 0:
		return -1
	}
	return *limit
}

// newServer builds the server role; nothing runs yet but the Raft host.
func (a *Agent) newServer() error {
	if err := address.CheckServiceRange(a.cfg.Server.ServiceRange, a.log); err != nil {
		return err
	}
	s := &serverRole{store: state.New()}
	s.store.Limits = state.Limits{Region: a.cfg.Region, Bytes: a.stateLimit()}
	a.srv = s
	a.cert.Store = s.store
	conns := connsOf(a.cfg.Limits.RPCMaxConns)
	l, err := address.Listen("rpc", a.ends.RPC.Bind)
	if err != nil {
		return err
	}
	a.ends.RPC.Advertise = address.WithPort(a.ends.RPC.Advertise, l)
	s.listener = port.NewListener(port.ListenerConfig{Listener: l, Security: a.cert.Security, Enroll: a.enroller.Enroll,
		MaxConnsPerIP: conns, Logger: a.log.With("component", "rpc")})
	dir, err := a.dir.Sub("server", "raft")
	if err != nil {
		return err
	}
	clockFile := ""
	if dir != "" {
		clockFile = filepath.Join(filepath.Dir(dir), "clock.json")
	}
	wall := timekeeper.OpenWall(timekeeper.ThisMachine(failpoint.Clock()), clockFile)
	restorer := a.restorer()
	s.host, err = consensus.Open(consensus.Config{
		ID: a.id, Addr: a.ends.RPC.Advertise, Dir: dir, Streams: s.listener.Raft(), AddrOf: a.rpcAddrOf,
		Reserve: int64(a.cfg.Server.DiskReserveMB) << 20, Machine: fsm.NewAt(s.store, upgrade.NewestLevel()), CheckState: restorer.Check, Logger: a.log,
		Now: wall.Now, BeforeLeading: func(ctx context.Context) { s.server.BeforeLeading(ctx) }, Author: author,
		FirstCommands: func() ([]fsm.Command, error) { return s.server.Features().FirstCommands() },
		Adopt:         restorer.Adopt, Deleted: func() int64 { return s.store.Churn().Deleted }, Probe: true, Backend: a.cfg.Server.RaftLogStore.Backend,
	})
	if err != nil {
		return err
	}
	if err := a.checkFounding(); err != nil {
		return err
	}
	s.tunnels = rpc.NewTunnels(rpc.TunnelsConfig{Authorize: server.AuthorizeTunnel(s.store), Logger: a.log.With("component", "tunnel")})
	s.rpc = rpc.NewServer(rpc.Config{Router: router{a}, Pool: a.pool, Regions: regions{a}, Guard: a.guard, Mask: mask.For(s.store),
		Tunnels: s.tunnels, Logger: a.log.With("component", "rpc"), Notice: func(ctx context.Context) func() string { return s.server.Notice(ctx) }})
	var front *kubeapi.Front // declared first, because it and the server refer to each other
	s.server, err = server.New(a.serverConfig(), server.Deps{
		Store: s.store, Host: s.host, RPC: s.rpc, Tunnels: s.tunnels, Pool: a.pool, Members: a.members, Federated: a.federated, Forget: a.forget,
		Logger: a.log, Metrics: a.registry, Guard: a.guard,
		LeaderTasks: func() []loop.Task {
			root := auth.AsRoot
			return []loop.Task{front.CollectorTask(root), front.TaintTask(root), front.AutoscalerTask(root), front.ClassTask(root), s.reboots.LeaderTask()}
		},
		PlanRestore: restorer.Plan, Wall: wall, Keeper: &a.cert, Dismiss: func(id string) { a.gossip.Dismiss(id, true) },
		Front: func() objects.Front { return front }, ReadAudit: a.guard.ReadAudit, Upload: a.runWatched,
	})
	if err != nil {
		return err
	}
	a.guardServer(s)
	front = kubeapi.New(kubeapi.Config{
		Accounts: s.server.Signer(),
		Store:    s.store, Servers: s.rpc.Caller(), Guard: a.guard, Secrets: s.server.Secrets(), Logger: a.log.With("component", "kubeapi"),
	})
	s.front = front
	rpc.Handle(s.rpc, msg.AgentKeyring, a.keyring)
	a.enroller = certs.Enroller{Keeper: &a.cert, Guard: a.guard, Leader: s.rpc.Caller(), LiveServers: a.liveServers, Federated: a.federated}
	rpc.Handle(s.rpc, msg.AgentClock, a.doctor.TellTime)
	rpc.Handle(s.rpc, msg.AgentTrust, a.cert.MoveTrust)
	rpc.Handle(s.rpc, msg.AgentFollow, a.cert.Follow)
	rpc.HandleStream(s.rpc, msg.KubernetesRelay, a.serveRelayed)
	return metrics.RegisterServer(a.registry, s.store, s.host, s.rpc)
}

// runWatched lends the server the HTTP API, which starts after it.
func (a *Agent) runWatched(ctx context.Context, token string, r *upload.Request) (*api.ApplyResult, error) {
	web := a.web.Load()
	if web == nil {
		return nil, model.Errorf(model.CodeUnavailable, "the agent is starting")
	}
	return web.RunWatched(ctx, token, r)
}

func (a *Agent) restorer() *operator.Restorer {
	return &operator.Restorer{
		Region: a.cfg.Region, Store: a.srv.store,
		Now:       func() time.Time { return a.srv.host.Now() },
		Secrets:   func() *secrets.Handlers { return a.srv.server.Secrets() },
		Certified: func() bool { return a.cert.Own.Load() != nil },
	}
}

func (a *Agent) serverConfig() server.Config {
	s := a.cfg.Server
	schedulers := 0
	if s.NumSchedulers != nil {
		schedulers = *s.NumSchedulers
	}
	return server.Config{
		ID: a.id, Addr: a.ends.RPC.Advertise, Region: a.cfg.Region, Schedulers: schedulers,
		LeaseTTL:    config.Duration(s.MinHeartbeatTTL) + config.Duration(s.HeartbeatGrace),
		Understands: upgrade.NewestLevel(),
		Initial:     initialSettings(a.cfg), ServiceRange: s.ServiceRange, Issuer: s.OIDCIssuer,
		ACL: accessConfig(a.cfg, a.guarded.IsSet()), KeyDir: filepath.Join(a.dir.Path(), trust.KeysDir),
		GC: control.GCConfig{
			Interval: config.Duration(s.JobGCInterval), Eval: config.Duration(s.EvalGCThreshold),
			BatchEval: config.Duration(s.BatchEvalGCThreshold), Job: config.Duration(s.JobGCThreshold),
			Node: config.Duration(s.NodeGCThreshold), Deployment: config.Duration(s.DeploymentGC), Trash: config.Duration(s.TrashGCThreshold),
		},
		DNSCommand: s.DNSCommand, AuthoritativeRegion: s.AuthoritativeRegion,
		Past: a.historyLimits(),
		Usage: usage.Limits{
			Dir: filepath.Join(a.dir.Path(), "server", "usage"), MaxAge: config.Duration(s.UsageMaxAge), MaxBytes: int64(s.UsageMaxMB) << 20,
		},
		Prometheus: autoscaler.PrometheusConfig{
			URL: s.Autoscaling.Prometheus, CAFile: s.Autoscaling.CAFile, TokenFile: s.Autoscaling.TokenFile, Headers: s.Autoscaling.Headers,
		},
		History: control.HistoryConfig{Interval: config.Duration(s.JobGCInterval), Limits: model.HistoryLimits{
			Versions: s.JobTrackedVersions, Age: config.Duration(s.JobVersionMaxAge), Bytes: int64(s.JobVersionMaxMB) << 20,
		}},
	}
}

func (a *Agent) historyLimits() history.Limits {
	h := a.cfg.History
	if !h.Enabled {
		return history.Limits{}
	}
	return history.Limits{Dir: filepath.Join(a.dir.Path(), "server", "history"), MaxAge: config.Duration(h.MaxAge), MaxBytes: int64(h.MaxMB) << 20}
}

func accessConfig(c *config.Config, wasOn bool) access.Config {
	out := access.Config{Enabled: c.ACL.Enabled || wasOn, KeepExpired: config.Duration(c.Server.TokenGCThreshold), Parse: config.ParsePolicy}
	out.MinTTL, out.MaxTTL = c.ACL.Bounds()
	if c.DataDir != "" {
		out.Dir = filepath.Join(c.DataDir, "server")
	}
	return out
}

func (a *Agent) serverParts() []*lifecycle.Part {
	s := a.srv
	return []*lifecycle.Part{
		{Name: "rpc listener", Run: s.listener.Run},
		{Name: "raft", Run: s.host.Run},
		{Name: "rpc", Run: func(ctx context.Context) error { return s.rpc.Run(ctx, s.listener.RPC()) }},
		{Name: "guard", Run: s.auth.Run},
		{Name: "server", Run: s.server.Run},
		{Name: "revocations", Run: a.cert.WatchRevocations},
		{Name: "membership", Run: a.watchMembers},
	}
}

// bootstrapRetry is how often bootstrapping is retried without a membership change, because unreachable servers
// may become reachable.
const bootstrapRetry = 2 * time.Second

// joinRest is the interval at which to check whether the join addresses have answered.
const joinRest = 50 * time.Millisecond

// watchMembers bootstraps the cluster once its servers have found each other, and notifies the leader's tasks when
// a server joins or fails.
func (a *Agent) watchMembers(ctx context.Context) error {
	sub := a.gossip.Subscribe()
	defer sub.Close()
	a.meet()
	for {
		if err := a.checkOthersAreRecent(); err != nil {
			return err
		}
		rest := bootstrapRetry
		if !a.gossip.JoinAttempted() {
			rest = joinRest
		}
		wait, cancel := context.WithTimeout(ctx, rest)
		events, err := sub.Next(wait)
		cancel()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil && wait.Err() == nil {
			return err
		}
		for _, e := range events {
			if e.Member.Meta.Server && e.Type != gossip.EventUpdate {
				a.srv.server.Nudge()
			}
		}
		a.meet()
	}
}

// meet reacts to a possible change of the gossip members.
func (a *Agent) meet() {
	a.found()
	a.belong()
	a.announce()
	a.checkOutdated()
}

// found bootstraps the cluster once enough servers are known. It waits until the join addresses have been tried,
// because one of them may belong to an existing cluster that will add this server.
func (a *Agent) found() {
	if a.srv.host.Bootstrapped() {
		return
	}
	if a.cfg.Server.BootstrapExpect == 0 || !a.gossip.JoinAttempted() {
		return
	}
	var peers []consensus.Peer
	for _, m := range a.members() {
		if m.Meta.Server && m.Status == gossip.StatusAlive {
			peers = append(peers, consensus.Peer{
				ID: m.ID, Addr: m.Meta.RPCAddr, Expect: m.Meta.Expect, Bootstrapped: m.Meta.Bootstrapped, NonVoter: m.Meta.NonVoter,
			})
		}
	}
	_, err := a.srv.host.Bootstrap(peers)
	if err != nil {
		if text := err.Error(); text != a.foundFault {
			a.foundFault = text
			a.log.Error("the cluster cannot be founded", "error", err)
		}
		return
	}
	a.sayWaits(peers)
}

// sayWaits logs how many servers bootstrapping is still waiting for, whenever that changes.
func (a *Agent) sayWaits(peers []consensus.Peer) {
	seen := 0
	for _, p := range peers {
		if p.Bootstrapped {
			return // that server already has a cluster, which will add this server
		}
		if p.Expect > 0 && !p.NonVoter {
			seen++
		}
	}
	if expect := a.cfg.Server.BootstrapExpect; seen < expect && seen != a.foundSeen {
		a.foundSeen = seen
		a.log.Info("no cluster yet: it is founded when as many servers have met as bootstrap_expect says", "seen", seen, "expected", expect)
	}
}

// stateLimit returns how many bytes users may store. A server needs two to three times that, so the default is
// 192 MB for each gigabyte of its memory.
func (a *Agent) stateLimit() int {
	if mb := a.cfg.Server.StateLimitMB; mb > 0 {
		return mb << 20
	}
	return int(memlimit.Bytes() / 16 * 3)
}

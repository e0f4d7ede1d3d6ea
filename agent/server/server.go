// Package server assembles the server role of an agent: the RPC handlers that every server runs, the sessions
// of its nodes, and the components that run only on the leader.
//
//	every server  query events route operator session    read, stream, carry on
//	the leader    admit ─► log ─► broker ─► worker ─► planner ─► log ─► session
//	              liveness nodeevals periodic gc secrets autopilot
//
// Contract and invariants:
//
//   - Components do not call each other. They communicate through the store, and through the bounded queues
//     that are made here.
//   - All work of a leadership term stops when the term ends, and has finished before the next term begins.
//   - Run returns only after every goroutine that it started has ended.
//
// Example:
//
//	srv, err := server.New(cfg, deps)  // registers the handlers
//	err = srv.Run(ctx)
package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/consensus/autopilot"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/forks"
	"github.com/steppe-project/steppe/agent/server/apps/gitwatch"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/apps/replicas"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/apps/timerestore"
	"github.com/steppe-project/steppe/agent/server/control"
	"github.com/steppe-project/steppe/agent/server/declare"
	"github.com/steppe-project/steppe/agent/server/features"
	"github.com/steppe-project/steppe/agent/server/federation"
	"github.com/steppe-project/steppe/agent/server/nodes/coldstart"
	"github.com/steppe-project/steppe/agent/server/nodes/enroll"
	"github.com/steppe-project/steppe/agent/server/nodes/liveness"
	"github.com/steppe-project/steppe/agent/server/nodes/noderelay"
	"github.com/steppe-project/steppe/agent/server/nodes/session"
	"github.com/steppe-project/steppe/agent/server/nodes/watch"
	"github.com/steppe-project/steppe/agent/server/objects"
	"github.com/steppe-project/steppe/agent/server/observe/alerts"
	"github.com/steppe-project/steppe/agent/server/observe/alerts/notify"
	"github.com/steppe-project/steppe/agent/server/observe/events"
	"github.com/steppe-project/steppe/agent/server/observe/history"
	"github.com/steppe-project/steppe/agent/server/observe/logmerge"
	"github.com/steppe-project/steppe/agent/server/observe/timeline"
	"github.com/steppe-project/steppe/agent/server/observe/usage"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/operator"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/query"
	"github.com/steppe-project/steppe/agent/server/restarts"
	"github.com/steppe-project/steppe/agent/server/schedule/autoscaler"
	"github.com/steppe-project/steppe/agent/server/schedule/idle"
	"github.com/steppe-project/steppe/agent/server/schedule/outlook"
	"github.com/steppe-project/steppe/agent/server/schedule/turns"
	"github.com/steppe-project/steppe/agent/server/schedule/whatif"
	"github.com/steppe-project/steppe/agent/server/security/access"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/agent/server/security/registrylogin"
	"github.com/steppe-project/steppe/agent/server/security/rotate"
	"github.com/steppe-project/steppe/agent/server/security/routelogin"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/agent/server/storage/buildjobs"
	"github.com/steppe-project/steppe/agent/server/storage/csi"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/agent/server/storage/mover"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/agent/server/timekeeper"
	"github.com/steppe-project/steppe/agent/server/traffic/catalog"
	"github.com/steppe-project/steppe/agent/server/traffic/certificates"
	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
)

// Deps are the server's dependencies. The caller starts them before Run, and stops them after Run has returned.
type Deps struct {
	Store *state.Store
	Host  *consensus.Host
	// RPC is the server on which the handlers are registered. Its Router forwards calls to the leader.
	RPC *rpc.Server
	// Guard is that of RPC, or nil.
	Guard rpc.Guard
	// Tunnels holds the tunnels that nodes have opened to this server.
	Tunnels *rpc.Tunnels
	// Pool reaches other servers; nil for a server that never has others.
	Pool *rpc.Pool
	// Members returns the gossip members, including this agent.
	Members func() []gossip.Member
	// Federated returns the servers of other regions. It may be nil if there is no federation.
	Federated func() []gossip.Member
	// Forget removes a failed server that left the cluster from gossip. It may be nil.
	Forget func(id string)
	Logger *slog.Logger
	// Metrics is where metrics are registered; nil for none.
	Metrics prometheus.Registerer
	// Now returns the cluster's time, for comparisons with timestamps in the state; nil means Host.Now. Node
	// leases use the machine's monotonic clock instead.
	Now func() time.Time
	// Wall is the clock that Host reads; nil means the machine's clock.
	Wall *timekeeper.Wall
	// LeaderTasks, if set, returns additional tasks to run each time this server becomes the leader.
	LeaderTasks func() []loop.Task
	// Front, if set, returns the Kubernetes API front end. It is a function because the front end is created after the server.
	Front func() objects.Front
	// PlanRestore says what restoring the state of a snapshot would change.
	PlanRestore operator.Planner
	// Keeper has the agent's keys, and Dismiss has gossip forget a member. Only rotations need them.
	Keeper  rotate.Keeper
	Dismiss func(id string)
	// ReadAudit reads this agent's audit log.
	ReadAudit timeline.AuditReader
	// Upload plans or applies the files of a watched repository.
	Upload gitwatch.Uploader
}

// Server is the server role of an agent.
type Server struct {
	cfg       Config
	deps      Deps
	hub       *session.Hub
	catalog   *catalog.Feed
	lease     *liveness.Inbox
	autopilot *autopilot.Autopilot
	features  *features.Handlers
	clocks    *timekeeper.Keeper
	access    *access.Handlers
	secrets   *secrets.Handlers
	rotations *rotate.Handlers
	objects   *objects.Handlers
	settings  *settings.Handlers
	replicas  *replicas.Keeper
	pasts     *timerestore.Handlers
	forks     *forks.Handlers
	signer    *identity.Signer
	watches   *watch.Handlers
	logins    *registrylogin.Handlers
	images    *imagestore.Store
	builds    *buildjobs.Handlers
	git       *gitwatch.Handlers
	certs     *certificates.Handlers
	door      *frontdoor.Door
	volumes   *csi.Handlers
	mover     *mover.Mover
	turns     *turns.Handlers
	usage     *usage.Keeper
	history   *history.Recorder
	idle      *idle.Handlers
	alerts    *alerts.Handlers
	backups   *backups.Handlers
	queries   *autoscaler.Prometheus
	scaler    *autoscaler.Autoscaler
	worlds    *whatif.Source
	forecasts *whatif.Handlers
	files     *declare.Handlers
	outlook   *outlook.Keeper
	metrics   *metrics

	federation *federation.Handlers
	relay      *noderelay.Routes
	operations *operations.Driver
	restores   *restores.Starter
	schedulers schedulers
	preview    preview
	removed    removedServers
}

// New makes a server and registers its handlers on deps.RPC.
func New(cfg Config, deps Deps) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.Schedulers = cmp.Or(cfg.Schedulers, min(runtime.GOMAXPROCS(0), maxSchedulers))
	cfg.LeaseTTL = cmp.Or(cfg.LeaseTTL, liveness.DefaultTTL)
	cfg.Understands = cmp.Or(cfg.Understands, feature.Newest)
	cfg.GC = withDefaults(cfg.GC)
	if deps.Federated == nil {
		deps.Federated = func() []gossip.Member { return nil }
	}
	if deps.Now == nil {
		deps.Now = deps.Host.Now
	}
	s := &Server{cfg: cfg, deps: deps, worlds: whatif.NewSource(deps.Store), metrics: newMetrics()}
	s.schedulers = schedulers{log: deps.Logger, count: cfg.Schedulers}
	s.keepTime()
	s.features = features.New(features.Config{
		Understands: cfg.Understands, Store: deps.Store, Host: deps.Host, Servers: s.featureServers, Reach: s.reachServer, Logger: deps.Logger,
	})
	s.secrets = secrets.New(secrets.Config{ID: cfg.ID, Dir: cfg.KeyDir, Store: deps.Store, Host: deps.Host,
		Reach: s.reachPeer, Follow: s.followVariable, Logger: deps.Logger})
	s.serveTasks()
	s.serveOperations()
	s.images = s.newImageStore()
	s.volumes = csi.New(csi.Config{Store: deps.Store, Host: deps.Host, Secrets: s.secrets, Node: deps.RPC.ReadyNode, Now: deps.Now, Logger: deps.Logger})
	s.mover = mover.New(mover.Config{
		Region: cfg.Region, Store: deps.Store, Proposer: deps.Host, Node: deps.RPC.Node, Basis: s.worlds.Basis,
		Pull: s.newPuller().PullOn, Restores: s.restores, Now: deps.Now, Logger: deps.Logger,
	})
	s.turns = turns.New(deps.Store, deps.Host.Leadership)
	s.usage = usage.New(usage.Config{Store: deps.Store, Peers: s.otherServers, Limits: cfg.Usage, Logger: deps.Logger})
	s.idle = idle.New(idle.Config{Store: deps.Store, Proposer: deps.Host, Quiet: s.usage.Quiet, Now: deps.Now})
	s.alerts = alerts.New(alerts.Config{Region: cfg.Region, Store: deps.Store, Host: deps.Host,
		Secrets: s.secrets, Send: notify.Send, Now: deps.Now, Logger: deps.Logger})
	s.backups = backups.New(backups.Config{
		Region: cfg.Region, KeyDir: cfg.KeyDir, Store: deps.Store, Host: deps.Host, Secrets: s.secrets, Node: deps.RPC.ReadyNode,
		Members: deps.Members, Reach: s.reach, Images: s.images, Restores: s.restores,
		Now: deps.Now, TimeInDoubt: s.clocks.InDoubt, Logger: deps.Logger,
	})
	s.setUpScaling()
	s.door, s.federation = frontdoor.New(s.doorConfig()), s.newFederation()
	s.access = access.New(cfg.ACL, access.Deps{
		Store: deps.Store, Proposer: deps.Host, Secrets: s.secrets, Now: deps.Now, Logger: deps.Logger,
		TimeInDoubt: s.clocks.InDoubt, Unconfirmed: s.federation.Unconfirmed,
	})
	s.autopilot = autopilot.New(deps.Host, s.autopilotConfig())
	s.catalog = catalog.NewFeed(deps.Store)
	s.certs = certificates.New(certificates.Config{
		Store: deps.Store, Host: deps.Host, Secrets: s.secrets, Now: deps.Now, Logger: deps.Logger,
		AwaitNodes: s.awaitNodes, Zones: s.door,
		Lookup: func(ctx context.Context, name string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", name)
		},
	})
	s.hub = session.New(session.Config{
		ServerID: cfg.ID, Addr: cfg.Addr, Store: deps.Store, Caller: deps.RPC.Caller(), Servers: s.serverAddrs, Cluster: deps.Host.Cluster,
		LeaseTTL: cfg.LeaseTTL, Withdrawn: deps.Host.Withdrawn, Catalog: s.catalog, Logger: deps.Logger,
	})
	s.watchLeases()
	s.register()
	if deps.Metrics != nil {
		if err := s.metrics.register(deps.Metrics, s); err != nil {
			return nil, fmt.Errorf("register metrics: %w", err)
		}
	}
	return s, nil
}

func (s *Server) watchLeases() {
	members := &deadMembers{members: s.deps.Members, now: time.Now}
	leases := liveness.New(s.cfg.LeaseTTL, members)
	leases.WatchTrials(members.OnTrial)
	leases.WatchMachines(newMachines(s.deps.Members).Off)
	s.lease = liveness.NewInbox(leases, s.deps.Store, s.deps.Host, time.Now, s.deps.Logger)
}

func (s *Server) serveOperations() {
	s.operations = operations.New(operations.Config{Store: s.deps.Store, Host: s.deps.Host, Logger: s.deps.Logger, AwaitNodes: s.awaitNodes})
	s.restores = restores.New(s.operations, proposal.Writer{Store: s.deps.Store, Proposer: s.deps.Host})
	s.operations.Register(s.deps.RPC)
	restarts.New(restarts.Config{
		Store: s.deps.Store, Host: s.deps.Host, Driver: s.operations, Node: s.deps.RPC.ReadyNode, Now: s.deps.Now,
	}).Register(s.deps.RPC)
}

// Operations returns the driver, to which the agent adds its own kinds of operations.
func (s *Server) Operations() *operations.Driver { return s.operations }

// serveTasks makes the handlers that give tasks their tokens and variables.
func (s *Server) serveTasks() {
	d := s.deps
	s.signer = &identity.Signer{
		Store: d.Store, Region: s.cfg.Region, Issuer: s.cfg.Issuer, Open: s.secrets.OpenSigningKey, Derive: s.secrets.Derive, Now: d.Now,
	}
	s.watches = watch.New(watch.Config{Store: d.Store, Host: d.Host, Open: s.secrets.OpenLocal, Authority: s.signer.Authority, Logger: d.Logger})
	s.logins = &registrylogin.Handlers{Store: d.Store, Refresh: s.watches.Refresh, Open: s.secrets.Open}
}

func (s *Server) registerObjects(admission admit.Config) {
	d := s.deps
	s.relay = noderelay.New(noderelay.Config{Store: d.Store, Server: d.RPC, Tunnels: d.Tunnels, Login: s.logins.Login, Imported: s.restores.Imported})
	s.objects = objects.New(objects.Config{
		Store: d.Store, Host: d.Host, Secrets: s.secrets, Admission: admission, Now: d.Now, Front: d.Front, CheckSignatures: s.relay.CheckSignatures,
		Derive: func(ctx context.Context, r *msg.ObjectsWriteRequest, write msg.ObjectsWriter) (*msg.ObjectsWriteResponse, error) {
			return s.settings.Derive(ctx, r, write)
		},
		KeepData: func(ctx context.Context, c *releases.Change) ([]string, error) { return s.settings.KeepData(ctx, c) },
		Caller:   d.RPC.Caller(), Answers: s.usage.Answers,
	})
	s.objects.Register(d.RPC)
	s.objects.AddOperations(s.operations)
}

// registerAccess adds the handlers that tell who somebody is.
func (s *Server) registerAccess() {
	srv, d := s.deps.RPC, s.deps
	s.access.Register(srv)
	(&routelogin.Handlers{Store: d.Store, Host: d.Host, Sign: s.signer.SignPass, Now: d.Now, Guard: d.Guard}).Register(srv)
	rpc.Handle(srv, msg.IdentitySign, s.signer.Sign)
}

// register adds all handlers.
func (s *Server) register() {
	srv, d := s.deps.RPC, s.deps
	admission := admit.Config{
		Store: d.Store, Proposer: d.Host, Region: s.cfg.Region, ServiceRange: s.cfg.ServiceRange, Now: d.Now, Seen: s.lease.Seen, Node: srv.Node,
		Queries: s.cfg.Prometheus.URL != "", AwaitNodes: s.awaitNodes, PrepareIngress: s.prepareIngress, KnowsRegion: s.knowsRegion,
	}
	s.registerObjects(admission)
	admission.CheckScale = s.objects.CheckScale
	admission.CheckCopies = s.federation.CheckCopiesAreEmpty
	admission.CheckDrain = func(ctx context.Context, nodeID string) error { return s.replicas.CheckDrain(ctx, nodeID) } // serveData makes that
	admission.RegisterWithDatabases = func(ctx context.Context, r *msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
		return s.settings.RegisterJob(ctx, r)
	}
	admit.New(admission).Register(srv)
	s.serveSettings(srv)
	s.serveData(srv)
	s.serveForks(admit.New(admission))
	s.git = gitwatch.New(gitwatch.Config{
		Store: d.Store, Host: d.Host, Secrets: s.secrets, Region: s.cfg.Region, Now: d.Now, ProtectPreview: s.settings.ProtectPreview,
		EnsureBackup: s.backups.EnsureBackup, CopyVolume: s.backups.CopyVolume, CopyDatabase: s.settings.CopyDatabase, Servers: s.serverHosts,
		Upload: d.Upload, Signer: s.signer,
	})
	s.git.Register(srv)
	s.settings.Redeploy = s.git.Redeploy
	s.serveForecasts(srv)
	s.serveFiles(srv, admission)
	query.New(query.Config{
		Store: d.Store, Consensus: reader{d.Host}, Secrets: s.secrets, Leaderless: s.Leaderless, TrashRetention: s.cfg.GC.Trash, PartsOf: objects.PartsOf,
	}).Register(srv)
	events.New(events.Config{Store: d.Store}).Register(srv)
	logmerge.New(logmerge.Config{Store: d.Store, Node: srv.Node, ReadyNode: srv.ReadyNode, Filter: s.usage.LogFilter, Gone: s.usage.GoneWithLogs}).Register(srv)
	s.relay.Register(srv)
	operator.New(operator.Config{
		ID: s.cfg.ID, Store: d.Store, Host: d.Host, Members: d.Members, Federated: d.Federated, Health: s.autopilot.Health, Region: s.cfg.Region,
		Restored: s.newTimeline().Restored, Caller: srv.Caller(), Reach: s.reach, Servers: d.Host.Servers,
		Leaving: s.autopilot.Leaving, ReleaseBackup: s.backups.Release, PlanRestore: d.PlanRestore, Take: s.objects.Take,
	}).Register(srv)
	(&enroll.Handlers{ID: s.cfg.ID, Addr: s.cfg.Addr, Region: s.cfg.Region, Store: d.Store, Host: d.Host, Members: d.Members,
		Federated: d.Federated, Reach: s.reach, Node: srv.Node}).Register(srv)
	s.features.Register(srv)
	s.registerAccess()
	s.serveRotations()
	s.secrets.Register(srv)
	s.watches.Register(srv)
	s.logins.Register(srv)
	s.images.Register(srv)
	s.builds = &buildjobs.Handlers{
		Store: d.Store, Host: d.Host, Images: s.images, Admit: admit.New(admission).JobRegister, Login: s.logins.Login, Now: d.Now, Servers: s.serverHosts,
	}
	s.builds.Register(srv)
	s.certs.Register(srv)
	s.door.Register(srv)
	s.federation.Register(srv)
	s.alerts.Register(srv)
	s.newTimeline().Register(srv)
	s.backups.Register(srv)
	s.volumes.Register(srv)
	s.mover.Register(srv)
	s.turns.Register(srv)
	s.idle.Register(srv)
	s.usage.Register(srv)
	s.history.Register(srv)
	s.scaler.Register(srv)
	control.NewGCHandlers(d.Store, d.Host, d.Now).Register(srv)
	s.hub.Register(srv)
	s.catalog.Register(srv, s.otherServers, d.Now)
	s.lease.Register(srv)
	coldstart.New(coldstart.Config{Store: d.Store, Heard: s.lease.Renewed, Now: d.Now}).Register(srv)
}

func (s *Server) followVariable(ctx context.Context, key kube.Key, before *model.SealedVariable) error {
	if s.deps.Front == nil {
		return nil
	}
	return s.deps.Front().Follow(ctx, key, before, s.objects.Write)
}

// admitIn returns a caller for admission handlers that work on the private copy of the state that a dry run uses.
func (s *Server) admitIn(w *whatif.World) rpc.Caller {
	srv := rpc.NewServer(rpc.Config{Logger: s.deps.Logger})
	s.admissionIn(w).Register(srv)
	return srv.Caller()
}

// admissionIn returns admission handlers that generate deterministic IDs, so that the same forecast on the same
// state always gives the same answer.
func (s *Server) admissionIn(w *whatif.World) *admit.Handlers {
	ids := 0
	newID := func() string {
		ids++
		return proposal.ID("forecast", strconv.FormatUint(w.Store.Snapshot().Index(), 10), strconv.Itoa(ids))
	}
	return admit.New(admit.Config{
		Store: w.Store, Proposer: w, Region: s.cfg.Region, KnowsRegion: s.knowsRegion, Queries: s.cfg.Prometheus.URL != "", Now: w.Now, NewID: newID,
		Forecast: true,
	})
}

// contact tells whether a leader is known, and when this server heard from it.
func (s *Server) contact() (known bool, ago time.Duration) {
	lead := s.deps.Host.Leadership()
	if lead.Self {
		return true, 0
	}
	return lead.Addr != "", max(s.deps.Host.Stats().LastContact, 0)
}

// Run serves until ctx ends.
func (s *Server) Run(ctx context.Context) error {
	defer s.worlds.Close()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.hub.Run(ctx) })
	g.Go(func() error { return s.catalog.Run(ctx) })
	g.Go(func() error { return s.history.Run(ctx) })
	g.Go(func() error { return s.usage.Run(ctx) })
	g.Go(func() error {
		loop.RunTasks(ctx, s.deps.Store, s.deps.Logger, s.secrets.FetchTask(), s.clocks.Task())
		return nil
	})
	g.Go(func() error { s.returnMemory(ctx); return nil })
	g.Go(func() error { return s.terms(ctx) })
	err := g.Wait()
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

// terms runs the leader's work each time this server is elected, until ctx ends.
func (s *Server) terms(ctx context.Context) error {
	for ctx.Err() == nil {
		now := s.deps.Host.Leadership()
		if now.Self {
			if err := s.term(ctx, now); err != nil {
				return err
			}
			continue
		}
		select {
		case <-now.Changed:
		case <-ctx.Done():
		}
	}
	return nil
}

func (s *Server) setUpScaling() {
	s.queries = autoscaler.NewPrometheus(s.cfg.Prometheus)
	s.queries.Adapter = func(ctx context.Context, namespace, query string) (float64, error) {
		return s.deps.Front().Metric(ctx, namespace, query)
	}
	s.scaler = autoscaler.New(autoscaler.Config{Store: s.deps.Store, Usage: s.usage, Queries: s.queries})
}

// reader adapts the Raft host to the interface that package query needs.
type reader struct{ *consensus.Host }

// LastContact is how long ago this follower heard from the leader.
func (r reader) LastContact() time.Duration { return max(r.Stats().LastContact, 0) }

// serverAddrs are the rpc addresses of all live servers, this one first.
func (s *Server) serverAddrs() []string {
	addrs := []string{s.cfg.Addr}
	for _, m := range s.deps.Members() {
		if m.Meta.Server && m.Status == gossip.StatusAlive && m.ID != s.cfg.ID && m.Meta.RPCAddr != "" {
			addrs = append(addrs, m.Meta.RPCAddr)
		}
	}
	return addrs
}

// serverHosts returns the addresses of the servers' machines. A server without a client is in no list of nodes.
func (s *Server) serverHosts() []string {
	hosts := s.serverAddrs()
	for i, addr := range hosts {
		hosts[i], _, _ = net.SplitHostPort(addr)
	}
	return hosts
}

// Secrets returns the handlers that hold the encryption key of the variables. Restoring a snapshot needs them.
func (s *Server) Secrets() *secrets.Handlers { return s.secrets }

// Signer returns what signs the tokens of tasks and service accounts.
func (s *Server) Signer() *identity.Signer { return s.signer }

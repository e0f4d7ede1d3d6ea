package agent

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/agent/certs"
	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/consensus/autopilot"
	"github.com/steppe-project/steppe/agent/consensus/datadir"
	"github.com/steppe-project/steppe/agent/doctor"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/httpapi"
	"github.com/steppe-project/steppe/agent/keyring"
	"github.com/steppe-project/steppe/agent/lifecycle"
	"github.com/steppe-project/steppe/agent/logs"
	"github.com/steppe-project/steppe/agent/metrics"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/auth"
	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/failpoint"
	"github.com/steppe-project/steppe/internal/version"
	"github.com/steppe-project/steppe/model"
)

// Agent is the Steppe process of one machine. It acts as a server, a client or both.
type Agent struct {
	cfg  *config.Config
	logs *logs.Hub
	log  *slog.Logger

	id       string
	name     string
	dir      *datadir.Dir
	ends     address.Endpoints
	ring     *keyring.Ring
	cert     certs.Keeper
	enroller certs.Enroller
	doctor   doctor.Agent
	upkeep   *upgrade.Machine
	pool     *rpc.Pool
	gossip   *gossip.Pool // the agents of this region
	wan      *gossip.Pool // the servers of all regions; nil if WAN gossip is off
	registry *prometheus.Registry

	guard   *auth.Guard
	audit   *auth.Audit // nil when it is switched off
	guarded auth.Latch
	// auditShipper is nil without a receiver for the audit log.
	auditShipper *logship.Shipper

	srv         *serverRole // nil unless the agent is a server
	cl          *clientRole // nil unless the agent is a client
	httpLn      net.Listener
	web         atomic.Pointer[httpapi.Server] // nil until it serves
	httpTLSConf *tls.Config                    // nil without TLS
	kubelet     *httpapi.Kubelet               // nil unless client.kubelet_metrics is set

	leave      chan struct{} // closed when the agent is to leave for good
	leaving    atomic.Bool
	announcing sync.Mutex
	announced  gossip.Meta // guarded by announcing
	outdated   atomic.Pointer[string]
	foundFault string
	foundSeen  int
	started    time.Time

	restarts   chan struct{}
	superseded bool   // see admin.SupersededFile
	successor  string // the content of admin.SupersededFile: an address of the recovered cluster
	removed    atomic.Bool

	localAtStart []netip.Addr // the machine's IP addresses when the agent started
}

// New opens the resources that can fail: the data directory, the ports and the Raft log. The caller must then call
// Run.
func New(cfg *config.Config, hub *logs.Hub) (*Agent, error) {
	a := &Agent{cfg: cfg, logs: hub, log: hub.Logger(), leave: make(chan struct{}), restarts: make(chan struct{}, 1),
		started: time.Now(), localAtStart: address.Local()}
	if err := a.open(); err != nil {
		return nil, errors.Join(err, a.release())
	}
	a.newUpkeep()
	return a, nil
}

func (a *Agent) open() (err error) {
	if err := cmp.Or(a.checkCertified(), CheckClosed(a.cfg)); err != nil {
		return err
	}
	if a.dir, err = datadir.Open(a.cfg.DataDir); err != nil {
		return err
	}
	a.id = a.dir.ID()
	if err := a.applyExclusion(); err != nil {
		return err
	}
	if a.name = a.cfg.Name; a.name == "" {
		if a.name, err = os.Hostname(); err != nil {
			return fmt.Errorf("cannot read the host name; set name in the configuration: %w", err)
		}
	}
	if a.ends, err = address.Resolve(a.cfg); err != nil {
		return err
	}
	if a.httpLn, err = address.Listen("http", a.ends.HTTP.Bind); err != nil {
		return err
	}
	a.ends.HTTP.Advertise = address.WithPort(a.ends.HTTP.Advertise, a.httpLn)
	if err := a.secure(); err != nil {
		return err
	}
	if a.httpTLSConf, err = a.cert.HTTPTLS(); err != nil {
		return err
	}
	if err := a.cert.Load(); err != nil {
		return err
	}
	a.pool = rpc.NewPool(a.cert.Security, a.log.With("component", "rpc"))
	if a.registry, err = metrics.NewRegistry(); err != nil {
		return err
	}
	if err := a.newGuard(); err != nil {
		return err
	}
	if a.cfg.Server.Enabled {
		if err := a.newServer(); err != nil {
			return err
		}
		a.cert.Raft = a.srv.host
	}
	if err := a.newGossip(); err != nil {
		return err
	}
	if err := a.newWAN(); err != nil {
		return err
	}
	a.cert.Pool = a.pool
	a.cert.Gossip, a.cert.WAN = a.gossip, a.wan
	a.doctor = doctor.Agent{
		Config: a.cfg, ID: a.id, Name: a.name, Gossip: a.gossip, Pool: a.pool, Servers: a.servers(),
		Now: failpoint.Clock(), Trouble: a.trouble,
	}
	if a.cfg.Client.Enabled {
		return a.newClient()
	}
	return nil
}

// secure opens the gossip keys and the certificates.
func (a *Agent) secure() error {
	if err := a.openRing(); err != nil {
		return err
	}
	a.cert = certs.Keeper{
		Config: a.cfg, ID: a.id, Name: a.name, HTTPAddr: a.ends.HTTP.Advertise, RPCAddr: a.ends.RPC.Advertise, DataDir: a.dir, Ring: a.ring,
		Now: failpoint.Clock(), Log: a.log, Servers: router{a}.Servers, Removed: &a.removed, OnRemoval: a.noteRemoval, OnRenewal: a.noteReadmission,
	}
	return a.cert.Open()
}

// Reload rereads the operator's certificates.
func (a *Agent) Reload() error { return a.cert.Reload() }

// key returns the configured gossip encryption key, or nil if there is none.
func (a *Agent) key() ([]byte, error) {
	text := a.cfg.Key()
	if text == "" {
		return nil, nil
	}
	return base64.StdEncoding.DecodeString(text)
}

// release closes everything that open opened. It is for an agent that will not be run.
func (a *Agent) release() error {
	errs := []error{a.audit.Close()}
	for _, p := range []*gossip.Pool{a.wan, a.gossip} {
		if p != nil {
			errs = append(errs, p.Close())
		}
	}
	if a.httpLn != nil {
		errs = append(errs, a.httpLn.Close())
	}
	if a.kubelet != nil {
		errs = append(errs, a.kubelet.Listener.Close())
	}
	if a.srv != nil && a.srv.host != nil {
		errs = append(errs, a.srv.host.Close())
	}
	if a.srv != nil && a.srv.server != nil {
		errs = append(errs, a.srv.server.Close())
	}
	if a.pool != nil {
		a.pool.Close()
	}
	if a.dir != nil {
		errs = append(errs, a.dir.Close())
	}
	return errors.Join(errs...)
}

// Run runs the agent until ctx ends or it is told to leave. It then shuts down in order: the parts that accept
// requests first, and the parts that others depend on last.
func (a *Agent) Run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		select {
		case <-a.leave:
			cancel()
		case <-ctx.Done():
		}
	}()
	parts := append([]*lifecycle.Part{{Name: "gossip", Run: a.gossip.Run}, a.peersPart()}, a.wanParts()...)
	if a.srv != nil {
		parts = append(parts, a.serverParts()...)
	}
	parts = append(parts, &lifecycle.Part{Name: "certificates", Run: a.cert.Run, Early: true}, &lifecycle.Part{Name: "openness", Run: a.sayOpen}, a.farewell())
	if a.cl != nil {
		parts = append(parts, &lifecycle.Part{Name: "client", Run: a.runClient, Early: true})
	}
	if a.auditShipper != nil {
		parts = append(parts, &lifecycle.Part{Name: "audit shipper", Run: a.auditShipper.Run, Early: true})
	}
	parts = append(parts, a.httpPart(), &lifecycle.Part{Name: "local socket", Run: a.serveLocal, Early: true})
	if active := failpoint.Active(); len(active) > 0 {
		a.log.Warn("environment variables inject faults into this agent: unset them unless this is a test", "variables", active)
	}
	a.log.Info("agent started", "name", a.name, "id", a.id, "version", version.Short(), "http", a.httpURL(),
		"server", a.cfg.Server.Enabled, "client", a.cfg.Client.Enabled)
	err := lifecycle.Run(ctx, a.log, parts)
	if a.srv != nil {
		err = errors.Join(err, a.srv.server.Close())
	}
	a.pool.Close()
	return errors.Join(err, a.audit.Close(), a.dir.Close())
}

// httpURL returns the URL of the agent's HTTP API.
func (a *Agent) httpURL() string {
	if a.cert.ServesTLS() {
		return "https://" + a.ends.HTTP.Advertise
	}
	return "http://" + a.ends.HTTP.Advertise
}

// handOver is how long a leader that is shutting down waits for another server to take over. After that it exits, and the
// remaining servers finish any election that has begun.
const handOver = 80 * time.Millisecond

// farewell returns the agent component that transfers Raft leadership at shutdown, after the agent's own last writes.
func (a *Agent) farewell() *lifecycle.Part {
	return &lifecycle.Part{Name: "farewell", Run: func(ctx context.Context) error {
		<-ctx.Done()
		soon, cancel := context.WithTimeout(context.WithoutCancel(ctx), handOver)
		defer cancel()
		if a.srv != nil {
			if err := a.srv.host.Leave(soon); err != nil {
				a.log.Warn("leadership was not transferred in time; the other servers will hold an election", "error", err)
			}
		}
		return nil
	}}
}

func (a *Agent) httpPart() *lifecycle.Part {
	conns := 0
	if a.cfg.Limits.HTTPMaxConns != nil {
		conns = *a.cfg.Limits.HTTPMaxConns
	}
	return &lifecycle.Part{Name: "http", Run: func(ctx context.Context) error {
		conf := httpapi.Config{
			Servers: a.servers(), Agent: (*httpAgent)(a), ID: a.id, Region: a.cfg.Region, Gatherer: a.registry, Guard: a.guard,
			Logger: a.log.With("component", "http"), Headers: a.cfg.HTTPHeaders, Debug: a.cfg.EnableDebug,
			TLS: a.httpTLSConf, OwnTLS: a.cert.OwnTLS, MaxConnsPerIP: conns, Issuer: a.cfg.Server.OIDCIssuer, Doctor: a.doctor.Check,
			Kubernetes: a.kubernetes(), Kubelet: a.kubelet,
		}
		if a.cl != nil {
			conf.Local, conf.TaskConns, conf.RegistryConns = a.cl, a.cl.conns, a.cl.registry
		}
		web := httpapi.New(conf)
		a.web.Store(web)
		return web.Run(ctx, a.httpLn)
	}}
}

// servers returns a Caller for the region's servers: this process if it is one, or else any that gossip knows.
func (a *Agent) servers() rpc.Caller {
	if a.srv != nil {
		return a.srv.rpc.Caller()
	}
	return whileAdmitted{a, a.pool.Servers((*httpAgent)(a).Servers)}
}

// depart removes this server from the Raft configuration while it is still running. With two voters, the other one
// would have no quorum to do that alone.
func (a *Agent) depart(ctx context.Context) error {
	if servers, _ := a.srv.host.Servers(); len(servers) < 2 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, repair.DepartPatience)
	defer cancel()
	_, err := msg.RaftRemovePeer.Call(ctx, a.srv.rpc.Caller(), &msg.RaftPeerRequest{ID: a.id, Leaving: true})
	return err
}

// Leave leaves the region for good and ends the agent.
func (a *Agent) Leave(ctx context.Context) error {
	if !a.leaving.CompareAndSwap(false, true) {
		return model.Errorf(model.CodeConflict, "the agent is leaving already")
	}
	a.log.Info("leaving the cluster permanently")
	if a.srv != nil {
		if err := autopilot.Resign(ctx, a.srv.host, a.id); err != nil && autopilot.Indispensable(a.srv.host, a.id) {
			a.leaving.Store(false)
			a.log.Error("this server cannot leave: the cluster would have no leader any more", "error", err)
			return model.Errorf(model.CodeUnavailable, "the cluster would have no leader any more: %w", err)
		} else if err != nil {
			a.log.Warn("leadership was not handed over", "error", err)
		}
		if err := a.depart(ctx); err != nil {
			a.log.Warn("this server is still a Raft peer: remove it with steppe operator raft remove-peer", "error", err)
		}
	}
	if a.cl != nil {
		a.cl.stopTasks()
	}
	if a.wan != nil {
		if err := a.wan.Leave(ctx); err != nil {
			a.log.Warn("could not tell all other regions that this server is leaving", "error", err)
		}
	}
	if err := a.gossip.Leave(ctx); err != nil {
		a.log.Warn("could not tell all agents that this one is leaving", "error", err)
	}
	close(a.leave)
	return nil
}

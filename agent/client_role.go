package agent

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/client"
	"github.com/steppe-project/steppe/agent/client/artifact"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/agent/doctor"
	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/repair"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// clientRole holds the parts that an agent has only if it runs tasks.
type clientRole struct {
	client   *client.Client
	handlers *rpc.Server
	allocDir string
	id       string
	conns    chan net.Conn // carries connections from the tasks' API sockets to the HTTP API
	registry chan net.Conn // does the same for the registry's route
}

// NodeID implements httpapi.Local.
func (c *clientRole) NodeID() string { return c.id }

// HasAlloc implements httpapi.Local.
func (c *clientRole) HasAlloc(id string) bool {
	if uuid.Validate(id) != nil {
		return false
	}
	_, err := os.Stat(filepath.Join(c.allocDir, id))
	return err == nil
}

// Caller implements httpapi.Local.
func (c *clientRole) Caller() rpc.Caller { return c.handlers.Caller() }

const (
	// twinPatience is how long a starting client waits for gossip to show whether another agent has its ID. Peers
	// usually answer at once.
	twinPatience = 2 * time.Second
	twinPoll     = 10 * time.Millisecond
)

// runClient runs the client role. It refuses to if the data directory was copied from another agent that is still alive.
func (a *Agent) runClient(ctx context.Context) error {
	for began := time.Now(); !a.gossip.JoinAttempted() && time.Since(began) < twinPatience; {
		if !wake.Sleep(ctx, twinPoll) {
			return a.cl.client.Close() // close the state file, so that the next agent in this process can open it
		}
	}
	if a.srv == nil { // check clients only: Raft itself detects a duplicate server
		if twin := a.gossip.DuplicateAddr(); twin != "" {
			return errors.Join(a.copied(twin), a.dir.Write(repair.CopyFile, twin))
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	var announcing sync.WaitGroup
	defer announcing.Wait()
	defer cancel()
	announcing.Go(func() { a.announceUnserved(ctx) })
	return a.cl.client.Run(ctx)
}

// announceUnserved gossips which of this node's service instances are listed as ready but do not work, whenever that
// changes, until ctx ends.
func (a *Agent) announceUnserved(ctx context.Context) {
	_, changed := a.cl.client.Unserved()
	for {
		select {
		case <-changed:
			a.announce()
		case <-ctx.Done():
			return
		}
	}
}

// copied returns the error for a data directory that was copied from another agent. The agent keeps refusing to start even
// while the other one is down, because both would run the same tasks once it returns.
func (a *Agent) copied(other string) error {
	return model.Errorf(model.CodeConflict, "the data directory %s is a copy of the data directory of the agent at %s, and both would run the same tasks: "+
		"for a node of its own run steppe reset here, then join again; if the other agent is gone for good, remove the file %s there instead",
		a.cfg.DataDir, other, repair.CopyFile)
}

// stopTasks makes the client stop and remove all its tasks when it shuts down.
func (c *clientRole) stopTasks() { c.client.Retire() }

// reach lets a client find servers: this process if it is one, or else the servers known from gossip.
type reach struct{ a *Agent }

// Addrs implements session.Servers.
func (r reach) Addrs() []string {
	if r.a.srv != nil {
		return []string{r.a.ends.RPC.Advertise}
	}
	if r.a.removed.Load() {
		return nil
	}
	return (*httpAgent)(r.a).Servers()
}

// At implements session.Servers.
func (r reach) At(addr string) rpc.Caller {
	if r.a.srv != nil && addr == r.a.ends.RPC.Advertise {
		return r.a.srv.rpc.Caller()
	}
	return r.a.pool.At(addr)
}

func (a *Agent) newClient() error {
	if other, err := a.dir.Read(repair.CopyFile); err != nil {
		return err
	} else if other != "" {
		return a.copied(other)
	}
	if err := a.openKubeletPort(); err != nil {
		return err
	}
	conf, err := a.clientConfig()
	if err != nil {
		return err
	}
	rpc.Handle(conf.Handlers, msg.AgentKeyring, a.keyring)
	rpc.Handle(conf.Handlers, msg.AgentTrust, a.cert.MoveTrust)
	rpc.Handle(conf.Handlers, msg.AgentFollow, a.cert.Follow)
	rpc.Handle(conf.Handlers, msg.ClientCertificate, a.cert.Show)
	rpc.Handle(conf.Handlers, msg.ClientRenew, a.cert.RenewNow)
	rpc.HandleStream(conf.Handlers, msg.ClientProbe, a.doctor.Probe)
	rpc.HandleStream(conf.Handlers, msg.ClientBackupDir, backups.ServeDirectory)
	role := &clientRole{handlers: conf.Handlers, allocDir: conf.AllocDir, id: a.id, conns: make(chan net.Conn), registry: make(chan net.Conn)}
	conf.TaskConns, conf.RegistryConns = role.conns, role.registry
	if role.client, err = client.New(context.Background(), conf); err != nil {
		return err
	}
	a.cl = role
	a.cert.Client = role.client
	a.doctor.Client, a.doctor.AllocDir = role.client, conf.AllocDir
	if unserved, _ := role.client.Unserved(); unserved != 0 {
		a.announce() // gossip the stopped services before other nodes learn that this machine is back
	}
	return errors.Join(a.registry.Register(role.client.Collector()), a.registry.Register(role.client.IngressCollector()))
}

func (a *Agent) clientConfig() (client.Config, error) {
	cl := a.cfg.Client
	conf := client.DefaultConfig()
	conf.Region = a.cfg.Region
	conf.Datacenter = a.cfg.Datacenter
	conf.Name = a.name
	conf.NodeID = a.id
	conf.NodePool = cl.NodePool
	conf.NodeClass = cl.NodeClass
	conf.Meta = cl.NodeMeta()
	conf.Options = cl.OptionsMap
	conf.StateDir = cmp.Or(cl.StateDir, filepath.Join(a.cfg.DataDir, "client"))
	conf.AllocDir = repair.Machine{Config: a.cfg}.AllocDir()
	conf.VolumesDir = cmp.Or(cl.HostVolumesDir, filepath.Join(a.cfg.DataDir, "host_volumes"))
	conf.CSIDir = repair.Machine{Config: a.cfg}.CSIDir()
	conf.ImageDir = filepath.Join(a.cfg.DataDir, "images")
	conf.PluginDir = cmp.Or(a.cfg.PluginDir, filepath.Join(a.cfg.DataDir, "plugins"))
	conf.Dev, conf.IsServer = a.cfg.Dev, a.cfg.Server.Enabled
	conf.HTTPAddr = a.ends.HTTP.Advertise
	conf.TLS = a.cert.ServesTLS()
	conf.Servers, conf.Handlers = reach{a}, rpc.NewServer(rpc.Config{Guard: a.guard, Logger: a.log.With("component", "rpc")})
	conf.Plugins = map[string]driverset.Block{}
	for _, p := range a.cfg.Plugins {
		m, err := p.Config.Map()
		if err != nil {
			return conf, model.Errorf(model.CodeInvalid, "plugin %q: %w", p.Name, err)
		}
		conf.Plugins[p.Name] = driverset.Block{Args: p.Args, Config: m}
	}
	conf.Artifacts = artifactConfig(cl.Artifact)
	conf.Ingress = ingressConfig(a.cfg)
	conf.Logs, conf.AuditShipper = logReceiver(cl.Logs), a.auditShipper
	conf.Kubelet.Metrics, conf.Kubelet.Logs = cl.KubeletMetrics, cl.KubeletLogs
	conf.IdentityEpoch = a.cert.IdentityEpoch
	conf.Guarded = a.guarded.Set
	conf.Peer = func(id string) (bool, uint64) {
		m, known := a.gossip.Member(id)
		return known && m.Status == gossip.StatusAlive, m.Meta.Unserved
	}
	if a.srv != nil {
		conf.ServerReserve = a.srv.host.ReleasedReserve
		conf.OtherServers = (*httpAgent)(a).Servers // its own server may be cut off from the leader
	}
	conf.ChrootEnv = cl.ChrootEnv
	conf.Bridge = client.Bridge{
		Name: cl.BridgeNetworkName, Subnet: cl.BridgeNetworkSubnet, AgentPorts: cl.BridgeNetworkAgentPorts || a.portsAreGuarded(),
		NoHairpin: cl.BridgeNetworkHairpin != nil && !*cl.BridgeNetworkHairpin, DNSForwarders: cl.DNSForwarders,
	}
	conf.MetadataRanges = cl.MetadataRanges
	conf.CNIConfigDir, conf.CNIPath = cmp.Or(cl.CNIConfigDir, config.DefaultCNIConfigDir), cl.CNIDirs()
	setResources(&conf, a.cfg)
	conf.NetworkInterface = cl.NetworkInterface
	conf.BindWildcard = cl.BindWildcard
	if advertised, err := netip.ParseAddrPort(a.ends.Serf.Advertise); err == nil {
		conf.ClusterAddr = advertised.Addr()
	}
	if cl.MaxKillTimeout != "" {
		conf.MaxKillTimeout = config.Duration(cl.MaxKillTimeout)
	}
	conf.RestartGrace = config.Duration(cl.RestartGrace)
	conf.GC.MaxAge = config.Duration(cl.GCMaxAge)
	conf.GC.LogsMaxAge = config.Duration(cl.LogsMaxAge)
	conf.GC.LogsMaxBytes = int64(cl.LogsMaxMB) << 20
	conf.GC.Interval, conf.GC.MaxAllocs = config.Duration(cl.GCInterval), cl.GCMaxAllocs
	conf.GC.DiskPercent, conf.GC.InodePercent = float64(cl.GCDiskUsage), float64(cl.GCInodeUsage)
	conf.PublishNode = a.cfg.Telemetry.PublishNode
	conf.PublishAllocs = a.cfg.Telemetry.PublishAlloc || cl.PublishMetrics
	conf.Logger = a.log.With("component", "client")
	return conf, nil
}

// setResources copies the configured node resources into the client's configuration.
func setResources(conf *client.Config, cfg *config.Config) {
	cl := cfg.Client
	conf.TotalMHz = cl.CPUTotalCompute
	conf.MemoryMB = cl.MemoryTotalMB
	conf.DiskMB = cl.DiskTotalMB
	conf.DiskFreeMB = cl.DiskFreeMB
	conf.ReservableCores = cl.ReservableCores
	conf.MinDynamicPort = cl.MinDynamicPort
	conf.MaxDynamicPort = cl.MaxDynamicPort
	conf.NodeMaxAllocs = cl.NodeMaxAllocs
	r := cl.Reserved
	conf.Reserved = client.Reserved{MHz: r.CPU, Cores: r.Cores, MemoryMB: r.Memory, DiskMB: r.Disk, Ports: r.ReservedPorts}
	if cl.KubeletMetrics { // a task that published this port would get the tokens of scrapes
		conf.Reserved.Ports = strings.TrimPrefix(r.ReservedPorts+","+strconv.Itoa(msg.KubeletPort), ",")
	}
	for _, n := range cl.HostNetworks {
		conf.HostNetworks = append(conf.HostNetworks,
			&model.HostNetworkInfo{Name: n.Name, CIDR: n.CIDR, Interface: n.Interface, ReservedPorts: n.ReservedPorts})
	}
	conf.HostVolumes = map[string]*model.HostVolumeInfo{}
	for _, v := range cl.HostVolumes {
		conf.HostVolumes[v.Name] = &model.HostVolumeInfo{Path: v.Path, ReadOnly: v.ReadOnly}
	}
}

func artifactConfig(a *config.Artifact) artifact.Config {
	return artifact.Config{
		HTTPTimeout: config.Duration(a.HTTPReadTimeout), GitTimeout: config.Duration(a.GitTimeout), StallTimeout: config.Duration(a.StallTimeout),
		MaxBytes: config.Bytes(a.HTTPMaxSize), MaxUnpacked: config.Bytes(a.MaxUnpacked), MaxFiles: a.MaxFiles,
		LocalPaths: a.LocalPaths, Env: strings.Fields(strings.ReplaceAll(a.Env, ",", " ")), Unconfined: a.Unconfined,
	}
}

func logReceiver(l *config.Logs) logship.Receiver {
	u, _ := l.Receiver() // Validate has already checked the URL
	return logship.Receiver{
		URL: u, CAFile: l.CAFile, CertFile: l.CertFile, KeyFile: l.KeyFile, TokenFile: l.TokenFile,
		Headers: l.Headers, Labels: l.Labels, AllocLabel: l.AllocLabel,
	}
}

func ingressConfig(cfg *config.Config) client.Ingress {
	in := cfg.Client.Ingress
	if !in.Enabled {
		return client.Ingress{}
	}
	out := client.Ingress{Address: in.Address, HTTPPort: in.HTTPPort, HTTPSPort: in.HTTPSPort, FloatingCommand: in.FloatingCommand}
	out.PublicAddress, _ = netip.ParseAddr(in.PublicAddress) // it may be empty
	if cfg.Dev && in.Address == "" {
		out.Address = "127.0.0.1"
	}
	out.Firewall = func(public bool) string { return doctor.ClosedIngress(cfg, public) }
	return out
}

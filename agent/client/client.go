package client

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"maps"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/agent/client/catalog"
	"github.com/steppe-project/steppe/agent/client/coldstart"
	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/device"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/fingerprint"
	"github.com/steppe-project/steppe/agent/client/floating"
	"github.com/steppe-project/steppe/agent/client/gc"
	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/agent/client/netpolicy"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/pastlogs"
	"github.com/steppe-project/steppe/agent/client/peering"
	"github.com/steppe-project/steppe/agent/client/report"
	"github.com/steppe-project/steppe/agent/client/routes"
	"github.com/steppe-project/steppe/agent/client/session"
	"github.com/steppe-project/steppe/agent/client/stats"
	"github.com/steppe-project/steppe/agent/client/usage"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/agent/client/watch"
	"github.com/steppe-project/steppe/agent/client/written"
	"github.com/steppe-project/steppe/agent/ingress"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/cri"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/storage/btrfs"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// driversPatience is how long the node's registration waits for drivers to start. Slower ones are announced
	// later. A node without tasks has no lease to hurry for, and init and join must not end before it can run any.
	driversPatience     = 3 * time.Second
	idleDriversPatience = 30 * time.Second
	// startsPerCore and minStarts limit how many tasks start at the same time. Enough must overlap to hide the
	// waits for disk and drivers, but too many slow each other down: 100 containers on two cores take 4.2 s with 4
	// at a time, and 6.2 s with 16.
	startsPerCore = 2
	minStarts     = 4
	// rememberTimeout limits the write of a driver's record, in case the disk hangs.
	rememberTimeout = 10 * time.Second
	// devStopTimeout limits how long stopping all tasks may take when the node leaves for good.
	devStopTimeout = 20 * time.Second
	// closeTimeout limits the call that marks the node as ineligible.
	closeTimeout = 2 * time.Second
)

// Client is the node agent of one machine.
type Client struct {
	cfg         Config
	log         *slog.Logger
	description *nodeDescription
	// machine holds the operator's overrides of the fingerprint.
	machine fingerprint.Config
	// describing serializes the updates of description.
	describing sync.Mutex
	naming     sync.Mutex // held while the node's metadata is being changed
	store      *db.DB
	drivers    *driverset.Set
	networks   *network.Provider
	devices    *device.Set
	nets       *network.Attacher // attaches networks to allocations
	named      network.Named     // the providers of cni/NAME and plugin/NAME
	storage    volume.External
	place      *network.Place // this agent's bridge, subnet and state directory
	volumes    *volume.Attacher
	missing    atomic.Pointer[string] // see checkVolumes
	copier     *volume.Copier
	held       heldImages
	builds     buildSessions
	csi        *csi.Manager
	catalog    *catalog.Catalog
	peering    *peering.Node
	guard      *netpolicy.Guard
	proxy      *ingress.Runner
	routes     *routes.Manager
	floating   *floating.Holder
	shipper    *logship.Shipper // nil if no log receiver is configured
	podLogs    *logship.Shipper // nil without Kubelet.Logs
	watcher    *watch.Watcher
	allocs     *alloc.Set
	reports    *report.Queue
	session    *session.Session
	lease      *session.Lease
	spent      *db.LeaseRecord // the lease minus its restart grace period, which spendGrace saves; may be nil
	gate       *coldstart.Gate
	gc         *gc.Collector
	pastLogs   *pastlogs.Store
	written    *written.Store
	searches   *keylock.Pool // limits concurrent searches of logs
	host       *stats.Host
	tasks      *stats.Tasks
	waker      *routes.Waker
	sampler    *usage.Sampler
	builtIn    func(driver string) bool
	streams    *keylock.Pool // limits concurrent file and log streams
	execSlots  *keylock.Pool // limits concurrent exec sessions and forwarded connections
	started    chan struct{} // closed when the first session is established
	startup    sync.Once
	retired    atomic.Bool

	diskProblem atomic.Pointer[string]
	growth      atomic.Pointer[string] // see volumeGrowth
	// memoryProblem is set while the node is short of memory.
	memoryProblem atomic.Pointer[string]
}

// Retire marks the node as leaving permanently. When Run ends, it then stops all tasks and removes their files, as in
// dev mode.
func (c *Client) Retire() { c.retired.Store(true) }

// New prepares a client's directories, identity, state and drivers. Nothing runs until Run is called. Its errors
// are meant for the operator.
func New(ctx context.Context, cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "client configuration: %w", err)
	}
	cfg.ImageDir = cmp.Or(cfg.ImageDir, filepath.Join(cfg.StateDir, "images"))
	cfg.VolumesDir = filepath.Clean(cmp.Or(cfg.VolumesDir, filepath.Join(cfg.StateDir, "volumes")))
	cfg.CSIDir = cmp.Or(cfg.CSIDir, filepath.Join(cfg.StateDir, "csi"))
	c := &Client{
		cfg: cfg, log: cfg.Logger, reports: report.New(), tasks: stats.NewTasks(),
		streams: keylock.NewPool(maxStreams), execSlots: keylock.NewPool(maxExecSessions), started: make(chan struct{}),
	}
	if err := prepareDirs(&cfg); err != nil {
		return nil, err
	}
	if err := c.openState(); err != nil {
		return nil, err
	}
	c.assemblePastLogs()
	c.assembleWritten()
	if err := c.assemble(ctx); err != nil {
		return nil, errors.Join(err, c.closeState())
	}
	c.assembleUsage()
	return c, nil
}

// warnIfUnusable logs a warning if the node has no resources left for tasks, or if a host network has no address.
func (c *Client) warnIfUnusable(have *model.NodeResources) {
	if mhz, memory, disk := c.description.current().Allocatable(); min(mhz, memory, disk) == 0 {
		c.log.Warn("nothing can run here: client.reserved takes up all of the machine's CPU, memory or disk",
			"memory_mb", have.Memory.MemoryMB, "disk_mb", have.Disk.DiskMB, "cpu_mhz", have.Cpu.CpuShares, "cores", have.Cpu.TotalCpuCores)
	}
	for _, h := range c.cfg.HostNetworks {
		if !slices.ContainsFunc(have.NodeNetworks, func(n *model.NodeNetworkResource) bool {
			return slices.ContainsFunc(n.Addresses, func(a model.NodeNetworkAddress) bool { return a.Alias == h.Name })
		}) {
			c.log.Warn("a host network has no address on this machine, and nothing that asks for it can run here until it has one: see client.host_network",
				"host_network", h.Name, "interface", h.Interface, "cidr", h.CIDR)
		}
	}
}

// Close releases a client that will not run.
func (c *Client) Close() error {
	c.place.Close()
	c.csi.Close()
	return c.closeState()
}

// closeState closes the state file of a client that will not run.
func (c *Client) closeState() error {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	return c.store.Run(ended)
}

// assemble creates the client's components.
func (c *Client) assemble(ctx context.Context) error {
	cfg := &c.cfg
	id := cfg.NodeID
	err := error(nil)
	if id == "" {
		id, err = identity(cfg.StateDir, idFile)
	}
	if err != nil {
		return err
	}
	secret, err := identity(cfg.StateDir, secretFile)
	if err != nil {
		return err
	}
	c.machine = fingerprint.Config{
		AllocDir: cfg.AllocDir, NetworkInterface: cfg.NetworkInterface, Loopback: cfg.Dev && cfg.NetworkInterface == "",
		HostNetworks: cfg.HostNetworks, TotalMHz: cfg.TotalMHz, MemoryMB: cfg.MemoryMB, DiskMB: cfg.DiskMB, DiskFreeMB: cfg.DiskFreeMB,
		ReservableCores: cfg.ReservableCores, ClusterAddr: cfg.ClusterAddr,
	}
	facts, err := fingerprint.Collect(c.machine)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "fingerprint: %w", err)
	}
	if c.description, err = newNodeDescription(cfg, id, secret, facts, c.reports.From()); err != nil {
		return err
	}
	c.warnIfUnusable(facts.Resources)
	c.checkDisks()
	c.description.setMeta(c.store.Contents().Meta)
	c.description.setPool(c.store.Contents().Pool)
	if err := c.assembleDrivers(ctx, facts.Topology); err != nil {
		return err
	}
	c.lease = c.openLease()
	c.gate = c.openGate()
	c.nets = network.NewAttacher(c.networks.Get, c.drivers.Caps)
	c.nets.Named = c.named
	c.nets.Created = network.Created{Dir: filepath.Join(cfg.StateDir, "driver-networks"), Driver: c.driver}
	c.nets.Exposure = exposure(cfg, facts)
	c.watcher = watch.New(watch.Config{Node: msg.NodeProof{NodeID: id, SecretID: secret}, Server: c.server, Logger: c.log})
	c.allocs = alloc.NewSet(alloc.Deps{
		Devices: c.devices, CSI: c.csi, Watcher: c.watcher, RegistryLogin: atServer(c, msg.RegistryLoginGet), FetchImage: c.fetchImage,
		DB: c.store, Drivers: c.drivers, Reports: c.reports, Node: c.description.current, Region: cfg.Region, Base: cfg.AllocDir, Artifacts: cfg.Artifacts,
		HostEnv: hook.HostEnv(cfg.environ(), cfg.deniedEnv()), MaxKillTimeout: cfg.MaxKillTimeout,
		ParallelStarts: max(minStarts, startsPerCore*runtime.NumCPU()), Cgroups: cgroup.NewWarmer(), Converse: c.converse,
		Lease: c.lease.State, Foreign: c.lease.Foreign, Boot: c.gate.Booted(), Gate: c.gate, Written: c.written, WrittenSource: writtenSource{c},
		Attacher: attach.Set{c.volumes, c.nets, c.csi}, FetchDisk: c.fetchDisk, KeepLogs: c.keepLogs, PodLinks: atServer(c, msg.PodLinks),
		Sweep: driverset.Sweep, End: driverset.End, Processes: driverset.Processes, Place: driverset.Place, Logger: c.log, IdentityEpoch: cfg.IdentityEpoch,
		GrowVolumes: volume.Grow,
		TaskConns:   cfg.TaskConns, Sign: atServer(c, msg.IdentitySign), Withdrawn: func(ctx context.Context, allocID string, ids []string) {
			c.session.Withdrawn(ctx, allocID, ids)
		},
	})
	if err := c.allocs.Restore(c.store.Contents()); err != nil {
		c.log.Error("some allocations could not be restored", "error", err)
	}
	c.store.Forget()
	c.assembleCopier()
	c.assembleCollector()
	c.assembleCatalog(msg.NodeProof{NodeID: id, SecretID: secret})
	c.host = stats.NewHost(cfg.AllocDir, facts.Resources.Cpu.CpuShares)
	c.session = session.New(session.Config{
		Servers: cfg.Servers, Node: c.description.Node, Reports: c.reports, Apply: c.applyAssignment, Confirmed: c.allocs.Confirmed, Guarded: cfg.Guarded,
		Others: cfg.OtherServers, Catalog: c.catalog, Lease: c.lease, Handlers: cfg.Handlers, Registered: c.registered, Logger: c.log,
	})
	c.handle(cfg.Handlers)
	return c.assembleShipper()
}

func (c *Client) assembleCollector() {
	cfg := &c.cfg
	c.gc = gc.New(gc.Config{
		Interval: cfg.GC.Interval, MaxAllocs: cfg.GC.MaxAllocs, MaxAge: cfg.GC.MaxAge,
		DiskPercent: cfg.GC.DiskPercent, InodePercent: cfg.GC.InodePercent,
		Usage: func() (float64, float64, error) { return stats.Disk(cfg.AllocDir) },
	}, c.allocs, c.log)
}

// assembleDrivers finds the drivers of this node.
func (c *Client) assembleDrivers(ctx context.Context, topology *plugins.Topology) error {
	local := driverset.Local{
		Options: c.cfg.Options, Blocks: c.cfg.blocks(), PluginDir: c.cfg.PluginDir, ImageDir: c.cfg.ImageDir,
		AllocDir: c.cfg.AllocDir, SocketDir: c.cfg.StateDir, Attached: c.cfg.Dev,
		Topology: topology, MinPort: c.cfg.MinDynamicPort, MaxPort: c.cfg.MaxDynamicPort,
		Saved: c.store.Contents().Drivers, Remember: c.remember, Logger: c.log,
	}
	found, err := local.Find(ctx)
	if err != nil {
		return err
	}
	if err := local.Settle(ctx, found); err != nil {
		return err
	}
	if c.place, err = network.FindPlace(c.cfg.StateDir); err != nil {
		return err
	}
	if c.networks, err = local.Network(c.place.Dir, c.cfg.Bridge.config(c.place, c.cfg.StateDir)); err != nil {
		return err
	}
	c.volumes = &volume.Attacher{Provider: local.Storage(c.cfg.VolumesDir), Static: c.cfg.HostVolumes, Seen: filepath.Join(c.cfg.StateDir, "volumes-seen")}
	c.openHeldImages(local.ImageStore())
	c.storage = found.Storage
	c.builtIn = found.BuiltIn
	c.networks.Changed(c.describe)
	c.named = network.NewNamed(network.NewCNI(c.cfg.StateDir, c.place, c.cfg.CNIConfigDir, c.cfg.CNIPath, c.log), found.Networks, c.log)
	for _, p := range c.named {
		p.Changed(c.describe)
	}
	c.drivers = driverset.New(driverset.Config{
		Sources: found.Sources, OnDemand: found.OnDemand, Aliases: found.Aliases, Absent: found.Absent,
		Changed: c.describe, Event: func(e *plugins.TaskEvent) { c.allocs.Note(e) }, Logger: c.log,
	})
	c.announceResizes()
	if err := c.assembleDevices(&local, found.Devices); err != nil {
		return err
	}
	return c.assembleCSI(found.Mounters)
}

// remember saves how to reach a driver's process. It waits for the disk, because a process without a record would
// never be stopped.
func (c *Client) remember(name string, data []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), rememberTimeout)
	defer cancel()
	op := db.PutDriver(name, data)
	if data == nil {
		op = db.DeleteDriver(name)
	}
	return c.store.Write(ctx, op)
}

// blocks returns the plugin configuration blocks. It adds the client's chroot_env to the exec driver's block.
func (c *Config) blocks() map[string]driverset.Block {
	out := make(map[string]driverset.Block, len(c.Plugins)+1)
	maps.Copy(out, c.Plugins)
	if len(c.ChrootEnv) > 0 {
		exec := out["exec"]
		config := map[string]any{"chroot_env": c.ChrootEnv}
		maps.Copy(config, exec.Config)
		exec.Config = config
		out["exec"] = exec
	}
	return out
}

// Node returns the current description of the node. Callers must not modify it.
func (c *Client) Node() *model.Node { return c.description.current() }

// NodeID is the node's id, which never changes.
func (c *Client) NodeID() string { return c.description.current().ID }

// HasAlloc tells whether an allocation is on this node.
func (c *Client) HasAlloc(id string) bool {
	_, err := c.allocs.Get(id)
	return err == nil
}

// Started is closed when the client has registered for the first time.
func (c *Client) Started() <-chan struct{} { return c.started }

// Servers returns the addresses of the known servers, and of the one that the client is connected to, if any.
func (c *Client) Servers() (all []string, current string) {
	return c.session.Servers(), c.session.Server()
}

// Run runs the client until ctx ends or a component fails. Components stop in reverse order of their dependencies,
// so the state file is closed last.
func (c *Client) Run(ctx context.Context) error {
	defer c.place.Close()
	defer c.proxy.Close()
	told := ctx
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	base := context.WithoutCancel(ctx)
	state := newLayer(base)
	drivers := newLayer(base)
	allocs := newLayer(base)
	talk := newLayer(base)
	state.run(c.store.Run, stop)
	for _, run := range []func(context.Context) error{c.drivers.Run, c.networks.Run, c.devices.Run, c.runCSI} {
		drivers.run(run, stop)
	}
	for _, p := range c.named {
		drivers.run(p.Run, stop)
	}
	c.held.layers.Open()
	allocs.run(c.allocs.Run, stop)
	talk.run(c.gc.Run, stop)
	talk.run(c.runBuilds, stop)
	talk.run(c.held.layers.Run, stop)
	talk.run(c.copier.Run, stop)
	talk.run(c.watchDisk, stop)
	talk.run(c.watchPressure, stop)
	talk.run(c.watchOrphanedLayers, stop)
	talk.run(c.sampler.Run, stop)
	talk.run(c.watchMemory, stop)
	talk.run(c.keepReservations, stop)
	talk.run(c.runSession, stop)
	for _, run := range []func(context.Context) error{c.catalog.Run, c.peering.Run, c.peering.Watch, c.guard.Run, c.routes.Run, c.floating.Run, c.waker.Run} {
		talk.run(run, stop)
	}
	for _, shipper := range c.shippers() {
		talk.run(shipper.Run, stop)
	}
	talk.run(c.watcher.Run, stop)
	talk.run(c.gate.Run, stop)
	<-ctx.Done()
	var errs []error
	forGood := c.cfg.Dev || c.retired.Load()
	if forGood {
		errs = append(errs, c.stopEverything(base))
	}
	errs = append(errs, talk.end())
	var away sync.WaitGroup
	if !forGood && told.Err() != nil && c.cfg.RestartGrace > 0 {
		away.Go(func() { c.announceRestart(base) })
	}
	c.tasks.Close()
	errs = append(errs, allocs.end())
	if forGood {
		errs = append(errs, c.catalog.Clear(base), c.guard.Clear(base), c.peering.Clear(base), c.removeIngress(base), c.removePodLogs())
	}
	idle := c.idleNetworks(base, forGood)
	errs = append(errs, drivers.end())
	if !c.cfg.Dev {
		errs = append(errs, c.drivers.Stop(base))
	}
	for _, p := range idle {
		errs = append(errs, p.Stop(base))
	}
	away.Wait()
	errs = append(errs, state.end())
	if forGood {
		errs = append(errs, driverset.RemoveGroups(), c.place.Leave(), csi.Remove(c.cfg.CSIDir), btrfs.UnmountAll(c.cfg.VolumesDir))
	}
	return errors.Join(errs...)
}

// runSession opens the session to the servers, once the drivers have sent their fingerprints.
func (c *Client) runSession(ctx context.Context) error {
	patience := driversPatience
	if len(c.allocs.Live()) == 0 {
		patience = idleDriversPatience
	}
	select {
	case <-both(c.drivers.Ready(), both(c.networksReady(ctx), c.devices.Ready())):
	case <-time.After(patience):
		c.log.Warn("some drivers are slow to start; the node registers without them")
	case <-ctx.Done():
		return nil
	}
	c.describe()
	if err := c.spendGrace(ctx); err != nil && ctx.Err() == nil {
		c.log.Warn("cannot record that the agent is back from its planned stop", "error", err)
	}
	return c.session.Run(ctx)
}

// both returns a channel that is closed once a and b are.
func both(a, b <-chan struct{}) <-chan struct{} {
	out := make(chan struct{})
	go func() {
		<-a
		<-b
		close(out)
	}()
	return out
}

// closeNode marks the node as ineligible. Otherwise the servers would place replacements here for the tasks that
// it is about to stop.
func (c *Client) closeNode(ctx context.Context) {
	node := c.description.close()
	addr := c.session.Server()
	if addr == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	if _, err := msg.NodeRegisterAt.Call(ctx, c.cfg.Servers.At(addr), &msg.NodeRegisterRequest{Node: node}); err != nil {
		c.log.Warn("the servers may place tasks here until they notice that the node has left", "error", err)
	}
}

// stopEverything ends all tasks and removes all directories.
func (c *Client) stopEverything(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, devStopTimeout)
	defer cancel()
	if c.retired.Load() {
		c.closeNode(ctx)
	}
	errs := []error{c.allocs.StopAll(ctx), cri.Leave(ctx, c.cfg.StateDir)}
	ids, err := allocdir.List(c.cfg.AllocDir)
	errs = append(errs, err)
	for _, id := range ids {
		dir, err := allocdir.New(c.cfg.AllocDir, id)
		if err == nil {
			err = errors.Join(driverset.Sweep(id, ""), dir.Remove())
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

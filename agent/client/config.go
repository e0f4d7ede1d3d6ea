package client

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/artifact"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/logship"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/session"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

// Config configures a client. Start from DefaultConfig, which has the defaults named below.
type Config struct {
	// Region, Datacenter, Name, NodePool, NodeClass and Meta describe the node. Name defaults to the hostname.
	Region, Datacenter, Name, NodePool, NodeClass string
	Meta                                          map[string]string
	// NodeID is the node's permanent id. If it is empty, one is generated and kept in StateDir. An agent passes
	// its own, so that gossip and the servers use the same id.
	NodeID string

	// StateDir, AllocDir and PluginDir are absolute; PluginDir may be empty.
	StateDir, AllocDir, PluginDir string
	// ImageDir is where images are kept; default StateDir/images.
	ImageDir string
	// VolumesDir is where volumes are made; default StateDir/volumes.
	VolumesDir string
	// CSIDir is where CSI volumes are mounted; default StateDir/csi. It has no symbolic links.
	CSIDir string
	// Dev makes the client stop and remove all its tasks when it ends.
	Dev bool

	// HTTPAddr is the address of this agent's HTTP API, host:port.
	HTTPAddr string
	TLS      bool

	// OtherServers, if set, returns the servers to try when none of Servers will do.
	OtherServers func() []string
	// Servers are the servers to open a session with. Handlers gets the client's RPC handlers, which servers call
	// through the node's tunnel.
	Servers  session.Servers
	Handlers *rpc.Server
	// Guarded, if set, is called whenever a server reports that access control is on.
	Guarded func()
	// IdentityEpoch is that of alloc.Deps.
	IdentityEpoch func() (uint64, <-chan struct{})
	// TaskConns receives the connections that tasks make to the HTTP API. It may be nil.
	TaskConns chan<- net.Conn
	// RegistryConns receives those that the ingress makes for the route of the cluster's registry. It may be nil.
	RegistryConns chan<- net.Conn

	// Options is the options map of the client block (driver.raw_exec.enable and so on). Plugins holds the plugin
	// blocks by name. ChrootEnv lists the paths in the root of exec tasks.
	Options   map[string]string
	Plugins   map[string]driverset.Block
	ChrootEnv map[string]string

	Reserved     Reserved
	HostNetworks []*model.HostNetworkInfo
	// MetadataRanges are valid ranges that are closed to containers, beside the usual ones.
	MetadataRanges []string
	// IsServer is set if the agent is a server too.
	IsServer    bool
	HostVolumes map[string]*model.HostVolumeInfo
	Bridge      Bridge
	Artifacts   artifact.Config
	Ingress     Ingress
	// Logs receives the output of all tasks, if it has a URL.
	Logs logship.Receiver
	// AuditShipper, if set, is the agent's shipper of audit records, whose problems the node reports as its own.
	AuditShipper *logship.Shipper
	// Kubelet says what the node offers to monitoring that was written for Kubernetes.
	Kubelet struct{ Metrics, Logs bool }
	// CNIConfigDir holds the conflists, and CNIPath lists the directories of the CNI programs.
	CNIConfigDir string
	CNIPath      []string
	// ClusterAddr is the address that the agent advertises to other agents.
	ClusterAddr netip.Addr
	// BindWildcard publishes the ports of the default host network on all of the machine's addresses.
	BindWildcard bool

	// These override the fingerprint of the machine; see fingerprint.Config.
	NetworkInterface   string
	TotalMHz, MemoryMB int
	DiskMB, DiskFreeMB int
	ReservableCores    string
	MinDynamicPort     int // default 20000
	MaxDynamicPort     int // default 32000
	NodeMaxAllocs      int // 0 = no limit
	MaxKillTimeout     time.Duration
	RestartGrace       time.Duration // how long servers keep the allocations after a planned agent stop; 0 = not at all
	GC                 GC
	// PublishNode and PublishAllocs add metrics of the machine, and of each task, to Collector.
	PublishNode, PublishAllocs bool
	// BootID identifies the current boot of the machine. If it is empty, it is read from the kernel.
	BootID string
	// Environ is the environment that tasks may inherit, "NAME=value".
	Environ []string
	// Peer returns what gossip knows about another node: whether its agent is alive, and a bit mask of its service
	// instances that do not work (see Client.Unserved). It may be nil.
	Peer func(nodeID string) (alive bool, unserved uint64)
	// ServerReserve returns the data directory of this agent's server, and how many bytes the server has freed from the disk
	// space that it reserves for emergencies. It may be nil.
	ServerReserve func() (dir string, released uint64)
	Logger        *slog.Logger
}

// Reserved lists the resources that tasks may not use.
type Reserved struct {
	MHz      int
	Cores    string // "0-1,4"
	MemoryMB int
	DiskMB   int
	Ports    string // "22,80,8500-8600"
}

// Bridge configures the network of containers and groups. The defaults differ between the agents of one machine,
// so that they do not collide.
type Bridge struct {
	Name, Subnet string
	NoHairpin    bool
	// AgentPorts lets containers connect to the ports of the Steppe agent on their machine.
	AgentPorts bool
	// DNSForwarders are the upstream servers of the node's DNS server. They replace the machine's own resolvers.
	DNSForwarders []string
}

// config is the bridge's plugin configuration.
func (b Bridge) config(p *network.Place, stateDir string) map[string]any {
	return map[string]any{
		"bridge_network_name": cmp.Or(b.Name, p.Bridge), "bridge_network_subnet": cmp.Or(b.Subnet, p.Subnet),
		"bridge_network_hairpin_mode": !b.NoHairpin, "allow_agent_ports": b.AgentPorts, "dns_forwarders": b.DNSForwarders,
		"addresses_dir": filepath.Join(stateDir, "network-addresses"),
	}
}

// GC says when ended allocations are removed.
type GC struct {
	Interval     time.Duration // default 1m
	MaxAllocs    int           // default 50
	MaxAge       time.Duration // default 24h
	DiskPercent  float64       // default 80
	InodePercent float64       // default 70
	// LogsMaxAge and LogsMaxBytes limit the logs that are kept of removed allocations.
	LogsMaxAge   time.Duration // default 7 days
	LogsMaxBytes int64         // default 1 GiB
}

// DefaultConfig holds the defaults.
func DefaultConfig() Config {
	return Config{
		Region: model.DefaultRegion, Datacenter: "dc1", NodePool: model.DefaultNodePool,
		MinDynamicPort: 20000, MaxDynamicPort: 32000, MaxKillTimeout: model.DefaultMaxKillTimeout,
		GC: GC{
			Interval: time.Minute, MaxAllocs: 50, MaxAge: 24 * time.Hour, DiskPercent: 80, InodePercent: 70,
			LogsMaxAge: 7 * 24 * time.Hour, LogsMaxBytes: 1 << 30,
		},
	}
}

// Validate returns all errors in the configuration.
func (c *Config) Validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }
	if !filepath.IsAbs(c.StateDir) || !filepath.IsAbs(c.AllocDir) {
		bad("state_dir %q and alloc_dir %q must be absolute paths", c.StateDir, c.AllocDir)
	}
	if c.Servers == nil || c.Handlers == nil || c.Logger == nil {
		bad("servers, handlers and logger are required")
	}
	if c.MinDynamicPort < 1 || c.MaxDynamicPort > 65535 || c.MinDynamicPort > c.MaxDynamicPort {
		bad("dynamic ports %d to %d are not a range of ports", c.MinDynamicPort, c.MaxDynamicPort)
	}
	if c.GC.Interval <= 0 {
		bad("gc_interval must be above zero")
	}
	if c.MaxKillTimeout <= 0 {
		bad("max_kill_timeout must be above zero")
	}
	if c.Reserved.MHz < 0 || c.Reserved.MemoryMB < 0 || c.Reserved.DiskMB < 0 {
		bad("reserved resources must not be negative")
	}
	if c.Reserved.Cores != "" {
		if _, err := model.ParseCores(c.Reserved.Cores); err != nil {
			bad("reserved cores: %w", err)
		}
	}
	return errors.Join(errs...)
}

func (c *Config) environ() []string {
	if c.Environ != nil {
		return c.Environ
	}
	return os.Environ()
}

// deniedEnv returns the environment variables that tasks must not inherit.
func (c *Config) deniedEnv() []string {
	return strings.FieldsFunc(c.Options["env.denylist"], func(r rune) bool { return r == ',' || r == ' ' })
}

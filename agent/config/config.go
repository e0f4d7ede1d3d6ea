// Package config defines the agent's configuration, with its defaults, file loading and validation. Block and attribute names
// match Nomad's agent configuration. Unsupported settings are reported by name.
//
// Files (HCL, or JSON by file extension) are applied in order on top of Default(), and flags are applied last. Validate does
// not modify the configuration.
//
//	cfg, warnings, err := config.Load([]string{"/etc/steppe.d"}, config.Default())
package config

import (
	"github.com/hashicorp/hcl/v2"

	"github.com/steppe-project/steppe/internal/hcltree"
)

// Config is one agent's configuration. Durations are strings in Go's syntax, such as "30s".
type Config struct {
	// Region is the region's name: letters, digits, dashes. Default "global".
	Region string `hcl:"region,optional"`
	// Datacenter is the name of the machine's datacenter. Default "dc1".
	Datacenter string `hcl:"datacenter,optional"`
	// Name is unique in the region. Default: the host's name.
	Name string `hcl:"name,optional"`
	// DataDir holds all state, an absolute path. Required outside dev mode.
	DataDir string `hcl:"data_dir,optional"`
	// PluginDir holds external plugins. Default data_dir/plugins.
	PluginDir string `hcl:"plugin_dir,optional"`
	// BindAddr is the address that all listeners use. Default 0.0.0.0 (dev: 127.0.0.1).
	BindAddr string `hcl:"bind_addr,optional"`
	// LogLevel is trace, debug, info, warn or error. Default info.
	LogLevel string `hcl:"log_level,optional"`
	// LogJSON writes logs as JSON lines. Default false.
	LogJSON bool `hcl:"log_json,optional"`
	// LogFile appends logs to a file too. Default none.
	LogFile string `hcl:"log_file,optional"`
	// LogRotateBytes and LogRotateDuration bound the size and age of LogFile, and
	// LogRotateMaxFiles how many older ones are kept. Default: no bound.
	LogRotateBytes    int64  `hcl:"log_rotate_bytes,optional"`
	LogRotateDuration string `hcl:"log_rotate_duration,optional"`
	LogRotateMaxFiles int    `hcl:"log_rotate_max_files,optional"`
	// LogIncludeLocation adds the source file and line to each entry. Default false.
	LogIncludeLocation bool `hcl:"log_include_location,optional"`
	// EnableSyslog writes the log to the machine's syslog too, as SyslogFacility (LOCAL0).
	EnableSyslog   bool   `hcl:"enable_syslog,optional"`
	SyslogFacility string `hcl:"syslog_facility,optional"`
	// EnableDebug serves pprof under /debug/pprof. Default false (dev: true).
	EnableDebug bool `hcl:"enable_debug,optional"`
	// LeaveOnInterrupt makes the agent leave the cluster permanently on SIGINT. Default false.
	LeaveOnInterrupt bool `hcl:"leave_on_interrupt,optional"`
	// LeaveOnTerminate makes the agent leave the cluster permanently on SIGTERM. Default false.
	LeaveOnTerminate bool `hcl:"leave_on_terminate,optional"`
	// DisableUpdateCheck is accepted but has no effect, because Steppe never checks for updates.
	DisableUpdateCheck bool `hcl:"disable_update_check,optional"`
	// AllowUpgrade lets root on a server replace this agent's binary and reboot its machine. Default false.
	AllowUpgrade bool `hcl:"allow_upgrade,optional"`
	// RebootCommand reboots the machine. Default: systemctl reboot, if the agent is the systemd service steppe.
	RebootCommand []string `hcl:"reboot_command,optional"`
	// Encrypt is the region's shared key: 32 bytes in base64, the same on every server and client. If it is set, gossip and RPC
	// are encrypted and authenticated. It can also be set as server.encrypt. Default none.
	Encrypt string `hcl:"encrypt,optional"`
	// HTTPHeaders are added to every HTTP answer.
	HTTPHeaders map[string]string `hcl:"http_api_response_headers,optional"`

	Ports     *Ports     `hcl:"ports,block"`
	Addresses *Addresses `hcl:"addresses,block"`
	Advertise *Advertise `hcl:"advertise,block"`
	Server    *Server    `hcl:"server,block"`
	Client    *Client    `hcl:"client,block"`
	Plugins   []*Plugin  `hcl:"plugin,block"`
	Telemetry *Telemetry `hcl:"telemetry,block"`
	ACL       *ACL       `hcl:"acl,block"`
	TLS       *TLS       `hcl:"tls,block"`
	Limits    *Limits    `hcl:"limits,block"`
	AuditLog  *AuditLog  `hcl:"audit_log,block"`
	History   *History   `hcl:"history,block"`
	Autopilot *Autopilot `hcl:"autopilot,block"`
	UI        *UI        `hcl:"ui,block"`

	// Blocks for products and features that Steppe does not use: see foreign.go.
	Vault     []*Foreign `hcl:"vault,block"`
	Consul    []*Foreign `hcl:"consul,block"`
	Sentinel  []*Foreign `hcl:"sentinel,block"`
	Audit     []*Foreign `hcl:"audit,block"`
	Reporting []*Foreign `hcl:"reporting,block"`
	Users     []*Foreign `hcl:"users,block"`
	RPC       []*Foreign `hcl:"rpc,block"`
	Eventlog  []*Foreign `hcl:"eventlog,block"`

	// Dev marks an ephemeral agent on loopback. Set by the -dev flag only.
	Dev bool
	// Files are the files that were loaded, for `agent/self`.
	Files []string
	// places maps an attribute path to where it was set.
	places map[string]hcl.Range
	// others holds, by path, the Nomad settings in the files that Steppe does not act on: see others.go.
	others map[string]*hcltree.Item
}

// Ports are the listeners' ports; 0 takes any free one.
type Ports struct {
	HTTP int `hcl:"http,optional"` // default 4646
	RPC  int `hcl:"rpc,optional"`  // default 4647
	Serf int `hcl:"serf,optional"` // gossip, TCP and UDP; default 4648
	// WAN is the TCP and UDP port on which servers gossip with other regions; -1 turns federation off. Default
	// 4649 (dev: -1). Clients do not use it.
	WAN int `hcl:"wan,optional"`
}

// Addresses override BindAddr for one listener.
type Addresses struct {
	HTTP string `hcl:"http,optional"`
	RPC  string `hcl:"rpc,optional"`
	Serf string `hcl:"serf,optional"`
	WAN  string `hcl:"wan,optional"`
}

// Advertise holds the addresses (host or host:port) that the agent advertises. Default: the bind address, or the default
// route's address for 0.0.0.0.
type Advertise struct {
	HTTP string `hcl:"http,optional"`
	// RPC must be reachable from all regions, because the servers of federated regions connect to it too.
	RPC  string `hcl:"rpc,optional"`
	Serf string `hcl:"serf,optional"`
	WAN  string `hcl:"wan,optional"`
}

// Server configures the server role.
type Server struct {
	Enabled bool `hcl:"enabled,optional"`
	// BootstrapExpect is the number of servers that bootstrap a new cluster together: an odd number up to 7, or 0 to only join
	// an existing cluster. Default 0.
	BootstrapExpect int `hcl:"bootstrap_expect,optional"`
	// DataDir has no effect: a server always uses data_dir/server.
	DataDir string `hcl:"data_dir,optional"`
	// TokenGCThreshold is how long expired ACL tokens are kept. Default 1h.
	TokenGCThreshold string `hcl:"acl_token_gc_threshold,optional"`
	// NumSchedulers is the number of parallel scheduler workers, 0..64. The default,
	// and 0, mean the number of cores.
	NumSchedulers *int `hcl:"num_schedulers,optional"`
	// EnabledSchedulers exists for Nomad compatibility. It is valid only if it lists all scheduler types, which is the default.
	EnabledSchedulers []string `hcl:"enabled_schedulers,optional"`
	// Encrypt is the older location of the top-level encrypt attribute.
	Encrypt string `hcl:"encrypt,optional"`
	// RetryJoin and StartJoin are addresses of agents of any role.
	RetryJoin        []string    `hcl:"retry_join,optional"`
	StartJoin        []string    `hcl:"start_join,optional"`
	RetryMax         int         `hcl:"retry_max,optional"`
	RetryInterval    string      `hcl:"retry_interval,optional"`
	RejoinAfterLeave bool        `hcl:"rejoin_after_leave,optional"`
	ServerJoin       *ServerJoin `hcl:"server_join,block"`
	// RetryJoinWAN are addresses of servers in other regions, as host or host:port with the WAN port. Each is
	// tried until it has answered. One server per region is enough, because it tells the others. Default none.
	RetryJoinWAN []string `hcl:"retry_join_wan,optional"`
	RaftProtocol int      `hcl:"raft_protocol,optional"` // only version 3 is supported
	// NonVoting servers replicate the log and answer requests, but never vote. Default false.
	NonVoting bool `hcl:"non_voting_server,optional"`
	// RedundancyZone is this server's zone. While autopilot's EnableRedundancyZones is on, only one server of each zone is a
	// Raft voter. Default none.
	RedundancyZone string `hcl:"redundancy_zone,optional"`
	// UpgradeVersion replaces the binary's version in upgrade migrations while autopilot's EnableCustomUpgrades is
	// on. Default none.
	UpgradeVersion string `hcl:"upgrade_version,optional"`
	// FeatureActivation is "automatic" (the default) or "manual". It controls how the cluster moves to a new feature level, the
	// version of the data that servers may write. While any live server has "manual", only an operator can raise the level.
	FeatureActivation string `hcl:"feature_activation,optional"`
	// DNSCommand is the program that reads and changes the zones of steppe dns connect command. Default none.
	DNSCommand string `hcl:"dns_command,optional"`
	// HeartbeatGrace is extra time after a node's lease has expired before the node is declared lost. Default 0s; at most 1h.
	HeartbeatGrace string `hcl:"heartbeat_grace,optional"`
	// MinHeartbeatTTL is the minimum duration of a node's lease. Default 2.75s.
	MinHeartbeatTTL      string  `hcl:"min_heartbeat_ttl,optional"`
	MaxHeartbeatsPerSec  float64 `hcl:"max_heartbeats_per_second,optional"`
	FailoverHeartbeatTTL string  `hcl:"failover_heartbeat_ttl,optional"`
	NodeGCThreshold      string  `hcl:"node_gc_threshold,optional"`       // default 24h
	JobGCInterval        string  `hcl:"job_gc_interval,optional"`         // default 5m
	JobGCThreshold       string  `hcl:"job_gc_threshold,optional"`        // default 4h
	EvalGCThreshold      string  `hcl:"eval_gc_threshold,optional"`       // default 1h
	BatchEvalGCThreshold string  `hcl:"batch_eval_gc_threshold,optional"` // default 24h
	DeploymentGC         string  `hcl:"deployment_gc_threshold,optional"` // default 1h
	TrashGCThreshold     string  `hcl:"trash_gc_threshold,optional"`      // default 168h
	// StateLimitMB limits the total size of the jobs, variables and objects that users store. The default depends on the machine's memory.
	StateLimitMB int `hcl:"state_limit_mb,optional"`
	// EventBufferSize is the number of change batches kept for the event stream.
	EventBufferSize int `hcl:"event_buffer_size,optional"`
	// RaftLogStore chooses how the Raft log is stored.
	RaftLogStore *RaftLogStore `hcl:"raft_logstore,block"`
	// DiskReserveMB is the disk space in MiB that a server reserves, and releases when the disk is full so that
	// operators can still act. It is 1 to 16384, capped at a sixteenth of the file system. Default 64.
	DiskReserveMB int `hcl:"disk_reserve_mb,optional"`
	// AuthoritativeRegion is the region from which this one copies namespaces and access control, until steppe region follow changes that.
	AuthoritativeRegion string `hcl:"authoritative_region,optional"`
	// ServiceRange is the IP range for the virtual addresses of services. It defaults to the cluster's current range or, if
	// there is none, to model.DefaultServiceRange.
	ServiceRange string `hcl:"service_range,optional"`
	// OIDCIssuer is the URL at which other systems find the keys that verify workload identities.
	OIDCIssuer string `hcl:"oidc_issuer,optional"`
	// Autoscaling says where the queries of scaling blocks go.
	Autoscaling *Autoscaling `hcl:"autoscaling,block"`
	// UsageMaxAge and UsageMaxMB limit the history of resource usage on a server's disk. Default 720h and 256.
	UsageMaxAge string `hcl:"usage_max_age,optional"`
	UsageMaxMB  int    `hcl:"usage_max_mb,optional"`
	// JobTrackedVersions is the number of versions of each job that are kept, 1 to 64. The newest stable version and
	// tagged versions are kept in addition. Default 6.
	JobTrackedVersions int `hcl:"job_tracked_versions,optional"`
	// JobVersionMaxAge is how long a job version is kept after a newer one has replaced it. "0s", the default, sets
	// no age limit.
	JobVersionMaxAge string `hcl:"job_version_max_age,optional"`
	// JobVersionMaxMB limits the disk space in MiB that all versions of one job and their source texts take on a
	// server: 0 (no limit) to 1024. Default 16.
	JobVersionMaxMB    int        `hcl:"job_version_max_mb,optional"`
	JobMaxPriority     int        `hcl:"job_max_priority,optional"`
	JobDefaultPriority int        `hcl:"job_default_priority,optional"`
	DefaultScheduler   *Scheduler `hcl:"default_scheduler_config,block"`
}

// ServerJoin is the server_join block, the newer alternative to attributes such as retry_join and start_join.
type ServerJoin struct {
	RetryJoin     []string `hcl:"retry_join,optional"`
	StartJoin     []string `hcl:"start_join,optional"`
	RetryMax      int      `hcl:"retry_max,optional"`
	RetryInterval string   `hcl:"retry_interval,optional"`
}

// RaftLogStore is the block server.raft_logstore.
type RaftLogStore struct {
	// Backend is "wal" or "boltdb". A change migrates the log at the next start. Default wal.
	Backend string `hcl:"backend,optional"`
}

// Scheduler is the scheduler configuration a new cluster starts with.
type Scheduler struct {
	Algorithm              string      `hcl:"scheduler_algorithm,optional"`
	MemoryOversubscription bool        `hcl:"memory_oversubscription_enabled,optional"`
	RejectJobRegistration  bool        `hcl:"reject_job_registration,optional"`
	PauseEvalBroker        bool        `hcl:"pause_eval_broker,optional"`
	Preemption             *Preemption `hcl:"preemption_config,block"`
}

// Preemption says which job types may preempt other jobs. A nil field keeps the default, which is that only system
// jobs may.
type Preemption struct {
	Batch    *bool `hcl:"batch_scheduler_enabled,optional"`
	System   *bool `hcl:"system_scheduler_enabled,optional"`
	Sysbatch *bool `hcl:"sysbatch_scheduler_enabled,optional"`
	Service  *bool `hcl:"service_scheduler_enabled,optional"`
}

// Client configures the role that runs tasks.
type Client struct {
	Enabled bool `hcl:"enabled,optional"`
	// StateDir and AllocDir default to data_dir/client and data_dir/alloc.
	StateDir string `hcl:"state_dir,optional"`
	AllocDir string `hcl:"alloc_dir,optional"`
	// HostVolumesDir is where volumes are made. It defaults to data_dir/host_volumes.
	HostVolumesDir string `hcl:"host_volumes_dir,optional"`
	// Servers are addresses of any agents of the region, host[:port]. Joined by gossip.
	Servers    []string    `hcl:"servers,optional"`
	ServerJoin *ServerJoin `hcl:"server_join,block"`
	NodeClass  string      `hcl:"node_class,optional"`
	NodePool   string      `hcl:"node_pool,optional"`

	MetaMap    map[string]string `hcl:"meta,optional"`
	OptionsMap map[string]string `hcl:"options,optional"`

	// NetworkInterface is the interface whose address tasks get. Default: that of the default route (dev: loopback).
	NetworkInterface string `hcl:"network_interface,optional"`
	// CPUTotalCompute (MHz) and MemoryTotalMB override what is detected; 0 = detect.
	CPUTotalCompute int    `hcl:"cpu_total_compute,optional"`
	MemoryTotalMB   int    `hcl:"memory_total_mb,optional"`
	DiskTotalMB     int    `hcl:"disk_total_mb,optional"`
	DiskFreeMB      int    `hcl:"disk_free_mb,optional"`
	ReservableCores string `hcl:"reservable_cores,optional"`
	MinDynamicPort  int    `hcl:"min_dynamic_port,optional"` // default 20000
	MaxDynamicPort  int    `hcl:"max_dynamic_port,optional"` // default 32000
	MaxKillTimeout  string `hcl:"max_kill_timeout,optional"` // default 1h
	RestartGrace    string `hcl:"restart_grace,optional"`    // default 1m
	NodeMaxAllocs   int    `hcl:"node_max_allocs,optional"`
	GCInterval      string `hcl:"gc_interval,optional"`             // default 1m
	GCMaxAge        string `hcl:"gc_max_age,optional"`              // how long ended allocations are kept; default 24h
	GCMaxAllocs     int    `hcl:"gc_max_allocs,optional"`           // default 50
	GCDiskUsage     int    `hcl:"gc_disk_usage_threshold,optional"` // percent, default 80
	GCInodeUsage    int    `hcl:"gc_inode_usage_threshold,optional"`
	GCParallel      int    `hcl:"gc_parallel_destroys,optional"`
	LogsMaxAge      string `hcl:"logs_max_age,optional"` // how long the logs of removed allocations are kept; default 168h
	LogsMaxMB       int    `hcl:"logs_max_mb,optional"`  // their size, compressed; default 1024
	NoHostUUID      bool   `hcl:"no_host_uuid,optional"`
	CgroupParent    string `hcl:"cgroup_parent,optional"`
	PublishMetrics  bool   `hcl:"publish_allocation_metrics,optional"`
	// KubeletMetrics serves container metrics at a kubelet's port, and KubeletLogs copies logs to a kubelet's files in /var/log.
	KubeletMetrics bool `hcl:"kubelet_metrics,optional"`
	KubeletLogs    bool `hcl:"kubelet_logs,optional"`

	ChrootEnv map[string]string `hcl:"chroot_env,optional"`

	// BridgeNetworkName and BridgeNetworkSubnet configure the bridge for containers and for groups with mode =
	// "bridge". Default: steppe0 and 172.26.64.0/20, or the next free ones if another agent on the machine uses
	// those.
	BridgeNetworkName   string `hcl:"bridge_network_name,optional"`
	BridgeNetworkSubnet string `hcl:"bridge_network_subnet,optional"`
	// CNIConfigDir holds the conflists of mode = "cni/NAME". Default /opt/cni/config.
	CNIConfigDir string `hcl:"cni_config_dir,optional"`
	// CNIPath lists the directories of CNI programs, separated by colons. Default /opt/cni/bin:/usr/lib/cni.
	CNIPath string `hcl:"cni_path,optional"`
	// BindWildcard publishes ports on all of the machine's addresses, unless they set host_network.
	BindWildcard bool `hcl:"bind_wildcard_default_host_network,optional"`
	// BridgeNetworkHairpin lets a container reach itself by its published port. Default true.
	BridgeNetworkHairpin *bool `hcl:"bridge_network_hairpin_mode,optional"`
	// BridgeNetworkAgentPorts lets containers reach the agent's ports 4646 to 4649 on this machine. Without access
	// control, those let anybody run programs as root. Default false.
	BridgeNetworkAgentPorts bool `hcl:"bridge_network_allow_agent_ports,optional"`
	// DNSForwarders resolve the names that are not services, as "address" or "address:port". Default: the servers
	// in /etc/resolv.conf.
	DNSForwarders []string `hcl:"dns_forwarders,optional"`
	// MetadataRanges are further ranges, such as "192.0.2.80/32", at which your cloud hands out the machine's credentials. Like the
	// usual ones, they are closed to containers unless their namespace has cloud_metadata.
	MetadataRanges []string `hcl:"metadata_ranges,optional"`

	Ingress      *Ingress       `hcl:"ingress,block"`
	Logs         *Logs          `hcl:"logs,block"`
	Artifact     *Artifact      `hcl:"artifact,block"`
	Reserved     *Reserved      `hcl:"reserved,block"`
	HostVolumes  []*HostVolume  `hcl:"host_volume,block"`
	HostNetworks []*HostNetwork `hcl:"host_network,block"`
}

// Reserved lists the node's resources that tasks may not use.
type Reserved struct {
	CPU           int    `hcl:"cpu,optional"` // MHz
	Cores         string `hcl:"cores,optional"`
	Memory        int    `hcl:"memory,optional"` // MB
	Disk          int    `hcl:"disk,optional"`   // MB
	ReservedPorts string `hcl:"reserved_ports,optional"`
}

// HostVolume offers a directory as a volume.
type HostVolume struct {
	Name     string `hcl:"name,label"`
	Path     string `hcl:"path,optional"`
	ReadOnly bool   `hcl:"read_only,optional"`
}

// HostNetwork names a network of the host by CIDR or interface.
type HostNetwork struct {
	Name          string `hcl:"name,label"`
	CIDR          string `hcl:"cidr,optional"`
	Interface     string `hcl:"interface,optional"`
	ReservedPorts string `hcl:"reserved_ports,optional"`
}

// Plugin configures a driver; Name is the file's name in plugin_dir, or that of
// a built-in driver.
type Plugin struct {
	Name   string     `hcl:"name,label"`
	Args   []string   `hcl:"args,optional"`
	Config *FreeAttrs `hcl:"config,block"`
}

// Telemetry configures metrics. They are always collected and served at /v1/metrics.
type Telemetry struct {
	PrometheusMetrics  bool   `hcl:"prometheus_metrics,optional"`
	DisableHostname    bool   `hcl:"disable_hostname,optional"`
	PublishAlloc       bool   `hcl:"publish_allocation_metrics,optional"`
	PublishNode        bool   `hcl:"publish_node_metrics,optional"`
	CollectionInterval string `hcl:"collection_interval,optional"`
	UseNodeName        bool   `hcl:"use_node_name,optional"`
}

// TLS encrypts HTTP and RPC with certificates from files.
type TLS struct {
	HTTP              bool   `hcl:"http,optional"`
	RPC               bool   `hcl:"rpc,optional"`
	CAFile            string `hcl:"ca_file,optional"`
	CertFile          string `hcl:"cert_file,optional"`
	KeyFile           string `hcl:"key_file,optional"`
	VerifyServerHost  bool   `hcl:"verify_server_hostname,optional"`
	VerifyHTTPSClient bool   `hcl:"verify_https_client,optional"`
	// MinVersion is the minimum TLS version for HTTP: "tls12" or "tls13". RPC always uses 1.3.
	MinVersion string `hcl:"tls_min_version,optional"`
}

// Limits bound connections and requests.
type Limits struct {
	HTTPSHandshakeTimeout string `hcl:"https_handshake_timeout,optional"`
	// HTTPMaxConns limits the HTTP connections from one address. Default 100; 0 means no limit.
	HTTPMaxConns        *int   `hcl:"http_max_conns_per_client,optional"`
	RPCHandshakeTimeout string `hcl:"rpc_handshake_timeout,optional"`
	RPCMaxConns         *int   `hcl:"rpc_max_conns_per_client,optional"`
	// TokenRate limits the requests per second with one token. Default 20000, and no limit for management tokens; 0
	// means no limit.
	TokenRate *int `hcl:"http_rate_per_token,optional"`
	// AddressRate limits the requests per second without a valid token from one address. Default 1000 if access
	// control is on; 0 means no limit.
	AddressRate *int `hcl:"http_rate_per_address,optional"`
	// RequestKB limits the body size of a request without a management token. JSON bodies are always limited to 10
	// MB.
	RequestKB int `hcl:"http_max_request_kb,optional"`
}

// Autopilot is a new cluster's autopilot configuration. It applies until an operator sets another.
type Autopilot struct {
	CleanupDeadServers      *bool  `hcl:"cleanup_dead_servers,optional"`
	LastContactThreshold    string `hcl:"last_contact_threshold,optional"`
	MaxTrailingLogs         int    `hcl:"max_trailing_logs,optional"`
	MinQuorum               int    `hcl:"min_quorum,optional"`
	ServerStabilizationTime string `hcl:"server_stabilization_time,optional"`
	EnableRedundancyZones   bool   `hcl:"enable_redundancy_zones,optional"`
	DisableUpgradeMigration bool   `hcl:"disable_upgrade_migration,optional"`
	EnableCustomUpgrades    bool   `hcl:"enable_custom_upgrades,optional"`
}

// UI configures the web console.
type UI struct {
	Enabled bool `hcl:"enabled,optional"`
}

// FreeAttrs is a block that accepts arbitrary attributes.
type FreeAttrs struct {
	Body  hcl.Body   `hcl:",remain"`
	under *FreeAttrs // the config of an earlier block for the same plugin, which this one overrides
}

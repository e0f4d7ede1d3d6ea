package config

import (
	"maps"
	"net"

	"github.com/hashicorp/hcl/v2"

	"github.com/steppe-project/steppe/internal/hcltree"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// Default ports.
const (
	DefaultHTTPPort = 4646
	DefaultRPCPort  = 4647
	DefaultSerfPort = 4648
	DefaultWANPort  = 4649
)

// NoWAN is the value of ports.wan that turns federation with other regions off.
const NoWAN = -1

// WantsWAN reports whether the configuration asks for federation in any way.
func (c *Config) WantsWAN() bool {
	return c.Ports.WAN != NoWAN && (c.written("ports.wan") || c.Ports.WAN != DefaultWANPort ||
		c.Addresses.WAN != "" || c.Advertise.WAN != "" || len(c.Server.RetryJoinWAN) > 0)
}

// WantsSerfPort reports whether gossip must bind its configured port instead of falling back to a free one. A client may fall
// back, because nobody needs to know its port in advance, and Nomad client configurations do not set a gossip port.
func (c *Config) WantsSerfPort() bool {
	_, _, noPort := net.SplitHostPort(c.Advertise.Serf)
	return c.Server.Enabled || c.written("ports.serf") || c.Ports.Serf != DefaultSerfPort || noPort == nil
}

// NodeMeta returns the configured metadata, merged over the default keys.
func (c *Client) NodeMeta() map[string]string {
	meta := model.DefaultNodeMeta()
	maps.Copy(meta, c.MetaMap)
	return meta
}

// written reports whether a file sets the attribute.
func (c *Config) written(path string) bool {
	_, ok := c.places[path]
	return ok
}

// Default returns the default configuration. Neither role is enabled.
func Default() *Config {
	return &Config{
		Region: "global", Datacenter: "dc1", BindAddr: "0.0.0.0", LogLevel: "info",
		Ports:     &Ports{HTTP: DefaultHTTPPort, RPC: DefaultRPCPort, Serf: DefaultSerfPort, WAN: DefaultWANPort},
		Addresses: &Addresses{}, Advertise: &Advertise{},
		Server: &Server{
			RetryInterval: "30s", RaftProtocol: 3, HeartbeatGrace: "0s", MinHeartbeatTTL: "2.75s",
			NodeGCThreshold: "24h", JobGCInterval: "5m", JobGCThreshold: "4h", EvalGCThreshold: "1h",
			BatchEvalGCThreshold: "24h", DeploymentGC: "1h", EventBufferSize: 100, JobTrackedVersions: 6, JobVersionMaxAge: "0s", JobVersionMaxMB: 16,
			JobMaxPriority: 100, JobDefaultPriority: 50, DiskReserveMB: 64,
			UsageMaxAge: "720h", UsageMaxMB: 256,
			ServerJoin:        &ServerJoin{},
			Autoscaling:       &Autoscaling{},
			FeatureActivation: FeatureAutomatic,
			RaftLogStore:      &RaftLogStore{Backend: "wal"},
			DefaultScheduler:  &Scheduler{Algorithm: "binpack", Preemption: &Preemption{}},
		},
		Client: &Client{
			NodePool: "default", RestartGrace: "1m", MinDynamicPort: 20000, MaxDynamicPort: 32000,
			GCInterval: "1m", GCMaxAge: "24h", GCMaxAllocs: 50, GCDiskUsage: 80, GCInodeUsage: 70, GCParallel: 2,
			LogsMaxAge: "168h", LogsMaxMB: 1024,
			ServerJoin: &ServerJoin{}, Reserved: &Reserved{}, Logs: &Logs{},
			Ingress:  &Ingress{Enabled: true, HTTPPort: routing.DefaultHTTPPort, HTTPSPort: routing.DefaultHTTPSPort},
			Artifact: &Artifact{HTTPReadTimeout: "30m", GitTimeout: "30m", StallTimeout: "20s", HTTPMaxSize: "100GB", MaxUnpacked: "100GB", MaxFiles: 100_000},
			MetaMap:  map[string]string{}, OptionsMap: map[string]string{},
		},
		Telemetry: &Telemetry{}, ACL: &ACL{}, TLS: &TLS{},
		AuditLog: &AuditLog{RotateMB: 64, RotateFiles: 8, Logs: &Logs{}},
		History:  &History{Enabled: true, MaxAge: "720h", MaxMB: 1024},
		Limits: &Limits{
			HTTPSHandshakeTimeout: "5s", HTTPMaxConns: new(100), RPCHandshakeTimeout: "5s", RPCMaxConns: new(100),
		},
		Autopilot: &Autopilot{
			CleanupDeadServers: new(true), LastContactThreshold: "200ms", MaxTrailingLogs: 250,
			ServerStabilizationTime: "10s",
		},
		UI:     &UI{Enabled: true},
		places: map[string]hcl.Range{}, others: map[string]*hcltree.Item{},
	}
}

// SetDev applies the -dev flag: c becomes a server and client on loopback that keeps no state. The caller provides
// dataDir, and removes it afterwards.
func (c *Config) SetDev(dataDir string) {
	c.Dev = true
	c.BindAddr = "127.0.0.1"
	c.Ports.WAN = NoWAN
	c.DataDir = dataDir
	c.EnableDebug = true
	c.Server.Enabled, c.Server.BootstrapExpect = true, 1
	c.Client.Enabled = true
	c.Client.OptionsMap["driver.raw_exec.enable"] = "1"
	c.Client.OptionsMap["driver.mock.enable"] = "1" // the test suites of API clients need the mock driver
}

package config

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"net"
	"net/netip"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/go-version"
	"github.com/hashicorp/hcl/v2"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Problem is one configuration error. Path names the attribute ("server.encrypt"), and Range is its position if it came from a file.
type Problem struct {
	Path    string
	Message string
	Range   *hcl.Range
}

// String is file:line: path: message.
func (p Problem) String() string {
	s := p.Path + ": " + p.Message
	if p.Range != nil {
		s = fmt.Sprintf("%s:%d: %s", p.Range.Filename, p.Range.Start.Line, s)
	}
	return s
}

// Problems is a list of faults as an error.
type Problems []Problem

// Error lists one problem a line.
func (ps Problems) Error() string {
	return strings.Join(seq.Map(ps, Problem.String), "\n")
}

// maxName bounds names, in bytes.
const maxName = 128

// isName reports whether s starts with a letter or digit, and contains only letters, digits and the extra characters
// in the second argument.
func isName(s, also string) bool {
	return model.PlainName(s, maxName, also) && !strings.Contains(also, s[:1])
}

// maxDiskReserveMB limits the disk space that a server may reserve.
const maxDiskReserveMB = 16 << 10

// Upper limits for the settings on job versions, which each server keeps in memory.
const (
	maxJobVersions  = 64
	maxJobVersionMB = 1 << 10
)

// checker collects problems.
type checker struct {
	c        *Config
	problems Problems
	warnings []string
}

func (k *checker) bad(path, format string, args ...any) {
	k.problems = append(k.problems, k.problem(path, format, args...))
}

// between refuses a number outside of a range.
func (k *checker) between(path string, n, least, most int) {
	if n < least || n > most {
		k.bad(path, "%d is not between %d and %d", n, least, most)
	}
}

func (k *checker) warn(path, format string, args ...any) {
	k.warnings = append(k.warnings, k.problem(path, format, args...).String())
}

func (k *checker) problem(path, format string, args ...any) Problem {
	p := Problem{Path: path, Message: fmt.Sprintf(format, args...)}
	if r, ok := k.c.places[path]; ok {
		p.Range = &r
	}
	return p
}

// Validate returns all errors and warnings for the merged configuration. It does not modify the configuration.
func (c *Config) Validate() (warnings []string, err error) {
	k := &checker{c: c}
	k.general()
	k.connections()
	k.plugins()
	k.durations()
	k.history()
	if c.Server.Enabled {
		warnings = append(warnings, k.server()...)
	}
	if !c.Server.Enabled && len(c.Server.RetryJoinWAN) > 0 {
		k.bad("server.retry_join_wan", "regions federate through their servers, and this agent is not a server: remove the addresses")
	}
	if c.Client.Enabled {
		k.client()
	}
	k.unsupported()
	k.logs()
	k.ignored()
	warnings = append(warnings, k.warnings...)
	more, foreign := c.checkForeign()
	warnings = append(warnings, more...)
	k.problems = append(k.problems, foreign...)
	if c.Key() == "" && !c.Dev {
		warnings = append(warnings,
			"no encrypt key: gossip and RPC are neither encrypted nor authenticated (steppe operator gossip keyring generate makes one)")
	}
	if len(k.problems) > 0 {
		return warnings, k.problems
	}
	return warnings, nil
}

// Key returns the region's key in base64, from encrypt or server.encrypt.
func (c *Config) Key() string {
	return cmp.Or(c.Encrypt, c.Server.Encrypt)
}

func (k *checker) general() {
	c := k.c
	if !c.Server.Enabled && !c.Client.Enabled {
		k.bad("server.enabled", "enable the server role, the client role or both (or start with -dev)")
	}
	if !isName(c.Region, "-") {
		k.bad("region", "%q is not a name of letters, digits and dashes", c.Region)
	}
	if !isName(c.Datacenter, "._-") {
		k.bad("datacenter", "%q is not a name of letters, digits, dots, dashes and underscores", c.Datacenter)
	}
	if c.Name != "" && !isName(c.Name, "._-") {
		k.bad("name", "%q is not a name of letters, digits, dots, dashes and underscores", c.Name)
	}
	if c.DataDir == "" {
		k.bad("data_dir", "is required: an absolute path where the agent keeps its state")
	} else if !filepath.IsAbs(c.DataDir) {
		k.bad("data_dir", "%q is not an absolute path", c.DataDir)
	}
	for path, p := range map[string]int{"ports.http": c.Ports.HTTP, "ports.rpc": c.Ports.RPC, "ports.serf": c.Ports.Serf} {
		if p < 0 || p > 65535 {
			k.bad(path, "%d is not a port (0 to 65535)", p)
		}
	}
	if p := c.Ports.WAN; p < NoWAN || p > 65535 {
		k.bad("ports.wan", "%d is not a port (0 to 65535, or -1: the region stands alone)", p)
	}
	if net.ParseIP(c.BindAddr) == nil {
		k.bad("bind_addr", "%q is not an IP address", c.BindAddr)
	}
	if key := c.Key(); key != "" {
		raw, err := base64.StdEncoding.DecodeString(key)
		if err != nil || len(raw) != 32 {
			k.bad("encrypt", "is not 32 bytes in base64 (steppe operator gossip keyring generate makes one)")
		}
		if c.Encrypt != "" && c.Server.Encrypt != "" && c.Encrypt != c.Server.Encrypt {
			k.bad("server.encrypt", "differs from the top level's encrypt: keep one of them")
		}
	}
	k.tls()
}

// leastLogBytes is the size below which log_rotate_bytes was most likely meant as MB.
const leastLogBytes = 1024

func (k *checker) logs() {
	c := k.c
	switch strings.ToLower(c.LogLevel) {
	case "trace", "debug", "info", "warn", "error", "err", "off":
	default:
		k.bad("log_level", "%q is not one of trace, debug, info, warn, error, off", c.LogLevel)
	}
	for path, n := range map[string]int64{
		"log_rotate_bytes": c.LogRotateBytes, "log_rotate_max_files": int64(c.LogRotateMaxFiles),
		"log_rotate_duration": int64(max(0, Duration(c.LogRotateDuration))),
	} {
		if n < 0 {
			k.bad(path, "%d is negative (0: no limit)", n)
		} else if n > 0 && c.LogFile == "" {
			k.warn(path, "has no effect without log_file")
		}
	}
	if n := c.LogRotateBytes; n > 0 && n < leastLogBytes {
		k.warn("log_rotate_bytes", "%d means bytes: write %d for MB", n, n<<20)
	}
}

// connections checks the connection limits and the bind and advertise addresses.
func (k *checker) connections() {
	k.guards()
	l, a := k.c.Limits, k.c.Advertise
	if len(strings.Fields(k.c.Addresses.HTTP)) > 1 {
		k.bad("addresses.http", "several addresses are not supported by this version: name one, or 0.0.0.0 for all")
	}
	for path, n := range map[string]*int{"limits.http_max_conns_per_client": l.HTTPMaxConns, "limits.rpc_max_conns_per_client": l.RPCMaxConns} {
		if n != nil && *n < 0 {
			k.bad(path, "%d is negative (0: no limit)", *n)
		}
	}
	for path, addr := range map[string]string{"advertise.http": a.HTTP, "advertise.rpc": a.RPC, "advertise.serf": a.Serf, "advertise.wan": a.WAN} {
		if addr != "" && !isAddress(addr) {
			k.bad(path, "%q is not an IP address or a host's name, with or without a port", addr)
		}
	}
}

// isAddress reports whether s has the form host or host:port. It does not resolve the name, which only the agents
// that dial it need to do.
func isAddress(s string) bool {
	host := s
	if h, port, err := net.SplitHostPort(s); err == nil {
		if n, err := strconv.Atoi(port); err != nil || n < 0 || n > 65535 {
			return false
		}
		host = h
	}
	ip, _, _ := strings.Cut(strings.Trim(host, "[]"), "%") // strip an IPv6 zone, as in fe80::1%eth0
	return net.ParseIP(ip) != nil || isName(host, "._-")
}

func (k *checker) tls() {
	t := k.c.TLS
	switch t.MinVersion {
	case "", "tls12", "tls13":
	case "tls10", "tls11":
		k.warn("tls.tls_min_version", "has no effect: TLS 1.2 is the oldest supported version")
	default:
		k.bad("tls.tls_min_version", "%q is not tls12 or tls13", t.MinVersion)
	}
	if t.VerifyHTTPSClient && !t.HTTP {
		k.bad("tls.verify_https_client", "callers present no certificates without tls.http, and nobody would be refused: set http = true, or remove it")
	}
	if !t.HTTP && !t.RPC {
		return
	}
	for path, v := range map[string]string{"tls.ca_file": t.CAFile, "tls.cert_file": t.CertFile, "tls.key_file": t.KeyFile} {
		if v == "" {
			k.bad(path, "is required with tls.http or tls.rpc")
		}
	}
}

func (k *checker) server() (warnings []string) {
	s := k.c.Server
	k.program("server.dns_command", s.DNSCommand)
	if s.BootstrapExpect < 0 || s.BootstrapExpect > 7 {
		k.bad("server.bootstrap_expect", "%d: a cluster is founded by 1, 3, 5 or 7 servers (0: only join)", s.BootstrapExpect)
	} else if s.BootstrapExpect > 0 && s.BootstrapExpect%2 == 0 {
		warnings = append(warnings, fmt.Sprintf("server.bootstrap_expect = %d: an even number of servers tolerates no more failures than one less",
			s.BootstrapExpect))
	}
	if s.NumSchedulers != nil && (*s.NumSchedulers < 0 || *s.NumSchedulers > 64) {
		k.bad("server.num_schedulers", "%d is not between 0 and 64", *s.NumSchedulers)
	}
	if len(s.RetryJoinWAN) > 0 && k.c.Ports.WAN == NoWAN {
		k.bad("server.retry_join_wan", "ports.wan is -1, with which the region stands alone: give it a port (4649), or remove the addresses")
	}
	if b := s.RaftLogStore.Backend; b != "wal" && b != "boltdb" {
		k.bad("server.raft_logstore.backend", "%q is not wal or boltdb", b)
	}
	if s.RaftProtocol != 3 {
		k.bad("server.raft_protocol", "%d: only 3 exists", s.RaftProtocol)
	}
	for _, t := range s.EnabledSchedulers {
		switch t {
		case "service", "batch", "system", "sysbatch", "_core":
		default:
			k.bad("server.enabled_schedulers", "%q is not one of service, batch, system, sysbatch", t)
		}
	}
	if n := len(s.EnabledSchedulers); n > 0 && n < 4 {
		k.bad("server.enabled_schedulers", "a choice of schedulers is not supported by this version: remove the attribute")
	}
	if a := s.DefaultScheduler.Algorithm; a != "binpack" && a != "spread" {
		k.bad("server.default_scheduler_config.scheduler_algorithm", "%q is not binpack or spread", a)
	}
	k.seats()
	k.serviceRange()
	k.autoscaling(s.Autoscaling)
	k.between("server.job_tracked_versions", s.JobTrackedVersions, 1, maxJobVersions)
	k.between("server.job_version_max_mb", s.JobVersionMaxMB, 0, maxJobVersionMB)
	k.between("server.usage_max_mb", s.UsageMaxMB, 1, 1<<20)
	k.between("server.state_limit_mb", s.StateLimitMB, 0, 1<<20)
	k.between("server.disk_reserve_mb", s.DiskReserveMB, 1, maxDiskReserveMB)
	if s.JobMaxPriority != 100 {
		k.bad("server.job_max_priority", "%d: a maximum priority other than 100 is not supported by this version", s.JobMaxPriority)
	}
	if s.JobDefaultPriority != 50 {
		k.bad("server.job_default_priority", "%d: a default other than 50 is not supported by this version", s.JobDefaultPriority)
	}
	return warnings
}

// defaultBridgeSubnet is the subnet of a node's bridge if none is configured.
const defaultBridgeSubnet = "172.26.64.0/20"

func (k *checker) serviceRange() {
	if k.c.Server.ServiceRange == "" {
		return
	}
	p, err := model.ParseServiceRange(k.c.Server.ServiceRange)
	bridge, _ := netip.ParsePrefix(cmp.Or(k.c.Client.BridgeNetworkSubnet, defaultBridgeSubnet)) // validated with the client block
	if err != nil {
		k.bad("server.service_range", "%v", err)
	} else if p.Overlaps(bridge) {
		k.bad("server.service_range", "%s overlaps %s, the range of the nodes' bridge: choose a range such as %s", p, bridge, model.DefaultServiceRange)
	}
}

// The values of server.feature_activation.
const (
	FeatureAutomatic = "automatic"
	FeatureManual    = "manual"
)

// maxZone limits the length of a zone name and of an upgrade version, because both are part of the server's gossip
// metadata.
const maxZone = 64

// seats checks the settings that determine whether the server votes.
func (k *checker) seats() {
	s := k.c.Server
	if s.NonVoting && s.BootstrapExpect == 1 {
		k.bad("server.non_voting_server", "a server that founds a cluster alone (bootstrap_expect = 1) votes: remove one of the two")
	}
	if z := s.RedundancyZone; z != "" && (len(z) > maxZone || !isName(z, "-_.")) {
		k.bad("server.redundancy_zone", "%q is not a name of a zone: up to %d letters, digits, '-', '_' and '.', the first a letter or digit", z, maxZone)
	}
	if v := s.UpgradeVersion; v != "" {
		if _, err := version.NewVersion(v); err != nil || len(v) > maxZone {
			k.bad("server.upgrade_version", "%q is not a version such as 1.2.3", v)
		}
	}
	if f := s.FeatureActivation; f != FeatureAutomatic && f != FeatureManual {
		k.bad("server.feature_activation", "%q is not %s or %s", f, FeatureAutomatic, FeatureManual)
	}
	k.autopilot()
}

// autopilot checks the initial autopilot configuration. Malformed durations are reported by durations.
func (k *checker) autopilot() {
	a := k.c.Autopilot
	if d, err := time.ParseDuration(a.LastContactThreshold); err == nil && (d < model.MinLastContact || d > model.MaxLastContact) {
		k.bad("autopilot.last_contact_threshold", "%v is not between %v and %v", d, model.MinLastContact, model.MaxLastContact)
	}
	if d, err := time.ParseDuration(a.ServerStabilizationTime); err == nil && d > model.MaxStabilization {
		k.bad("autopilot.server_stabilization_time", "%v is not between 0s and %v", d, model.MaxStabilization)
	}
	k.between("autopilot.max_trailing_logs", a.MaxTrailingLogs, 1, model.MaxTrailingLogs)
	k.between("autopilot.min_quorum", a.MinQuorum, 0, model.MaxMinQuorum)
}

// unsupported rejects settings that this version parses but does not implement.
func (k *checker) unsupported() {
	if p := strings.Trim(k.c.Client.CgroupParent, "/"); p != "" && p != "nomad" && p != "nomad.slice" {
		k.bad("client.cgroup_parent", "another cgroup parent is not supported by this version: it is nomad or nomad.slice, as plugins expect")
	}
}

// durations validates all settings that hold a duration as a string.
func (k *checker) durations() {
	s, cl := k.c.Server, k.c.Client
	if least, most := k.c.ACL.Bounds(); least > most {
		k.bad("acl.token_min_expiration_ttl", "%s is more than token_max_expiration_ttl, %s", least, most)
	}
	for path, v := range map[string]string{
		"acl.token_min_expiration_ttl": k.c.ACL.TokenMinTTL, "acl.token_max_expiration_ttl": k.c.ACL.TokenMaxTTL,
		"server.acl_token_gc_threshold": s.TokenGCThreshold, "acl.token_ttl": k.c.ACL.TokenTTL,
		"server.retry_interval": s.RetryInterval, "server.server_join.retry_interval": s.ServerJoin.RetryInterval,
		"server.heartbeat_grace": s.HeartbeatGrace, "server.min_heartbeat_ttl": s.MinHeartbeatTTL,
		"server.failover_heartbeat_ttl": s.FailoverHeartbeatTTL, "server.node_gc_threshold": s.NodeGCThreshold,
		"server.job_gc_interval": s.JobGCInterval, "server.job_gc_threshold": s.JobGCThreshold, "server.trash_gc_threshold": s.TrashGCThreshold,
		"server.eval_gc_threshold": s.EvalGCThreshold, "server.batch_eval_gc_threshold": s.BatchEvalGCThreshold,
		"server.deployment_gc_threshold": s.DeploymentGC, "server.job_version_max_age": s.JobVersionMaxAge,
		"client.max_kill_timeout": cl.MaxKillTimeout, "client.gc_interval": cl.GCInterval, "client.gc_max_age": cl.GCMaxAge,
		"client.logs_max_age": cl.LogsMaxAge, "server.usage_max_age": s.UsageMaxAge,
		"client.artifact.http_read_timeout":   cl.Artifact.HTTPReadTimeout,
		"client.artifact.git_timeout":         cl.Artifact.GitTimeout,
		"client.artifact.stall_timeout":       cl.Artifact.StallTimeout,
		"client.restart_grace":                cl.RestartGrace,
		"client.server_join.retry_interval":   cl.ServerJoin.RetryInterval,
		"log_rotate_duration":                 k.c.LogRotateDuration,
		"telemetry.collection_interval":       k.c.Telemetry.CollectionInterval,
		"limits.https_handshake_timeout":      k.c.Limits.HTTPSHandshakeTimeout,
		"limits.rpc_handshake_timeout":        k.c.Limits.RPCHandshakeTimeout,
		"autopilot.last_contact_threshold":    k.c.Autopilot.LastContactThreshold,
		"autopilot.server_stabilization_time": k.c.Autopilot.ServerStabilizationTime,
	} {
		if v == "" {
			continue
		}
		if d, err := time.ParseDuration(v); err != nil {
			k.bad(path, "%s", noDuration(v))
		} else if d < 0 {
			k.bad(path, "%q is negative", v)
		}
	}
	const maxGrace = 24 * time.Hour // the servers reject a longer grace period
	if Duration(cl.RestartGrace) > maxGrace {
		k.bad("client.restart_grace", "%q is more than %v", cl.RestartGrace, maxGrace)
	}
}

// noDuration returns the error message for a text that is not a valid duration.
func noDuration(text string) string {
	if _, err := strconv.ParseFloat(text, 64); err == nil {
		return fmt.Sprintf(`%s has no unit: write "%[1]ss" for seconds`, text)
	}
	return fmt.Sprintf("%q is not a duration such as 30s or 5m", text)
}

// Duration parses a duration that Validate has accepted; "" is 0.
func Duration(text string) time.Duration {
	d, err := time.ParseDuration(text)
	if err != nil {
		return 0
	}
	return d
}

package config

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/hcltree"
	"github.com/steppe-project/steppe/internal/seq"
)

// other describes Nomad agent settings that Steppe does not act on. They give a warning or, if refuse is set and
// the value enables something, an error.
type other struct {
	block, names string // a name may end in *
	why          string
	refuse       bool
	usual        string // a harmless value, in addition to false, 0 and ""
}

var others = []other{
	{names: "disable_anonymous_signature", why: "Steppe never calls home"},
	{names: "keyring", why: "this version keeps no keys with another service", refuse: true},
	{block: "acl", names: "policy_ttl role_ttl", why: "token_ttl applies to all of a token's permissions"},
	{block: "acl", names: "replication_token", why: "servers of other regions are known by their certificates"},
	{block: "ui", names: "consul vault label content_security_policy show_cli_hints", why: "the web console has no settings"},

	{block: "server", names: "root_key_gc_interval root_key_gc_threshold root_key_rotation_threshold",
		why: "steppe operator root keyring rotates and removes signing keys"},
	{block: "server", names: "client_introduction", why: "the encrypt key or certificates decide which clients may join", refuse: true},
	{block: "server", names: "csi_volume_claim_gc_interval csi_volume_claim_gc_threshold csi_plugin_gc_threshold",
		why: "claims end with their allocations and plugins with their tasks, so nothing is left to collect"},
	{block: "server", names: "license_path", why: "Steppe needs no licence"},
	{block: "server", names: "enable_event_broker", why: "the event stream is always on"},
	{block: "server", names: "protocol_version start_timeout search plan_rejection_tracker", why: untuned},
	{block: "server", names: "raft_snapshot_threshold raft_snapshot_interval raft_trailing_logs", why: "servers bound their log by themselves"},
	{block: "server", names: "raft_boltdb", why: untuned},
	{block: "server.raft_logstore", names: "boltdb wal disable_log_cache", why: untuned},
	{block: "server.raft_logstore", names: "verification", why: "every entry has a checksum that is verified when it is read"},
	{block: "server", names: "raft_multiplier", why: "the timing of elections is fixed", refuse: true, usual: "1"},
	{block: "server", names: "job_max_source_size", why: "job_version_max_mb bounds what is kept of a job"},
	{block: "server", names: "job_max_count", why: "a quota bounds the number of instances", refuse: true, usual: "50000"},

	{block: "client", names: "network_speed", why: "bandwidth is not shared out"},
	{block: "client", names: "template",
		why: "servers push changes, a job's wait block counts as written, and templates never run plugins or touch files outside their task"},
	{block: "client", names: "host_volume_plugin_dir gc_volumes_on_node_gc", why: noVolumes},
	{block: "client", names: "nomad_service_discovery", why: "the service catalogue is always on"},
	{block: "client", names: "users alloc_mounts_dir common_plugin_dir", why: "this version has nothing that uses it"},
	{block: "client", names: "cpu_disable_dmidecode fingerprint client_min_port client_max_port", why: untuned},
	{block: "client", names: "disable_remote_exec", why: "alloc exec cannot be switched off in this version", refuse: true},
	{block: "client", names: "drain_on_shutdown", why: "run steppe node drain before the agent is stopped", refuse: true},
	{block: "client", names: "default_ineligible", why: "run steppe node eligibility -disable once the node is there", refuse: true},
	{block: "client", names: "bridge_network_subnet_ipv6", why: "containers get a private IPv6 address by themselves if the machine has IPv6", refuse: true},
	{block: "client", names: "preferred_address_family", why: "network_interface and host_network choose the addresses", refuse: true, usual: "ipv4"},
	{block: "client.artifact", names: "gcs_timeout hg_timeout s3_timeout", why: "artifacts come by http, https, git or from local files"},
	{block: "client.artifact", names: "filesystem_isolation_extra_paths disable_artifact_inspection",
		why: "a download may read what it needs, and writes only into its task's directory"},
	{block: "client.reserved", names: "iops", why: "disk operations are not shared out"},

	{block: "tls", names: "tls_prefer_server_cipher_suites", why: "Go's library orders the cipher suites"},
	{block: "tls", names: "tls_cipher_suites", why: `the cipher suites are those of Go's library; tls_min_version = "tls13" narrows them`, refuse: true},
	{block: "tls", names: "rpc_upgrade_mode", why: "a port never takes both plain and encrypted connections", refuse: true},

	{block: "telemetry", names: "statsite_address statsd_address datadog_address circonus_api_token circonus_submission_url", why: noPush, refuse: true},
	{block: "telemetry", names: "datadog_tags circonus_*", why: noPush},
	{block: "telemetry", why: allMetrics, names: `filter_default prefix_filter in_memory_collection_interval in_memory_retention_period
		include_alloc_metadata_in_metrics allowed_metadata_keys_in_metrics disable_dispatched_job_summary_metrics disable_tagged_metrics
		disable_quota_utilization_metrics disable_rpc_rate_metrics_labels disable_allocation_hook_metrics backwards_compatible_metrics`},
}

// Explanations that several entries of the table of unsupported settings share.
const (
	noVolumes  = "host volumes are plain directories, and stay until they are deleted"
	untuned    = "Steppe has no such setting"
	noPush     = "metrics are not pushed; scrape /v1/metrics?format=prometheus"
	allMetrics = "/v1/metrics serves the same metrics whatever is set"
	everJoins  = "an agent tries to join until it succeeds"
)

// idle lists the settings that are decoded and validated but have no effect.
var idle = []other{
	{block: "server", names: "retry_max retry_interval rejoin_after_leave server_join.retry_max server_join.retry_interval", why: everJoins},
	{block: "server", names: "max_heartbeats_per_second failover_heartbeat_ttl event_buffer_size", why: untuned},
	{block: "client", names: "server_join.retry_max server_join.retry_interval", why: everJoins},
	{block: "client", names: "gc_parallel_destroys", why: untuned},
	{block: "client", names: "no_host_uuid", why: "a node's id is always random, and kept in data_dir"},
	{block: "limits", names: "https_handshake_timeout rpc_handshake_timeout", why: "the time for a handshake is fixed"},
	{block: "telemetry", names: "collection_interval disable_hostname use_node_name", why: allMetrics},
}

// options are the keys of client.options that are acted on.
var options = []string{"driver.raw_exec.enable", "driver.mock.enable", "driver.allowlist", "driver.denylist", "env.denylist"}

// rowOf returns the first entry of rows that matches a setting's path, or nil.
func rowOf(rows []other, path string) *other {
	for i, row := range rows {
		for name := range strings.FieldsSeq(row.names) {
			if ok, _ := filepath.Match(strings.TrimPrefix(row.block+"."+name, "."), path); ok {
				return &rows[i]
			}
		}
	}
	return nil
}

// takeOthers removes the Nomad settings that Steppe does not act on from a file's items, and keeps them for Validate
// to report.
func (c *Config) takeOthers(items []*hcltree.Item, prefix string) []*hcltree.Item {
	return slices.DeleteFunc(items, func(it *hcltree.Item) bool {
		path := prefix + it.Key
		if rowOf(others, path) != nil {
			c.others[path], c.places[path] = it, it.Place
			return true
		}
		if slices.ContainsFunc(others, func(row other) bool { return row.block == path }) {
			for _, o := range it.Value.Objects() {
				o.Object = c.takeOthers(o.Object, path+".")
			}
		}
		return false
	})
}

// newOptionNames renames the options that have older names.
func newOptionNames(m map[string]string) map[string]string {
	for old, name := range map[string]string{"driver.whitelist": "driver.allowlist", "driver.blacklist": "driver.denylist", "env.blacklist": "env.denylist"} {
		if v, set := m[old]; set && m[name] == "" {
			m[name] = v
			delete(m, old)
		}
	}
	return m
}

// ignored reports every setting that has no effect. It never shows a value, which may be a secret.
func (k *checker) ignored() {
	for _, path := range seq.SortedKeys(k.c.places) {
		row := rowOf(idle, path)
		if it := k.c.others[path]; it != nil {
			row = rowOf(others, path)
			if v := it.Value.Cty(); row.refuse && isOn(v) && (row.usual == "" || textOf(v) != row.usual) {
				k.bad(path, "is not supported, so remove it: %s", row.why)
				continue
			}
		}
		if row != nil {
			k.warn(path, "has no effect: %s", row.why)
		}
	}
	s, cl := k.c.Server, k.c.Client
	for _, name := range seq.SortedKeys(cl.OptionsMap) {
		if !slices.Contains(options, name) {
			k.warn("client.options", "%q has no effect: drivers take their settings from plugin blocks, and the options are %s",
				name, strings.Join(options, ", "))
		}
	}
	if own := filepath.Join(k.c.DataDir, "server"); s.DataDir != "" && filepath.Clean(s.DataDir) != own {
		k.warn("server.data_dir", "has no effect: the server's state is in %s; mount its disk there", own)
	}
	for path, list := range map[string][]string{
		"server.retry_join": s.RetryJoin, "server.server_join.retry_join": s.ServerJoin.RetryJoin, "client.server_join.retry_join": cl.ServerJoin.RetryJoin,
	} {
		if slices.ContainsFunc(list, IsDiscovery) {
			k.warn(path, "provider=... has no effect: cloud auto-join is not supported; name agents by address or DNS name")
		}
	}
}

// IsDiscovery reports whether a join address is a cloud auto-join query (provider=...), which may contain
// credentials.
func IsDiscovery(addr string) bool { return strings.Contains(addr, "=") }

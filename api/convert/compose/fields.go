package compose

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/api/convert"
)

// rule gives the verdict and note for a list of fields. Service fields have no prefix, and top-level ones begin
// with a dot. A star matches any name or index.
type rule struct {
	verdict      convert.Verdict
	fields, text string
}

var rules = []rule{
	{mapped,
		`.name .volumes.*.name .volumes.*.external .networks.*.name .networks.*.external .networks.*.internal .networks.*.attachable
		.networks.*.driver .volumes.*.driver
		.secrets.*.name .secrets.*.file .secrets.*.environment .secrets.*.content .secrets.*.Content .secrets.*.external
		.configs.*.name .configs.*.file .configs.*.environment .configs.*.content .configs.*.external
		name annotations cap_add cap_drop cgroup command configs container_name cpu_shares cpuset devices dns dns_opt dns_search entrypoint env_file
		environment expose extends extra_hosts group_add hostname image init ipc label_file labels links logging.driver mem_limit mem_reservation
		network_mode networks.*.aliases oom_score_adj pid pids_limit platform ports privileged profiles pull_policy read_only restart runtime scale
		secrets security_opt shm_size stdin_open stop_grace_period stop_signal sysctls tmpfs tty ulimits user userns_mode uts working_dir
		build.context build.dockerfile build.target build.args build.dockerfile_inline build.secrets build.no_cache build.additional_contexts
		depends_on.*.condition depends_on.*.required depends_on.*.restart
		healthcheck.test healthcheck.interval healthcheck.timeout healthcheck.retries healthcheck.start_period healthcheck.start_interval healthcheck.disable
		volumes.*.type volumes.*.source volumes.*.target volumes.*.read_only volumes.*.tmpfs volumes.*.bind.create_host_path volumes.*.bind.propagation
		volumes_from volumes.*.volume.subpath volumes.*.volume.nocopy .volumes.*.driver_opts networks.*.ipv4_address networks.*.ipv6_address
		deploy.mode deploy.replicas deploy.labels deploy.endpoint_mode deploy.placement deploy.resources.limits.memory deploy.resources.limits.pids
		deploy.resources.reservations.cpus deploy.resources.reservations.memory deploy.resources.reservations.devices gpus
		cpus cpu_quota cpu_period deploy.resources.limits.cpus
		deploy.restart_policy.condition deploy.restart_policy.delay deploy.restart_policy.max_attempts deploy.restart_policy.window
		deploy.update_config.parallelism deploy.update_config.delay deploy.update_config.monitor deploy.update_config.failure_action
		deploy.update_config.order`, ""},

	{differs, "build.*", "the build does without it; if it matters, build the image yourself, and load it"},
	{differs, "memswap_limit mem_swappiness", "containers do not swap"},
	{differs, "deploy.rollback_config", "a rollback uses the settings of update_config"},
	{differs, "deploy.update_config.max_failure_ratio", "the first failure halts an update"},
	{differs, "logging.options", "logs rotate as the job's logs block says"},
	{differs, "volumes.*.bind.selinux", "nothing is relabelled: use chcon on nodes with SELinux"},
	{differs, "external_links", "services of the namespace resolve by their own names only"},
	{differs, ".networks.*.ipam .networks.*.driver_opts .networks.*.enable_ipv4 .networks.*.enable_ipv6", "containers get IPv4 addresses of the node's bridge"},
	{differs, "blkio_config storage_opt", "a disk is limited only by disk_mbps in a job file"},
	{differs, "oom_kill_disable", "a container that exceeds its memory is ended"},

	{dropped, "attach develop", "it is for the docker compose command"},
	{dropped, "isolation cpu_count cpu_percent credential_spec volumes.*.consistency", "it has no effect on Linux"},
	{dropped, ".volumes.*.labels .networks.*.labels .secrets.*.labels .configs.*.labels volumes.*.volume.labels", "only jobs and containers have labels"},
	{dropped, "networks.*.priority networks.*.gw_priority", "a container has one network"},

	{refused, "mac_address networks.*.mac_address networks.*.link_local_ips", "the node chooses addresses: delete it, and use the service's name"},
	{refused, "volume_driver", noVolumeDrivers},
	{refused, "deploy.resources.reservations.generic_resources", "ask for GPUs with gpus, and for other devices with a device block in the job file"},
	{refused, "pre_start post_start pre_stop",
		"there are no hooks inside a container: move it to the entrypoint, or to a service that others wait to complete"},
	{refused, "use_api_socket", noDockerAPI},
	{refused, "domainname", "write the whole name in hostname"},
	{refused, ".jobs", "write a service with deploy.mode: replicated-job, or a job file with a periodic block"},
}

const (
	noVolumeDrivers = "only NFS and CSI plugins are mounted: run a plugin with the driver's name, or mount the storage on a node, " +
		"offer it with steppe volume register, and write external: true"
	noDockerAPI = "nodes have no Docker API: delete it; the ingress serves Traefik's labels, and Prometheus finds services with nomad_sd_configs"
	ofService   = ".services.*."
)

// ruleTable indexes the rules by field path. A nil entry marks a path whose children have rules.
var ruleTable = sync.OnceValue(func() map[string]*rule {
	table := map[string]*rule{}
	for i := range rules {
		for field := range strings.FieldsSeq(rules[i].fields) {
			if field[0] != '.' {
				field = ofService + field
			}
			for table[field] = &rules[i]; field != ""; table[field] = nil {
				field = field[:strings.LastIndexByte(field, '.')]
			}
		}
	}
	return table
})

// review adds a note for each unmapped field below path.
func (p *project) review(path []string, pattern string, value any) {
	children, _ := value.(map[string]any)
	if list, ok := value.([]any); ok {
		children = map[string]any{}
		for i, v := range list {
			children[strconv.Itoa(i)] = v
		}
	}
	for _, name := range keys(children) {
		below, key := append(slices.Clone(path), name), pattern+"."+name
		r, known := ruleTable()[key]
		if !known {
			key = pattern + ".*"
			r, known = ruleTable()[key]
		}
		field := strings.Join(below[min(2, len(path)):], ".")
		switch off, disabled := p.DisabledServices[name]; {
		case disabled && pattern == ".services":
			p.note(p.at(below...), dropped, "its profile is off: -profile %s turns it on", strings.Join(off.Profiles, " or "))
		case pattern == ".services" && p.proxy.leftOut[name] != nil:
		case name == "#extensions", strings.HasPrefix(name, "x-") && len(path) != 1, children[name] == false, children[name] == nil:
		case !known:
			p.note(p.at(below...), refused, "%s: Steppe has nothing like it: delete it", field)
		case r == nil:
			p.review(below, key, children[name])
		case r.verdict != mapped:
			p.note(p.at(below...), r.verdict, "%s: %s", field, r.text)
		}
	}
}

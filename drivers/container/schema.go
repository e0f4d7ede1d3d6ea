package container

import (
	"context"

	"github.com/steppe-project/steppe/plugins"
)

// attributes maps the attributes of a task's config block to their types. Maps may also be written as one or more
// blocks.
var attributes = map[string]string{
	"image": "string", "command": "string", "args": "list(string)", "entrypoint": "any",
	"work_dir": "string", "working_dir": "string", "hostname": "string", "labels": "map(string)",
	"ports": "list(string)", "port_map": "map(string)", "network_mode": "string",
	"dns_servers": "list(string)", "dns_search_domains": "list(string)", "dns_options": "list(string)", "extra_hosts": "list(string)",
	"volumes": "list(string)", "tmpfs": "list(string)", "shm_size": "any", "readonly_rootfs": "bool",
	"privileged": "bool", "cap_add": "list(string)", "cap_drop": "list(string)", "security_opt": "list(string)",
	"pid_mode": "string", "ipc_mode": "string", "uts_mode": "string", "userns_mode": "string", "userns": "string", "cgroupns": "string",
	"init": "bool", "init_path": "string", "interactive": "bool", "tty": "bool", "group_add": "list(string)",
	"ulimit": "map(string)", "sysctl": "map(string)", "pids_limit": "number", "oom_score_adj": "number",
	"cpu_hard_limit": "bool", "cpu_cfs_period": "number", "cpuset_cpus": "string", "memory_hard_limit": "number",
	"force_pull": "bool", "image_pull_timeout": "string", "auth_soft_fail": "bool", "load": "string",
	"runtime": "string", "storage_opt": "map(string)", "volume_driver": "string", "isolation": "string",
	"mac_address": "string", "ipv4_address": "string", "ipv6_address": "string", "network_aliases": "list(string)",
	"advertise_ipv6_address": "bool", "disable_log_collection": "bool", "apparmor_profile": "string",
	"memory_swap": "string", "memory_reservation": "string", "memory_swappiness": "number", "socket": "string",
	"termination_log": "string", "run_as_non_root": "bool", "builder": "bool", "deployer": "bool", "env_source": "bool",
	"pause": "bool", "fs_group": "number",
}

// mountBlock is the schema of the mount and mounts blocks.
var mountBlock = map[string]*plugins.Spec{
	"type": plugins.Attr("type", "string", false), "source": plugins.Attr("source", "string", false),
	"target": plugins.Attr("target", "string", false), "destination": plugins.Attr("destination", "string", false),
	"readonly":     plugins.Attr("readonly", "bool", false),
	"bind_options": block("bind_options", attrs(map[string]string{"propagation": "string"})),
	"tmpfs_options": block("tmpfs_options", attrs(map[string]string{
		"size": "any", "mode": "number", "uid": "number", "gid": "number",
	})),
	"volume_options": block("volume_options", map[string]*plugins.Spec{
		"no_copy": plugins.Attr("no_copy", "bool", false), "labels": plugins.Attr("labels", "map(string)", false),
		"driver_config": block("driver_config", attrs(map[string]string{"name": "string", "options": "map(string)"})),
	}),
}

// TaskConfigSchema implements plugins.Driver.
func (d *Driver) TaskConfigSchema(context.Context) (*plugins.Spec, error) {
	all := attrs(attributes)
	all["image"].Attr.Required = true
	all["mount"], all["mounts"] = blocks("mount", mountBlock), blocks("mounts", mountBlock)
	all["volume_path"] = blocks("volume_path", attrs(map[string]string{
		"volume": "string", "path": "string", "destination": "string", "read_only": "bool", "files": "string", "from_image": "bool",
	}))
	all["scratch"] = blocks("scratch", attrs(map[string]string{
		"name": "string", "path": "string", "destination": "string", "read_only": "bool", "memory": "any",
	}))
	all["auth"] = block("auth", attrs(map[string]string{
		"username": "string", "password": "string", "email": "string", "server_address": "string", "tls_verify": "bool",
	}))
	all["devices"] = &plugins.Spec{Attr: &plugins.AttrSpec{Name: "devices", Type: "any"}}
	all["logging"] = block("logging", map[string]*plugins.Spec{
		"type": plugins.Attr("type", "string", false), "driver": plugins.Attr("driver", "string", false),
		"config": plugins.Attr("config", "map(string)", false), "options": plugins.Attr("options", "any", false),
	})
	all["healthchecks"] = block("healthchecks", attrs(map[string]string{"disable": "bool"}))
	return &plugins.Spec{Object: all}, nil
}

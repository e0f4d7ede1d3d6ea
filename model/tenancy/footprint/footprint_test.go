package footprint

import (
	"encoding/json"
	"strings"
	"testing"
)

func config(t *testing.T, text string) map[string]any {
	t.Helper()
	var out map[string]any
	if err := json.Unmarshal([]byte("{"+text+"}"), &out); err != nil {
		t.Fatal(err)
	}
	return out
}

// needs lists the permissions, with ~ after an optional one and ? after an uncertain one.
func needs(f Footprint) string {
	var words []string
	for _, take := range f.Takes {
		word := string(take.Needs)
		if take.Uncertain {
			word += "?"
		} else if take.Optional {
			word += "~"
		}
		words = append(words, word)
	}
	return strings.Join(words, " ")
}

func TestTakes(t *testing.T) {
	for _, c := range []struct{ driver, config, want string }{
		{"docker", `"image": "x", "privileged": false, "volumes": ["local/x:/x", "data:/d", "/anonymous", "/alloc/x:/y"], "oom_score_adj": 5`, ""},
		{"podman", `"privileged": "true"`, "allow_privileged"},
		{"docker", `"privileged": "${X}"`, "allow_privileged?"},
		{"docker", `"ipc_mode": "host", "uts_mode": "private"`, "allow_privileged"},
		{"docker", `"devices": [{"host_path": "/dev/dri/../sda"}]`, "/dev/sda"},
		{"docker", `"devices": {"host_path": "/dev/sda"}`, "/dev/sda"},
		{"container", `"devices": ["/dev/fuse:/dev/x:rw"]`, "/dev/fuse"},
		{"docker", `"volumes": ["/local/../etc:/x"]`, "volumes"},
		{"docker", `"mounts": [{"type": "bind", "source": "/etc", "bind_options": [{"propagation": "rshared"}]}]`, "volumes allow_privileged"},
		{"docker", `"cap_add": ["NET_ADMIN"]`, "cap_net_admin"},
		{"docker", `"network_mode": "host"`, "allow_host_network_admin~"},
		{"docker", `"network_mode": "host", "cap_drop": ["ALL"], "cap_add": ["CAP_NET_RAW"]`, "cap_net_raw allow_host_network_admin"},
		{"docker", `"security_opt": ["seccomp:unconfined", "no-new-privileges", "writable-cgroups"]`, "allow_privileged~ allow_privileged"},
		{"docker", `"oom_score_adj": "-1000", "ulimit": [{"nofile": "1"}, {"RLIMIT_RTPRIO": 99}]`, "allow_privileged~ allow_privileged~"},
		{"exec", `"pid_mode": "host", "ipc_mode": "${X}"`, "host_pid host_ipc?"},
		{"exec", `"cap_add": ["setuid", "chown"]`, "cap_setuid allow_root cap_chown"},
		{"exec", `"cgroup_v1_override": [{"pids": "/"}]`, "allow_privileged"},
		{"raw_exec", ``, "enabled"},
		{"qemu", `"privileged": true`, ""},
	} {
		if got := needs(Of(Task{Driver: c.driver, Config: config(t, c.config)})); got != c.want {
			t.Errorf("%s {%s} needs %q, want %q", c.driver, c.config, got, c.want)
		}
	}
	for user, want := range map[string]string{"": "", "100:100": "", "root": "allow_root",
		"00": "allow_root", "nobody:0": "allow_root", "${X}": "allow_root?"} {
		if got := needs(Of(Task{Driver: Exec, User: user})); got != want {
			t.Errorf("user %q needs %q, want %q", user, got, want)
		}
	}
	if !Of(Task{Driver: Exec, Defaults: map[string]string{"pid_mode": "host"}}).Has(Processes) {
		t.Error("the agent's default_pid_mode does not count")
	}
}

func TestMemory(t *testing.T) {
	for value, want := range map[string]int64{
		`0`: 0, `512`: 512, `"512"`: 512, `"1e3"`: 1000, `-1`: Unlimited, `"-1"`: Unlimited,
		`"${X}"`: Unlimited, `17592186044416`: Unlimited, `"1p10"`: Unlimited,
	} {
		if got := Of(Task{Driver: "docker", Config: config(t, `"memory_hard_limit": `+value)}).MemoryMB; got != want {
			t.Errorf("memory_hard_limit = %s is %d MB, want %d", value, got, want)
		}
	}
	if Of(Task{Driver: Exec, Config: config(t, `"cgroup_v1_override": {"memory": "/"}`)}).MemoryMB != Unlimited {
		t.Error("another memory group counts as limited")
	}
}

func TestPermissions(t *testing.T) {
	some := ParsePermissions(Permissions{Device("/dev/dri"), Device("/dev/ttyUSB*"), Capability("CHOWN")}.String())
	for need, want := range map[Permission]bool{
		"/dev/dri/card0": true, "/dev/ttyUSB3": true, "cap_chown": true, "/dev": false, "/dev/drift": false, Privileged: false, Root: false,
	} {
		if some.Allow(need) != want {
			t.Errorf("%s: allowed is not %v", need, want)
		}
	}
	for need, want := range map[Permission]bool{"/dev/sda": true, HostPID: true, Root: true, Volumes: false, "cap_sys_admin": false} {
		if (Permissions{Privileged}).Allow(need) != want {
			t.Errorf("%s with allow_privileged: allowed is not %v", need, want)
		}
	}
}

package container

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/plugins"
)

// defaultDriver returns a driver with the default settings, plus those in more.
func defaultDriver(t *testing.T, more map[string]any) *Driver {
	d := newDriver(t, nil)
	more["data_dir"] = t.TempDir()
	configure(t, d, more)
	return d
}

func TestDefaultsRefuseTheNode(t *testing.T) {
	d := defaultDriver(t, map[string]any{"allow_devices": []string{"/dev/ze*"}})
	for _, c := range []struct {
		setting string
		value   any
		want    string
	}{
		{"devices", []string{"/dev/full:/dev/x"}, `allow_devices = ["/dev/full"]`},
		{"devices", []any{map[string]any{"host_path": "/dev/zero/../full"}}, `allow_devices = ["/dev/full"]`},
		{"ipc_mode", "host", "allow_privileged = true"},
		{"cap_add", []string{"net_raw"}, "allow_host_network_admin = true"},
		{"hostname", "a\n10.0.0.1 b", "line break"},
		{"extra_hosts", []string{"a\nb:10.0.0.1"}, "line break"},
		{"dns_search_domains", []string{"a\nnameserver 10.0.0.1"}, "line break"},
		{"pid_mode", "host", "allow_privileged = true"},
	} {
		_, _, err := d.StartTask(t.Context(), task(t, d, sh("echo runs", c.setting, c.value)))
		if err == nil || !strings.Contains(err.Error(), c.setting) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s = %v: got %v, want %q", c.setting, c.value, err, c.want)
		}
	}
	want(t, d, task(t, d, sh("test -c /dev/x && echo runs", "devices", []string{"/dev/zero:/dev/x"})), "runs")
}

// planned is the container that a task would get.
func planned(t *testing.T, d *Driver, c *plugins.TaskConfig) *planner {
	t.Helper()
	conf, images, _ := d.settings()
	config, err := parseTask(c.Msgpack)
	if err != nil {
		t.Fatal(err)
	}
	img, _ := images.Find(config.image)
	p := &planner{conf: conf, appArmor: d.appArmor, c: c, t: config, image: img, plan: d.NewPlan(c, false)}
	if err := p.make(d); err != nil {
		t.Fatal(err)
	}
	return p
}

func TestDefaultsWithhold(t *testing.T) {
	d := defaultDriver(t, map[string]any{"pids_limit": 50})
	greedy := sh("true", "pids_limit", -1, "oom_score_adj", -1000, "memory_hard_limit", -1, "ulimit",
		map[string]any{"rtprio": "0"}, "security_opt", []string{"seccomp=unconfined"})
	c := task(t, d, greedy)
	c.Resources.MemoryMaxMB = c.Resources.MemoryMB
	p := planned(t, d, c)
	cfg := p.spec.Config
	for what, limited := range map[string]bool{
		"net_raw":       !strings.Contains(strings.Join(cfg.Capabilities.Bounding, " "), "NET_RAW"),
		"processes":     cfg.Cgroups.PidsLimit != nil && *cfg.Cgroups.PidsLimit == 50,
		"memory":        cfg.Cgroups.Memory == 64<<20,
		"oom_score_adj": p.plan.Shim.OOMScoreAdj == nil,
		"rtprio":        len(cfg.Rlimits) == 0,
		"seccomp":       !p.t.unfiltered,
	} {
		if !limited {
			t.Errorf("%s is not limited", what)
		}
	}
}

func TestOrdinaryContainer(t *testing.T) {
	d := defaultDriver(t, map[string]any{})
	cfg := planned(t, d, task(t, d, sh("true", "network_mode", "none"))).spec.Config
	if !strings.Contains(strings.Join(cfg.Capabilities.Bounding, " "), "NET_RAW") {
		t.Error("it lacks net_raw for ping")
	}
	if limit := cfg.Cgroups.PidsLimit; d.Tree().LimitsProcesses() && (limit == nil || *limit < 256) {
		t.Errorf("its limit of processes is %v", limit)
	}
}

package admit

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

func jobWith(driver, setting string, value any) *model.Job {
	j := web()
	t := j.TaskGroups[0].Tasks[0]
	t.Driver = driver
	t.Config = map[string]any{setting: value}
	t.Resources.MemoryMB = 32
	return j
}

// bounded is a stage whose default namespace has rules.
func bounded(ns tenancy.Namespace) *stage {
	s := shared()
	s.Must(&fsm.UpsertQuota{Quota: &tenancy.Quota{Name: "q", Limits: []*tenancy.Limit{{Region: "global", RegionLimit: &tenancy.Resources{MemoryMaxMB: 100}}}}})
	ns.Name = model.DefaultNamespace
	s.Must(&fsm.UpsertNamespace{Namespace: &ns})
	return s
}

func withPorts(static, node int) *model.Job {
	j := web()
	g := j.TaskGroups[0]
	g.Networks = []*model.NetworkResource{{ReservedPorts: []model.Port{{Label: "http", Value: static}}}}
	g.Services = []*model.Service{{Name: "web", PortLabel: "http", NodePort: node}}
	return j
}

func TestRulesSeeIntoTheConfig(t *testing.T) {
	noHost := tenancy.Namespace{Capabilities: &tenancy.Capabilities{DisabledNetworkModes: []string{"host"}}}
	noDocker := tenancy.Namespace{Capabilities: &tenancy.Capabilities{DisabledTaskDrivers: []string{"docker"}}}
	ports := tenancy.Namespace{Capabilities: &tenancy.Capabilities{StaticPorts: "80, 8000-8100", NodePorts: "22"}}
	noPorts := tenancy.Namespace{Capabilities: &tenancy.Capabilities{NodePorts: "none"}}
	quota := tenancy.Namespace{Quota: "q"}
	bridged := jobWith("docker", "network_mode", "host")
	bridged.TaskGroups[0].Networks = []*model.NetworkResource{{Mode: "bridge"}}
	for _, c := range []struct {
		ns      tenancy.Namespace
		job     *model.Job
		refusal string
	}{
		{noHost, jobWith("docker", "image", "x"), ""},
		{noHost, bridged, `(network_mode = "host")`},
		{noHost, jobWith("podman", "network_mode", "${meta.net}"), `network mode "host"`},
		{noHost, jobWith("exec", "command", "x"), "its group has no network"},
		{noDocker, jobWith("podman", "image", "x"), `driver "podman"`},
		{quota, jobWith("docker", "memory_hard_limit", 100), ""},
		{quota, jobWith("docker", "memory_hard_limit", "101"), "memory_max 101 MB"},
		{quota, jobWith("docker", "memory_hard_limit", -1), "no fixed memory limit (memory_hard_limit = -1)"},
		{quota, jobWith("exec", "cgroup_v1_override", map[string]any{"memory": "/"}), "cgroup_v1_override"},
		{tenancy.Namespace{}, jobWith("docker", "memory_hard_limit", -1), ""},
		{ports, withPorts(8100, 22), ""},
		{ports, withPorts(443, 22), "static port 443"},
		{ports, withPorts(80, 8080), "node port 8080"},
		{noPorts, withPorts(80, 8080), "node port 8080"},
		{tenancy.Namespace{}, withPorts(80, 30080), ""},
		{tenancy.Namespace{}, withPorts(80, 22), "kept for ssh"},
		{tenancy.Namespace{}, withPorts(80, 4647), "kept for the agent"},
		{tenancy.Namespace{}, withPorts(80, 25000), "kept for dynamic ports"},
	} {
		_, err := msg.JobRegister.Call(t.Context(), bounded(c.ns).call, &msg.JobRegisterRequest{Job: c.job})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%v: got %v, want %q", c.job.TaskGroups[0].Tasks[0].Config, err, c.refusal)
		}
	}
}

func TestPortRulesAreChecked(t *testing.T) {
	for list, want := range map[string]string{"90-80": "no port or range", "http": "no port or range"} {
		ns := &tenancy.Namespace{Name: "n", Capabilities: &tenancy.Capabilities{StaticPorts: list}}
		err := second(msg.NamespaceUpsert.Call(t.Context(), shared().call, &msg.NamespaceUpsertRequest{Tenant: ns}))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
	}
}

func TestNodePortOfARunningAllocation(t *testing.T) {
	s := bounded(tenancy.Namespace{})
	txn := s.Store.Begin(s.Store.Snapshot().Index() + 1)
	txn.Put(&model.Allocation{
		ID: "a", Namespace: "other", JobID: "web", Job: web(), TaskGroup: "g", DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
		AllocatedResources: &model.AllocatedResources{Shared: model.AllocatedSharedResources{Ports: []model.PortMapping{{Value: 31000}}}},
	})
	if err := checkNodePorts(&txn.Snapshot, withPorts(80, 31000)); err == nil || !strings.Contains(err.Error(), "dynamic port") {
		t.Error(err)
	}
	if err := checkNodePorts(&txn.Snapshot, withPorts(80, 31001)); err != nil {
		t.Error(err)
	}
}

func TestWarningsAboutTheBoundary(t *testing.T) {
	periodic := jobWith("exec", "pid_mode", "host")
	periodic.Type = model.JobTypeBatch
	periodic.Update = nil
	periodic.TaskGroups[0].Update = nil
	periodic.TaskGroups[0].Migrate = nil
	periodic.Periodic = &model.PeriodicConfig{Enabled: true, SpecType: "cron", Spec: "@daily"}
	for name, c := range map[string]struct {
		job  *model.Job
		want string
	}{
		"periodic":  {periodic, `cannot be placed with pid_mode = "host": no node has plugin "exec"`},
		"processes": {jobWith("docker", "pids_limit", 20000), "at most 8192 processes despite pids_limit = 20000"},
		"seccomp":   {jobWith("docker", "security_opt", []string{"seccomp=unconfined"}), "runs without"},
		"unknown":   {jobWith("docker", "devices", []string{"${NOMAD_META_d}"}), ""},
		"exec":      {jobWith("exec", "command", "true"), ""},
	} {
		s := shared()
		s.register(t, &msg.JobRegisterRequest{Job: c.job})
		txn := s.Store.Begin(s.Store.Snapshot().Index() + 1)
		txn.Put(&model.Node{
			ID: "n", NodePool: model.DefaultNodePool,
			Drivers:    map[string]*model.DriverInfo{"exec": {Detected: true}, "docker": {Detected: true}},
			Attributes: map[string]string{"driver.exec.allows": "nothing", "driver.docker.allows": "nothing"},
		})
		if got := strings.Join(confinementWarnings(&txn.Snapshot, c.job), "\n"); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestUserNamespaceThatCannotStartIsRefused(t *testing.T) {
	type config = map[string]any
	s := newStage()
	for _, c := range []struct {
		user   string
		config config
		want   string
	}{
		{"65535:65535", config{"userns": true}, "<nil>"},
		{"100000", config{"userns_mode": "${meta.mode}"}, "<nil>"},
		{"100000", config{"userns": true}, "the user or group 100000"},
		{"app:65536", config{"userns": true}, "the user or group 65536"},
		{"", config{"userns": true, "group_add": []any{"70000"}}, "the user or group 70000"},
		{"", config{"userns": true, "fs_group": 2e9}, "the user or group 2000000000"},
		{"", config{"userns": true, "userns_mode": "host"}, "contradicts"},
		{"", config{"userns": "yes"}, "not supported"},
	} {
		job := jobWith("docker", "image", "x")
		job.TaskGroups[0].Tasks[0].User, job.TaskGroups[0].Tasks[0].Config = c.user, c.config
		if _, err := msg.JobRegister.Call(t.Context(), s.call, &msg.JobRegisterRequest{Job: job}); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("user %q with %v: got %v, want %s", c.user, c.config, err, c.want)
		}
	}
}

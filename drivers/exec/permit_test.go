package exec

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
)

func TestDefaultsRefuseTheNode(t *testing.T) {
	closed := newDriver(t, nil)
	for _, c := range []struct {
		user, setting string
		value         any
		needs         string
	}{
		{"", "pid_mode", "host", "allow_privileged"},
		{"", "ipc_mode", "host", "allow_privileged"},
		{"", "cgroup_v1_override", map[string]any{"memory": "/"}, "allow_privileged"},
		{"", "cap_add", []any{"dac_override"}, "allow_root"},
		{"root", "work_dir", "/", "allow_root"},
		{"nobody:0", "work_dir", "/", "allow_root"},
	} {
		config := task(t, with(sh("true"), c.setting, c.value))
		config.User = c.user
		if _, _, err := closed.StartTask(t.Context(), config); err == nil || !strings.Contains(err.Error(), c.needs+" = true") {
			t.Errorf("%+v: %v", c, err)
		}
		p := &planner{conf: newDriver(t, map[string]any{c.needs: true}).settings(), c: config}
		if _, err := p.permit(); err != nil {
			t.Errorf("%+v with %s: %v", c, c.needs, err)
		}
	}
}

func TestAgentLimitsProcesses(t *testing.T) {
	d := newDriver(t, map[string]any{"pids_limit": 10})
	c := task(t, with(sh("for i in $(seq 20); do sleep 5 & done"), "pids_limit", 1000))
	if exit, _ := run(t, d, c); exit.ExitCode == 0 {
		t.Error("the task lifted the agent's limit")
	}
}

func TestClosedToOthers(t *testing.T) {
	dir := t.TempDir()
	for name, mode := range map[string]os.FileMode{"open": 0o644, "key": 0o600, "group": 0o640} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, nil, mode); err != nil || os.Chmod(file, mode) != nil || os.Chmod(dir, 0o755) != nil {
			t.Fatal(file, err)
		}
	}
	owner := &tasks.User{Credential: shim.Credential{UID: uint32(os.Getuid()), GID: 54321}}
	if got := closedToOthers(owner, []string{dir}); !slices.Equal(got, []string{dir + "/group", dir + "/key"}) {
		t.Errorf("masked for the owner: %v", got)
	}
	if got := closedToOthers(&tasks.User{Credential: shim.Credential{UID: 54321, GID: 54321}}, []string{dir}); got != nil {
		t.Errorf("masked for a stranger: %v", got)
	}
}

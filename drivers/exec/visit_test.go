package exec

import (
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

func TestExecOverridesAndChildren(t *testing.T) {
	d := newDriver(t, map[string]any{"denied_host_uids": "0"})
	c := task(t, sh("exec sleep 1000"))
	start(t, d, c)
	var out strings.Builder
	opts := &plugins.ExecOptions{Command: []string{"sh", "-c", "echo $(id -u) $PWD $COLOR"}, User: "77",
		WorkDir: "/etc", Env: map[string]string{"COLOR": "red"}, Stdout: &out}
	if _, err := d.ExecTaskStreaming(t.Context(), c.ID, opts); err != nil || out.String() != "77 /etc red\n" {
		t.Errorf("%q, %v", &out, err)
	}
	opts.User = "root"
	if _, err := d.ExecTaskStreaming(t.Context(), c.ID, opts); err == nil || !strings.Contains(err.Error(), "denied") {
		t.Errorf("a denied user: %v", err)
	}
	// Each child is replaced when it ends, and one is in a session of its own.
	script := "while :; do setsid sleep 777 | sleep 777; done"
	if _, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", script}, 300*time.Millisecond); err == nil {
		t.Fatal("it has not timed out")
	}
	eventually(t, "the children's end", func() bool {
		r, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", "cat /proc/[0-9]*/cmdline"}, patience)
		return err == nil && strings.Contains(string(r.Stdout), "1000") && !strings.Contains(string(r.Stdout), "777")
	})
}

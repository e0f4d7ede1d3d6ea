package container

import (
	"context"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
)

func TestExecOverrides(t *testing.T) {
	d := newDriver(t, func(c *image.Config) { c.User = "app" })
	c := task(t, d, sh("exec sleep 1000", "security_opt", []string{"no-new-privileges"}))
	start(t, d, c)
	exec := func(o plugins.ExecOptions, script string) (string, error) {
		var out strings.Builder
		o.Command, o.Stdout = []string{"sh", "-c", script}, &out
		_, err := d.ExecTaskStreaming(t.Context(), c.ID, &o)
		return out.String(), err
	}
	got, err := exec(plugins.ExecOptions{User: "root", WorkDir: "/etc", Env: map[string]string{"COLOR": "red"}},
		`echo $(id -u) $HOME $PWD $COLOR; grep -c 'CapEff:.0*$' /proc/self/status`)
	if want := "0 /root /etc red\n0\n"; err != nil || got != want {
		t.Errorf("%q, %v; want %q", got, err, want)
	}
	if got, err := exec(plugins.ExecOptions{User: "77:88"}, "echo $(id -u) $(id -g) $COLOR"); err != nil || got != "77 88 blue\n" {
		t.Errorf("%q, %v", got, err)
	}
	if _, err := exec(plugins.ExecOptions{User: "absent"}, "true"); err == nil || !strings.Contains(err.Error(), `"absent"`) {
		t.Errorf("an unknown user: %v", err)
	}
}

func TestSeccompProfileOfTheNode(t *testing.T) {
	if !oci.Filtered {
		t.Skip(oci.Unfiltered)
	}
	d := newDriver(t, nil)
	defer func(dir string) { seccompProfiles = dir }(seccompProfiles)
	seccompProfiles = t.TempDir()
	const profile = `{"defaultAction":"SCMP_ACT_ALLOW","syscalls":[{"names":["mkdir","mkdirat"],"action":"SCMP_ACT_ERRNO"}]}`
	if err := os.WriteFile(seccompProfiles+"/p.json", []byte(profile), 0o600); err != nil {
		t.Fatal(err)
	}
	const script = "mkdir /x 2>/dev/null || echo denied"
	c := task(t, d, sh(script+"; exec sleep 1000", "security_opt", []string{"seccomp=localhost/p.json"}))
	start(t, d, c)
	eventually(t, "the denial", func() bool { return strings.Contains(output(c), "denied") })
	if r, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", strings.Replace(script, "/x", "/y", 1)}, patience); err != nil || len(r.Stdout) == 0 {
		t.Errorf("a command in the container does not have the profile: %+v, %v", r, err)
	}
	for file, want := range map[string]string{"none.json": "put the profile on every node", "../p.json": "is not supported"} {
		c := task(t, d, sh("true", "security_opt", []string{"seccomp=localhost/" + file}))
		if _, _, err := d.StartTask(t.Context(), c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", file, err)
		}
	}
}

// TestTimeoutEndsChildren checks that no child survives an exec timeout, not even as a zombie under a process 1
// that does not reap.
func TestTimeoutEndsChildren(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh("exec sleep 1000"))
	start(t, d, c)
	_, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", "(sleep 777; true) | grep ok || exit 1"}, 300*time.Millisecond)
	if err == nil {
		t.Fatal("it has not timed out")
	}
	r, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", "set -- /proc/[0-9]*; echo $#"}, patience)
	if err != nil || string(r.Stdout) != "2\n" {
		t.Errorf("processes: %+v, %v", r, err)
	}
}

// TestStopWhileCommandsStart stops containers while commands are being started in them, as happens to every task
// with a script check. A container cannot end before all of its processes are reaped.
func TestStopWhileCommandsStart(t *testing.T) {
	tier.CI(t)
	d := newDriver(t, nil)
	for round := range 40 {
		c := task(t, d, sh("exec sleep 1000"))
		start(t, d, c)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		var commands sync.WaitGroup
		commands.Go(func() {
			for ctx.Err() == nil {
				_, _ = d.ExecTask(ctx, c.ID, []string{"id"}, patience) // fails once the task ends
			}
		})
		time.Sleep(time.Duration(round) * 500 * time.Microsecond)
		err := d.StopTask(ctx, c.ID, 0, "SIGKILL")
		cancel()
		commands.Wait()
		if err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
	for _, p := range shim.AllProcesses() {
		if p.PPID == os.Getpid() && strings.HasPrefix(p.Name, "runc:") {
			t.Errorf("left behind: %+v", p)
		}
	}
}

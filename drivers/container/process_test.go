package container

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
)

// withProbe puts testdata/probe.c into the image as /bin/probe.
func withProbe(t *testing.T) string {
	t.Helper()
	probe := filepath.Join(os.Getenv(layerVar), "bin/probe")
	if _, err := os.Stat(probe); err == nil {
		return probe
	}
	if out, err := exec.Command("gcc", "-pthread", "-o", probe, "testdata/probe.c").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return probe
}

func probe(mode string) map[string]any {
	return map[string]any{"command": "/bin/probe", "args": []string{mode}}
}

func startReady(t *testing.T, d *Driver, c *plugins.TaskConfig) *plugins.TaskHandle {
	t.Helper()
	h := start(t, d, c)
	eventually(t, "ready", func() bool { return strings.Contains(output(c), "ready") })
	return h
}

// needSyscallFile skips the test on kernels where the shim cannot see which system call a sleeping process 1 is
// in.
func needSyscallFile(t *testing.T) {
	t.Helper()
	if _, err := os.Stat("/proc/self/syscall"); err != nil {
		tier.Excuse(t, "this kernel does not show what a process waits for")
	}
}

// TestStop gives each program an hour, so a stop that waits for the timeout fails the test.
func TestStop(t *testing.T) {
	d := newDriver(t, nil)
	withProbe(t)
	for name, tc := range map[string]struct {
		conf   map[string]any
		signal string
		code   int
	}{
		"asleep without a handler": {probe("idle"), "", 137},
		"busy without a handler":   {probe("busy"), "", 137},
		"handler comes late":       {probe("late"), "", 7},
		"sigwait":                  {probe("sigwait"), "", 7},
		"sigwait in a thread":      {probe("thread"), "", 7},
		"signalfd":                 {probe("signalfd"), "", 7},
		"real-time":                {sh(`trap 'exit 7' 37; echo ready; sleep 1000 & wait`), "SIGRTMIN+3", 7},
		"below an init":            {sh("echo ready; exec sleep 1000", "init", true), "", 143},
	} {
		c := task(t, d, tc.conf)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if tc.code == 137 || name == "handler comes late" {
				needSyscallFile(t)
			}
			startReady(t, d, c)
			go d.StopTask(t.Context(), c.ID, time.Hour, tc.signal)
			if e := wait(t, d, c.ID); e.ExitCode != tc.code {
				t.Errorf("%+v", e)
			}
		})
	}
}

// TestStopReachesOrphans: a shell ends on SIGTERM, and its child gets that signal once, and its time.
func TestStopReachesOrphans(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh(`sh -c 'n=-1; trap "echo term; n=20" TERM; echo ready; while [ $n != 0 ]; do n=$((n-1)); sleep 0.01; done; echo finished'; :`,
		"init", true))
	startReady(t, d, c)
	if err := d.StopTask(t.Context(), c.ID, time.Hour, ""); err != nil {
		t.Fatal(err)
	}
	eventually(t, "its last words", func() bool { return strings.Contains(output(c), "finished") })
	if got := output(c); got != "ready\nterm\nfinished\n" {
		t.Errorf("%q", got)
	}

	deaf := task(t, d, sh(`sh -c 'trap "" TERM; echo ready; sleep 1000'; :`, "init", true))
	startReady(t, d, deaf)
	if err := d.StopTask(t.Context(), deaf.ID, 100*time.Millisecond, ""); err != nil {
		t.Fatal(err)
	}
	if e := wait(t, d, deaf.ID); e.ExitCode != 143 {
		t.Errorf("%+v", e)
	}
	// Without a stop there is no deadline, so nothing waits.
	crashed := task(t, d, sh(`trap "" TERM; sleep 1000 & exit 3`, "init", true))
	start(t, d, crashed)
	if e := wait(t, d, crashed.ID); e.ExitCode != 3 {
		t.Errorf("%+v", e)
	}
}

// TestWaitingIsSeen: a program inside sigwait has the signal neither blocked nor caught.
func TestWaitingIsSeen(t *testing.T) {
	d := newDriver(t, nil)
	withProbe(t)
	c := task(t, d, probe("sigwait"))
	startReady(t, d, c)
	held, _ := d.Get(c.ID)
	eventually(t, "it is seen to wait", func() bool { return held.Shim.Reception(syscall.SIGTERM) == shim.Received })
}

func TestDroppedSignalIsReported(t *testing.T) {
	needSyscallFile(t)
	d := newDriver(t, nil)
	events, _ := d.TaskEvents(t.Context())
	c := task(t, d, map[string]any{"command": "sleep", "args": []string{"1000"}})
	start(t, d, c)
	held, _ := d.Get(c.ID)
	eventually(t, "it sleeps", func() bool { return held.Shim.Reception(syscall.SIGHUP) == shim.Dropped })
	if err := d.SignalTask(t.Context(), c.ID, "SIGHUP"); err != nil {
		t.Fatal(err)
	}
	wantEvent(t, events, "SIGHUP has no effect")
}

func TestIgnoredSignalGetsItsTimeout(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh(`trap '' TERM; echo ready; exec sleep 1000`))
	startReady(t, d, c)
	const timeout = 300 * time.Millisecond
	began := time.Now()
	if err := d.StopTask(t.Context(), c.ID, timeout, ""); err != nil || time.Since(began) < timeout {
		t.Errorf("%v after %v", err, time.Since(began))
	}
}

// TestProcessOne: with and without an init, /proc/1 leads to the logs and the environment,
// and a signal to process 1 reaches the program.
func TestProcessOne(t *testing.T) {
	d := newDriver(t, nil)
	const script = `trap 'echo reloaded; exit 0' HUP; echo $$; echo out >/proc/1/fd/1; echo err >/proc/1/fd/2
		tr '\0' '\n' </proc/1/environ | grep -e COLOR -e ^HOME= | wc -l; sleep 1000 & kill -HUP 1; wait`
	for init, pid := range map[bool]string{false: "1", true: "2"} {
		for _, user := range []string{"root", "app"} {
			c := task(t, d, sh(script, "init", init))
			c.User = user
			want(t, d, c, pid, "out", "2", "reloaded", "err")
		}
	}
}

// TestInitIsNoWayOut checks that a task cannot escape through its init, even if it may use ptrace.
func TestInitIsNoWayOut(t *testing.T) {
	d := newDriver(t, nil)
	d.config.allowCaps = []string{oci.AllCaps}
	c := task(t, d, sh(`cat /proc/1/comm; cat /proc/1/cmdline | head -c 11; echo
		grep -E "^(CapPrm|CapBnd|NoNewPrivs|Seccomp):" /proc/1/status
		ls /proc/1/root/data/sub; ls /proc/1/cwd/alloc
		for n in mnt net ipc uts pid cgroup; do [ "$(readlink /proc/1/ns/$n)" = "$(readlink /proc/self/ns/$n)" ] || echo other $n; done
		readlink /proc/1/fd/* | grep -vE '^(pipe|socket|anon_inode):'; [ /proc/1/fd/0 -ef /dev/null ] || echo foreign input
		touch -c /proc/1/exe 2>&1 | grep -c Read-only`, "init", true, "cap_add", []string{"sys_ptrace", "dac_read_search"}))
	want(t, d, c, "steppe-init", "steppe-init", "CapPrm:\t0000000000000000", "CapBnd:\t0000000000000000",
		"NoNewPrivs:\t1", "Seccomp:\t1", "file", "data", "logs", "/dev/null", "1")
}

func TestInitReapsOrphans(t *testing.T) {
	d := newDriver(t, nil)
	script := `orphan=$(sh -c 'sleep 0 & echo $!'); while [ -e /proc/$orphan ]; do :; done; echo reaped; (setsid sleep 1000 &)`
	want(t, d, task(t, d, sh(script, "init", true)), "reaped")
}

// TestShimKilled: no init dies with the shim here, so the driver has to end the container.
func TestShimKilled(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh("sleep 1000 & echo ready; wait"))
	startReady(t, d, c)
	held, _ := d.Get(c.ID)
	syscall.Kill(held.Shim.ShimPID(), syscall.SIGKILL)
	if e := wait(t, d, c.ID); !strings.Contains(e.Err, "lost") || len(held.Scope.PIDs()) > 0 {
		t.Errorf("%+v, left: %v", e, held.Scope.PIDs())
	}
}

// TestFilter checks that the same seccomp rules apply to the task, which gets the filter in two stages, and to an
// exec command.
func TestFilter(t *testing.T) {
	if !oci.Filtered {
		t.Skip(oci.Unfiltered)
	}
	d := newDriver(t, nil)
	const rules = "unshare EPERM\nkeyctl EPERM\nclone3 ENOSYS\nadd_key EPERM\npersonality EPERM\nfuture ENOSYS\n"
	script, expected := "probe calls", rules
	if out, _ := exec.Command(withProbe(t), "calls32").Output(); string(out) == "getpid 1 unshare 0\n" { // this kernel runs them
		script, expected = script+"; probe calls32", rules+"getpid 1 unshare -1\n"
	}
	c := task(t, d, sh(script+"; echo ready; exec sleep 1000"))
	startReady(t, d, c)
	r, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", script}, patience)
	if err != nil || string(r.Stdout) != expected || output(c) != expected+"ready\n" {
		t.Errorf("the task:\n%s\nbeside it: %+v %v", output(c), r, err)
	}
	d.config.allowCaps = []string{oci.AllCaps}
	want(t, d, task(t, d, sh("probe calls | head -n 2", "cap_add", []string{"sys_admin"})), "unshare ok", "keyctl EPERM")
}

func TestAgentChangesNothingInside(t *testing.T) {
	defer syscall.Umask(syscall.Umask(0o077))
	t.Setenv("OF_THE_AGENT", "1")
	d := newDriver(t, func(c *image.Config) { c.User, c.Volumes = "app", []string{"/new"} })
	const script = "umask; echo $OF_THE_AGENT; cat /proc/self/oom_score_adj; stat -c %a / /etc/hosts /etc/hostname /etc/resolv.conf /new /made /named"
	const expected = "0022\n\n500\n755\n644\n644\n644\n755\n755\n755\n"
	c := task(t, d, sh(script+"; echo ready; exec sleep 1000", "oom_score_adj", 500, "volumes", []string{t.TempDir() + "/made:/made"},
		"mount", []map[string]any{{"source": "named", "target": "/named"}}))
	startReady(t, d, c)
	r, err := d.ExecTask(t.Context(), c.ID, []string{"sh", "-c", script}, patience)
	if err != nil || string(r.Stdout) != expected || output(c) != expected+"ready\n" {
		t.Errorf("the task:\n%s\nbeside it: %+v %v", output(c), r, err)
	}
}

func TestOddImageConfig(t *testing.T) {
	d := newDriver(t, func(c *image.Config) {
		c.Entrypoint, c.Cmd = []string{""}, []string{"sh", "-c", "pwd; echo ${BARE-unset} $SET"}
		c.Env, c.WorkingDir = []string{"BARE", "=x", "SET=1"}, "tmp"
	})
	want(t, d, task(t, d, map[string]any{}), "/tmp", "unset 1")
}

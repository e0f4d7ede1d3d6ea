package container

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/plugins"
)

// want checks that a script prints the expected lines.
func want(t *testing.T, d *Driver, c *plugins.TaskConfig, lines ...string) {
	t.Helper()
	e, out := run(t, d, c)
	if e.ExitCode != 0 || e.Err != "" {
		t.Errorf("%+v", e)
	}
	if text := strings.Join(lines, "\n") + "\n"; out != text {
		t.Errorf("got\n%s\nwant\n%s", out, text)
	}
}

func TestWhoTheTaskIs(t *testing.T) {
	d := newDriver(t, func(c *image.Config) {
		c.User = "app"
		c.WorkingDir = "/srv/new"
		c.Env = []string{"COLOR=red", "SHAPE=round"}
	})
	who := sh(`id -u; id -g; id -G; pwd; echo $COLOR $SHAPE $HOME; grep CapEff /proc/self/status`)
	want(t, d, task(t, d, who), "1234", "1235", "1235 77", "/srv/new", "blue round /home/app", "CapEff:\t0000000000000000")
	c := task(t, d, sh(`id -u; id -g; id -G; echo $$; grep -E "NoNewPrivs|Seccomp:|CapEff" /proc/self/status`, "group_add", []string{"more", "99"}))
	c.User = "0:app"
	guard := []string{"NoNewPrivs:\t0", "Seccomp:\t2"}
	if !oci.Filtered {
		guard = []string{"NoNewPrivs:\t1", "Seccomp:\t0"}
	}
	want(t, d, c, append([]string{"0", "1235", "1235 78 99", "1", "CapEff:\t00000000a80425fb"}, guard...)...)
	c = task(t, d, sh("grep -E 'Cap(Prm|Bnd)' /proc/self/status", "cap_add", []string{"CHOWN"}, "cap_drop",
		[]string{"all"}, "security_opt", []string{"no-new-privileges"}))
	c.User = "4242"
	want(t, d, c, "CapPrm:\t0000000000000000", "CapBnd:\t0000000000000001")
}

func TestKernelFiles(t *testing.T) {
	d := newDriver(t, nil)
	script := `stat -f -c %s:%b /dev/shm; touch /sys/x /proc/sys/kernel/x 2>/dev/null; cat /proc/timer_list /proc/keys 2>/dev/null | wc -c; hostname`
	lines := []string{"4096:256", "0", "named"}
	if d.Tree().Version() == cgroup.V1 {
		script += `; cat /sys/fs/cgroup/cpu/cpu.shares /sys/fs/cgroup/memory/memory.limit_in_bytes; ` +
			`mkdir /sys/fs/cgroup/memory/x 2>/dev/null && echo writable; exit 0`
		lines = append(lines, "100", fmt.Sprint(64<<20))
	}
	want(t, d, task(t, d, sh(script, "shm_size", 1<<20, "hostname", "named")), lines...)
}

func TestDefaultHostnameIsNoNumber(t *testing.T) {
	for id, want := range map[string]string{"00000000-0123-4567": "00000000-0123", "25068579-012a-4567": "25068579012a"} {
		if got := defaultHostname(id); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestNetworkFiles(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d,
		sh("echo $HOSTNAME; cat /etc/hosts | tail -n 3; cat /etc/resolv.conf /etc/hostname; ls /sys/class/net; "+
			"grep -c 'lo:' /proc/net/dev; cat /sys/class/net/lo/flags; echo x >> /etc/hosts",
			"network_mode", "none", "dns_servers", []string{"192.0.2.1"}, "dns_search_domains", []string{"a.test"},
			"extra_hosts", []string{"db:192.0.2.2", "machine:host-gateway"}))
	c.NetworkIsolation = &plugins.NetworkIsolation{Mode: plugins.NetNone, Hostname: "web", Address: "192.0.2.9",
		Labels: map[string]string{plugins.LabelGateway: "192.0.2.3"}}
	want(t, d, c, "web", "192.0.2.9 web", "192.0.2.2\tdb", "192.0.2.3\tmachine", "nameserver 192.0.2.1", "search a.test", "web", "lo", "1", "0x9")
}

func TestVolumes(t *testing.T) {
	d := newDriver(t, func(c *image.Config) { c.Volumes = []string{"/data"} })
	abs := t.TempDir()
	os.WriteFile(filepath.Join(abs, "f"), []byte("machine\n"), 0o644)
	c := task(t, d, sh(`cat /conf/f /once /named/x /data/sub/file /abs/f; stat -c %u:%g:%a /data; touch /abs/no 2>/dev/null || echo ro
		touch /made/here /all/data/there /own/x /tmpfs/y && echo ok; stat -c %a /tmpfs; ls /conf`,
		"volumes", []string{"local/conf:/conf", "/./local/once:/once:ro", "made:/made", "../alloc:/all", "/own", abs + ":/abs:ro"},
		"tmpfs", []string{"/tmpfs:size=1m,mode=700"},
		"mount", []map[string]any{{"type": "volume", "source": "kept", "target": "/named"}},
		"readonly_rootfs", true))
	own := filepath.Join(c.AllocDir, "web")
	os.MkdirAll(filepath.Join(own, "local/real"), 0o755)
	os.WriteFile(filepath.Join(own, "local/real/f"), []byte("conf\n"), 0o644)
	os.WriteFile(filepath.Join(own, "local/once"), []byte("once\n"), 0o644)
	os.Symlink("/local/real", filepath.Join(own, "local/conf")) // as the task sees it
	kept := filepath.Join(d.config.dataDir, "volumes/kept")
	os.MkdirAll(kept, 0o755)
	os.WriteFile(filepath.Join(kept, "x"), []byte("kept\n"), 0o644)
	want(t, d, c, "conf", "once", "kept", "of the image", "machine", "1234:1235:750", "ro", "ok", "700", "f")
	for _, made := range []string{"web/made/here", "alloc/data/there"} {
		if _, err := os.Stat(filepath.Join(c.AllocDir, made)); err != nil {
			t.Error(err)
		}
	}
}

func TestRefusals(t *testing.T) {
	d := newDriver(t, nil)
	strict, _ := newFake(nil)
	configure(t, strict, nil)
	bind := func(source string) map[string]any { return sh("", "volumes", []string{source + ":/x"}) }
	for _, tc := range []struct {
		d    *Driver
		conf map[string]any
		user string
		want string
	}{
		{d, sh("", "image", "other"), "", "the image is not on this machine"},
		{d, map[string]any{}, "", "says no program to run: set command"},
		{d, map[string]any{"command": "/no/such"}, "", "command not found: /no/such does not exist"},
		{d, map[string]any{"command": "nosuch"}, "", "command not found: nosuch is in no directory of PATH"},
		{d, map[string]any{"command": "/etc/passwd"}, "", "permission denied: /etc/passwd is not executable"},
		{d, sh("", "work_dir", "/etc/passwd"), "", "working directory /etc/passwd"},
		{d, sh(""), "nobody-here", `user "nobody-here" is not in the image's`},
		{d, sh("", "group_add", []string{"nogroup-here"}), "", "group_add"},
		{d, bind("../../../etc"), "", "leads out of the task's directory"},
		{d, bind("local/link"), "", "does not exist in the task's directory or volume, or a link in it leads out"},
		{d, bind("local/private"), "", "holds what is not the task's"},
		{d, bind("."), "", "holds what is not the task's"},
		{d, bind("/var/run/docker.sock"), "", "there is no Docker API"},
		{strict, bind("/etc"), "", "needs volumes { enabled = true }"},
		{strict, sh("", "privileged", true), "", "needs allow_privileged = true"},
		{strict, sh("", "pid_mode", "host"), "", "needs allow_privileged = true"},
		{strict, sh("", "cap_add", []string{"net_admin"}, "network_mode", "none"), "", `"net_admin" is not among the capabilities`},
		{d, sh("", "runtime", "runsc"), "", `runtime "runsc" is not supported`},
		{d, sh("", "logging", map[string]any{"type": "journald"}), "", "logs are files of the allocation"},
		{d, sh("", "network_mode", "weave"), "", "there are no Docker networks"},
		{d, sh("", "volume_driver", "x", "ipv4_address", "y"), "", "volume_driver is not supported: use a volume block"},
		{d, sh("", "ulimit", map[string]any{"nofiles": "1"}), "", `unknown limit "nofiles"`},
		{d, sh("", "sysctl", map[string]any{"kernel.panic": "1"}), "", "kernel.panic"},
	} {
		c := task(t, tc.d, tc.conf)
		c.User = tc.user
		os.Symlink(t.TempDir(), filepath.Join(c.AllocDir, "web/local/link"))
		os.Symlink("/private", filepath.Join(c.AllocDir, "web/local/private"))
		_, _, err := tc.d.StartTask(t.Context(), c)
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("want %q, got %v", tc.want, err)
		}
		if plugins.IsRecoverable(err) {
			t.Errorf("%q is marked recoverable", tc.want)
		}
		if left, _ := filepath.Glob("/sys/fs/cgroup/*/nomad/" + c.AllocID + "*"); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
		if left, _ := os.ReadDir(filepath.Join(c.AllocDir, "web/private/shim")); len(left) > 0 {
			t.Errorf("%s: left behind: %v", tc.want, left)
		}
	}
	if s := d.images.(*fakeStore); len(s.users) > 0 {
		t.Errorf("still used by %v", s.users)
	}
}

func TestPrivileged(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh(`grep Seccomp: /proc/self/status; ls /dev/null /dev/full; mkdir /m; mount -t tmpfs none /m && echo mounted; `+
		`mkdir /sys/fs/cgroup/freezer/x 2>/dev/null; head -c 1 /dev/zero | wc -c`, "privileged", true))
	want(t, d, c, "Seccomp:\t0", "/dev/full", "/dev/null", "mounted", "1")
}

// TestShared checks that a task's mounts below a volume with shared propagation appear on the host.
func TestShared(t *testing.T) {
	d := newDriver(t, nil)
	dir := t.TempDir()
	if err := syscall.Mount(dir, dir, "", syscall.MS_BIND, ""); err != nil {
		t.Fatal(err)
	}
	defer syscall.Unmount(dir, syscall.MNT_DETACH)
	if err := syscall.Mount("", dir, "", syscall.MS_SHARED, ""); err != nil {
		t.Fatal(err)
	}
	os.Mkdir(filepath.Join(dir, "in"), 0o755)
	c := task(t, d, sh(`mount -t tmpfs none /vol/in && touch /vol/in/seen; echo ready; exec sleep 1000`, "privileged", true))
	c.Mounts = []*plugins.Mount{{TaskPath: "/vol", HostPath: dir, PropagationMode: "bidirectional"}}
	start(t, d, c)
	eventually(t, "ready", func() bool { return strings.Contains(output(c), "ready") })
	defer syscall.Unmount(filepath.Join(dir, "in"), syscall.MNT_DETACH)
	if _, err := os.Stat(filepath.Join(dir, "in/seen")); err != nil {
		t.Error(err, output(c))
	}
}

// TestNothingMounted reruns a test with shared mount propagation, as on machines with systemd.
func TestNothingMounted(t *testing.T) {
	const nested = "STEPPE_TEST_NESTED"
	if os.Geteuid() != 0 || os.Getenv(nested) != "" {
		t.Skip("needs root, and runs others only once")
	}
	t.Setenv(nested, "1")
	self := fmt.Sprintf("/proc/%d/exe", os.Getpid())
	cmd := exec.CommandContext(t.Context(), "unshare", "-m", "--propagation", "shared", self, "-test.run", "^(TestWhoTheTaskIs|TestVolumes)$")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestLimits(t *testing.T) {
	d := newDriver(t, nil)
	most, why := highestLimit(syscall.RLIMIT_NOFILE, mayRaiseLimits())
	c := task(t, d, sh("ulimit -Sn; ulimit -Hn", "ulimit", map[string]any{"nofile": "64:" + fmt.Sprint(most+1), "core": "0"}))
	events, _ := d.TaskEvents(t.Context())
	want(t, d, c, "64", fmt.Sprint(most))
	if e := <-events; !strings.Contains(e.Message, why) {
		t.Error(e.Message)
	}
	e, _ := run(t, d, task(t, d, sh("cat /dev/zero | tail -c 1000000000")))
	if !e.OOMKilled || !strings.HasPrefix(e.Err, "out of memory: the task used its memory limit of 64 MB; the task's peak was 6") {
		t.Errorf("%+v", e)
	}
	e, _ = run(t, d, task(t, d, sh("for i in 1 2 3 4 5 6 7 8 9; do sleep 1000 & done; wait", "pids_limit", 5)))
	if e.ExitCode == 0 || !strings.Contains(e.Err, "limit on processes") {
		t.Errorf("%+v", e)
	}
}

func TestRaisedLimit(t *testing.T) {
	if most, _ := highestLimit(unix.RLIMIT_MEMLOCK, true); most != unix.RLIM_INFINITY {
		t.Errorf("with CAP_SYS_RESOURCE, memlock ends at %d", most)
	}
	d := newDriver(t, nil)
	if !mayRaiseLimits() {
		tier.Excuse(t, "needs CAP_SYS_RESOURCE")
	}
	want(t, d, task(t, d, sh("ulimit -Hl", "ulimit", map[string]any{"memlock": "-1"})), "unlimited")
}

func TestStopSignalAndExec(t *testing.T) {
	d := newDriver(t, func(c *image.Config) { c.StopSignal, c.User = "SIGUSR1", "app" })
	c := task(t, d, sh(`trap 'exit 9' USR1; echo ready; while :; do sleep 0.01; done`, "work_dir", "/tmp"))
	h := start(t, d, c)
	eventually(t, "ready", func() bool { return output(c) == "ready\n" })
	again := newDriver(t, func(c *image.Config) { c.User = "app" })
	if err := again.RecoverTask(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	r, err := again.ExecTask(t.Context(), c.ID, []string{"sh", "-c", "id -u; pwd; echo $COLOR; grep -c . /data/sub/file"}, patience)
	if err != nil || string(r.Stdout) != "1234\n/tmp\nblue\n1\n" && !strings.Contains(string(r.Stderr), "denied") {
		t.Errorf("%+v %v", r, err)
	}
	if err := again.StopTask(t.Context(), c.ID, patience, ""); err != nil {
		t.Error(err)
	}
	if e := wait(t, d, c.ID); e.ExitCode != 9 {
		t.Errorf("%+v", e)
	}
}

func TestPull(t *testing.T) {
	d := newDriver(t, nil)
	s := d.images.(*fakeStore)
	var seen []plugins.ImageProgress
	report := func(p plugins.ImageProgress) { seen = append(seen, p) }
	c := task(t, d, sh("", "image", "test:7", "force_pull", true, "auth", map[string]any{"username": "u", "password": "p"}, "auth_soft_fail", true))
	i, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: c}, report)
	if err != nil || i.Digest != "sha256:0123" || len(seen) != 1 || len(s.pulls) != 2 || !s.pulls[0].Fresh || s.pulls[1].Auth != nil {
		t.Errorf("%+v %v %+v %+v", i, err, seen, s.pulls)
	}
	// The registry does not answer for "latest". A task falls back to the local image, but an operator's pull
	// fails.
	latest := task(t, d, sh("", "image", "test"))
	if _, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: latest}, nil); err == nil {
		t.Error("a task took the node's copy, which does not serve its namespace")
	}
	d.images.(*fakeStore).image.Loaded = true // such an image serves all
	if _, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: latest}, nil); err != nil {
		t.Error(err)
	}
	if _, err := d.PullImage(t.Context(), &plugins.ImagePull{Ref: "test"}, nil); err == nil {
		t.Error("a pull that did not happen is reported as done")
	}
	if p, err := d.PruneImages(t.Context(), &plugins.ImagePrune{}); err != nil || p.Freed != 5 || len(p.Images) != 1 {
		t.Errorf("%+v %v", p, err)
	}
}

func TestLifecycle(t *testing.T) {
	d := newDriver(t, nil)
	if err := d.Init(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := d.Shutdown(ctx); err != nil || ctx.Err() != nil {
		t.Error(err, ctx.Err())
	}
	f, _ := d.Fingerprint(t.Context())
	if got := <-f; got.Attributes["driver.docker"].Bool == nil || got.Attributes["driver.podman"].Bool == nil || got.Health != plugins.Healthy {
		t.Errorf("%+v", got)
	}
}

// BenchmarkStart starts containers of a cached image one after the other, and gives the
// median besides the mean.
func BenchmarkStart(b *testing.B) {
	d := newDriver(b, nil)
	var took []time.Duration
	for b.Loop() {
		b.StopTimer()
		c := task(b, d, map[string]any{"command": "/bin/id"})
		b.StartTimer()
		began := time.Now()
		if _, _, err := d.StartTask(b.Context(), c); err != nil {
			b.Fatal(err)
		}
		took = append(took, time.Since(began))
		b.StopTimer()
		d.WaitTask(b.Context(), c.ID)
		if err := d.DestroyTask(b.Context(), c.ID, true); err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
	}
	slices.Sort(took)
	b.ReportMetric(float64(took[len(took)/2].Microseconds())/1000, "p50-ms")
}

// BenchmarkHundred starts 100 containers, 8 at a time.
func BenchmarkHundred(b *testing.B) {
	d := newDriver(b, nil)
	for b.Loop() {
		b.StopTimer()
		all := make([]*plugins.TaskConfig, 100)
		for n := range all {
			all[n] = task(b, d, map[string]any{"command": "/bin/sleep", "args": []string{"1000"}})
		}
		b.StartTimer()
		var group errgroup.Group
		group.SetLimit(8)
		for _, c := range all {
			group.Go(func() error {
				_, _, err := d.StartTask(b.Context(), c)
				return err
			})
		}
		if err := group.Wait(); err != nil {
			b.Fatal(err)
		}
		b.StopTimer()
		b.ReportMetric(ownMemory(b, d, all), "KiB-PSS/container")
		for _, c := range all {
			if err := d.DestroyTask(b.Context(), c.ID, true); err != nil {
				b.Fatal(err)
			}
		}
		b.StartTimer()
	}
}

// ownMemory is what Steppe's own processes take for each container.
func ownMemory(b *testing.B, d *Driver, all []*plugins.TaskConfig) float64 {
	sum := 0
	for _, c := range all {
		t, err := d.Get(c.ID)
		if err != nil {
			b.Fatal(err)
		}
		for _, pid := range append(t.Scope.PIDs(), t.Shim.ShimPID()) {
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
			for line := range strings.Lines(string(text)) {
				if f := strings.Fields(line); pid != t.Shim.PID() && f[0] == "Pss:" {
					kib, _ := strconv.Atoi(f[1])
					sum += kib
				}
			}
		}
	}
	return float64(sum) / float64(len(all))
}

// TestNameServers: a task's own servers win over its network's.
func TestNameServers(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh("cat /etc/resolv.conf", "dns_servers", []string{"192.0.2.1"}))
	c.DNS = &plugins.DNSConfig{Servers: []string{plugins.BridgeResolver}}
	want(t, d, c, "nameserver 192.0.2.1")
}

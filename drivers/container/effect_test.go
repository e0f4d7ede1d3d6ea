package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/container/image/registry"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
)

// effect is a task's config, with what its script prints and a part of the event that it causes.
type effect struct {
	conf         map[string]any
	prints, says string
}

// cgroupFile reads a limit of the task by its names in cgroup v2 and v1.
func cgroupFile(v2, v1 string) string {
	return fmt.Sprintf("cd /sys/fs/cgroup; cat %s %s 2>/dev/null | tr -d '\\n'", v2, v1)
}

func effects() []effect {
	type block = map[string]any
	sameAsHost := func(kind string) string {
		own, _ := os.Readlink("/proc/self/ns/" + kind)
		return fmt.Sprintf(`[ "$(readlink /proc/self/ns/%s)" = "%s" ] && echo host`, kind, own)
	}
	const status, caps = "cat /proc/self/status | grep ", "CapBnd:\t00000000"
	return []effect{
		{block{"entrypoint": []string{"sh", "-c", "echo $0"}, "args": []string{"given"}}, "given", ""},
		{sh("cat /proc/self/timerslack_ns; test -e /proc/$$/fd/3 || echo closed"), "50000\nclosed", ""}, // nothing of the launcher's stays
		{sh("test -e /sys/fs || echo covered", "tmpfs", []string{"/sys"}), "covered", ""},
		{sh("pwd", "work_dir", "/tmp"), "/tmp", ""},
		{sh("pwd", "working_dir", "/tmp"), "/tmp", ""},
		{sh("hostname", "hostname", "named"), "named", ""},
		{sh(sameAsHost("net")+" || echo own", "network_mode", "none"), "own", ""},
		{sh("cat /etc/resolv.conf", "dns_servers", []string{"192.0.2.1"}, "dns_search_domains", []string{"a.test"}, "dns_options", []string{"ndots:3"}),
			"nameserver 192.0.2.1\nsearch a.test\noptions ndots:3", ""},
		{sh("tail -n 1 /etc/hosts", "extra_hosts", []string{"db:192.0.2.2", "sql:192.0.2.2"}), "192.0.2.2\tdb\tsql\n", ""},
		{sh("touch /s/b/f; stat -c %g /s/b/f; ls /b; touch /b/x 2>/dev/null || echo closed", "fs_group", 2000000000, "scratch", []block{
			{"name": "a", "path": "b", "destination": "/b", "read_only": true}, {"name": "a", "destination": "/s"},
		}), "2000000000\nf\nclosed", ""},
		{sh("echo $(($(stat -f -c '%b*%S' /dev/shm)))", "shm_size", "2m"), "2097152", ""},
		{sh("touch /x 2>&1", "readonly_rootfs", true), "Read-only", ""},
		{sh(status+"CapBnd", "cap_drop", []string{"ALL"}, "cap_add", []string{"KILL"}), caps + "00000020", ""},
		{sh(status+"CapBnd", "cap_drop", []string{"chown"}), caps + "a80425fa", ""},
		{sh(status+"NoNewPrivs", "security_opt", []string{"no-new-privileges:true"}), "1", ""},
		{sh(status+"Seccomp:", "security_opt", []string{"seccomp=unconfined"}), "0", ""},
		{sh("grep -q ' /proc/sys ' /proc/mounts || echo open", "security_opt", []string{"systempaths=unconfined"}), "open", ""},
		{sh("grep -q ' cgroup2* ro' /proc/mounts || echo writable", "security_opt", []string{"writable-cgroups=true"}), "writable", ""},
		{sh(sameAsHost("pid"), "pid_mode", "host", "init", true), "host", "init has no effect"},
		{sh(sameAsHost("ipc"), "ipc_mode", "host", "shm_size", 1), "host", "shm_size has no effect"},
		{sh("grep -q /dev/shm /proc/mounts || echo none", "ipc_mode", "none"), "none", ""},
		{sh(sameAsHost("uts"), "uts_mode", "host"), "host", ""},
		{sh(sameAsHost("cgroup"), "cgroupns", "host"), "host", ""},
		{sh("echo pid $$", "init", true), "pid 2", ""},
		{sh("timeout 0.05 cat; echo $?", "interactive", true), "124", ""},
		{sh("tty; echo $TERM >/dev/tty; echo last >&2", "tty", true, "init", true), "/dev/pts/0\r\nxterm\r\nlast\r\n", ""},
		{sh("echo $(grep Groups: /proc/self/status)", "group_add", []string{"more"}), "Groups: 0 78", ""},
		{sh("id -G", "group_add", []string{"more"}), "0 78", ""},
		{sh("ulimit -n", "ulimit", block{"nofile": "99"}), "99", ""},
		{sh("cat /proc/sys/kernel/msgmax", "sysctl", block{"kernel.msgmax": "4321"}), "4321", ""},
		{sh("cat /proc/self/oom_score_adj", "oom_score_adj", 321), "321", ""},
		{sh(cgroupFile("pids.max", "pids/pids.max"), "pids_limit", 33), "33", ""},
		{sh(cgroupFile("memory.max", "memory/memory.limit_in_bytes"), "memory_hard_limit", 128), "134217728", ""},
		{sh(cgroupFile("memory.max", "memory/memory.limit_in_bytes"), "memory_hard_limit", 32), "33554432", ""},
		{sh("", "cpu_cfs_period", 50000), "", "cpu_cfs_period has no effect"},
		{sh("stat -c %t:%T /dev/x", "devices", []string{"/dev/zero:/dev/x:r"}), "1:5", ""},
		{sh("echo why >/dev/termination-log", "termination_log", "/dev/termination-log"), "", "Termination message: why"},
		{sh("", "logging", block{"type": "local", "config": block{"max-size": "1m"}}), "", "its options have no effect"},
		{sh("", "logging", block{"driver": "local", "options": block{"max-size": "1m"}}), "", "its options have no effect"},
		{sh("", "auth", block{"tls_verify": false}), "", "auth.tls_verify has no effect"},
		{sh("", "mount", []block{{"target": "/m", "volume_options": block{"labels": block{"a": "b"}}}}), "", "volume_options.labels has no effect"},
		{sh("", "tmpfs", []string{"/m:shared"}), "", "its propagation has no effect"},
	}
}

func TestEffects(t *testing.T) {
	d := newDriver(t, func(c *image.Config) { c.Cmd = []string{"never"} })
	events, _ := d.TaskEvents(t.Context())
	for _, e := range effects() {
		if _, out := run(t, d, task(t, d, e.conf)); !strings.Contains(out, e.prints) {
			t.Errorf("%v printed %q, want %q", e.conf, out, e.prints)
		}
		if e.says != "" {
			wantEvent(t, events, e.says)
		}
	}
}

func TestEmptyEntrypoint(t *testing.T) {
	d := newDriver(t, func(c *image.Config) { c.Entrypoint = []string{"/no/such"} })
	want(t, d, task(t, d, sh("echo alone", "entrypoint", []string{""})), "alone")
}

func TestRunAsNonRoot(t *testing.T) {
	d := newDriver(t, nil)
	_, _, err := d.StartTask(t.Context(), task(t, d, sh("", "run_as_non_root", true)))
	if err == nil || !strings.Contains(err.Error(), "would run as root") {
		t.Errorf("with an image without a user: got %v, want a refusal", err)
	}
	d = newDriver(t, func(c *image.Config) { c.User = "1000" })
	want(t, d, task(t, d, sh("id -u", "run_as_non_root", true)), "1000")
}

// A builder installs packet filters, which must never be the machine's.
func TestBuilderNeedsItsOwnNetwork(t *testing.T) {
	d := newDriver(t, nil)
	_, _, err := d.StartTask(t.Context(), task(t, d, sh("", "builder", true)))
	if err == nil || !strings.Contains(err.Error(), "a network of its own") {
		t.Errorf("on the machine's network: got %v, want a refusal", err)
	}
}

// A deployer has the agent's own program mounted, which no job may be able to write.
func TestDeployerTakesNoSettings(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh("id", "deployer", true))
	conf, _, _ := d.settings()
	conf.dataDir = t.TempDir()
	for want, plan := range map[string]func(*planner, *Driver) error{
		"/steppe __git": (*planner).planDeployer, "/steppe __pause": func(p *planner, d *Driver) error { return p.planOwn(d, entry.PauseArg) },
	} {
		p := &planner{conf: conf, appArmor: d.appArmor, c: c, t: &taskConfig{privileged: true, command: "sh"}, plan: d.NewPlan(c, false)}
		if err := plan(p, d); err != nil {
			t.Fatal(err)
		}
		if s := p.spec; strings.Join(s.Args, " ") != want || !s.Image.NonRoot || !s.Config.NoNewPrivileges || len(s.Config.Capabilities.Bounding) > 0 {
			t.Errorf("got %v with %+v, want Steppe without privileges", s.Args, s.Config.Capabilities)
		}
	}
}

// The script env-source.txtar shows what the program does with the command's output.
func TestEnvSourceWrapsTheCommand(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh("id", "env_source", true))
	parsed, err := parseTask(c.Msgpack)
	if err != nil {
		t.Fatal(err)
	}
	conf, _, _ := d.settings()
	p := &planner{conf: conf, appArmor: d.appArmor, c: c, t: parsed, plan: d.NewPlan(c, false), image: &image.Image{Layers: []string{t.TempDir()}}}
	if err := p.make(d); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(p.spec.Args, " "); got != "/.steppe __source /bin/sh -c id" {
		t.Errorf("the task runs %q", got)
	}
	isProgram := func(m *configs.Mount) bool { return m.Destination == "/.steppe" && m.Flags&unix.MS_RDONLY != 0 }
	if !slices.ContainsFunc(p.own, isProgram) {
		t.Error("the program is not mounted read-only")
	}
}

func TestNoLogs(t *testing.T) {
	d := newDriver(t, nil)
	for _, conf := range []map[string]any{
		sh("echo text", "disable_log_collection", true),
		sh("head -c 100000 /dev/zero", "logging", map[string]any{"type": "none"}, "tty", true),
	} {
		if e, out := run(t, d, task(t, d, conf)); e.ExitCode != 0 || out != "" {
			t.Errorf("%v: %+v %q", conf, e, out)
		}
	}
}

func TestProcessorLimits(t *testing.T) {
	d := newDriver(t, nil)
	c := task(t, d, sh(cgroupFile("cpu.max", "cpu/cpu.cfs_quota_us cpu/cpu.cfs_period_us"), "cpu_hard_limit", true, "cpu_cfs_period", 50000))
	c.Resources.Linux = &plugins.LinuxResources{PercentTicks: 0.5}
	if _, out := run(t, d, c); !strings.HasSuffix(out, "50000") || strings.HasPrefix(out, "max") || strings.HasPrefix(out, "-1") {
		t.Errorf("quota and period: %q", out)
	}
	controllers, _ := os.ReadFile("/sys/fs/cgroup/cgroup.controllers")
	if d.Tree().Version() == cgroup.V1 || strings.Contains(string(controllers), "cpuset") {
		want(t, d, task(t, d, sh("nproc", "cpuset_cpus", "0")), "1")
	}
}

func TestOutOfMemoryNamesTheHardLimit(t *testing.T) {
	d := newDriver(t, nil)
	e, _ := run(t, d, task(t, d, sh("exec tail /dev/zero", "memory_hard_limit", 32)))
	if !e.OOMKilled || e.ExitCode != 137 || !strings.Contains(e.Err, "limit of 32 MB;") {
		t.Errorf("%+v", e)
	}
}

func TestPrivilegedOptionsNeedTheOperator(t *testing.T) {
	d := newDriver(t, nil)
	d.config.privileged, d.config.allowCaps = false, oci.DefaultCaps
	events, _ := d.TaskEvents(t.Context())
	want(t, d, task(t, d, sh("grep -c ' /proc/sys ' /proc/mounts", "security_opt", []string{"systempaths=unconfined"})), "1")
	wantEvent(t, events, "needs allow_privileged")
	_, _, err := d.StartTask(t.Context(), task(t, d, sh("", "security_opt", []string{"writable-cgroups=true"})))
	if err == nil || !strings.Contains(err.Error(), "needs allow_privileged") {
		t.Error(err)
	}
}

// TestForcePullAsksAtEachStart checks that force_pull asks the registry, unless the agent has chosen a digest.
func TestForcePullAsksAtEachStart(t *testing.T) {
	d := newDriver(t, nil)
	s := d.images.(*fakeStore)
	for n, digest := range []string{"", "sha256:0123"} {
		_, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: task(t, d, sh("", "force_pull", true)), Digest: digest}, nil)
		if r := s.pulls[n]; err != nil || r.Fresh != (digest == "") || r.Digest != digest {
			t.Errorf("with the digest %q: %+v %v", digest, r, err)
		}
	}
}

// limitedStore has a registry whose rate limit is reached.
type limitedStore struct{ store }

func (limitedStore) Pull(context.Context, image.Request, func(image.Progress)) (*image.Image, error) {
	return nil, &registry.Error{Kind: registry.Limited}
}

func TestRateLimitTakesTheNodesCopy(t *testing.T) {
	d := newDriver(t, nil)
	d.images.(*fakeStore).image.Loaded = true // such an image serves all
	d.images = limitedStore{d.images}
	events, _ := d.TaskEvents(t.Context())
	forced := task(t, d, sh("", "force_pull", true))
	if _, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: forced}, nil); err != nil {
		t.Fatal(err)
	}
	wantEvent(t, events, "Using the node's copy of test:1")
	if _, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: task(t, d, sh("", "image", "other:1"))}, nil); !image.RateLimited(err) {
		t.Errorf("an image that is not here: %v", err)
	}
	forced.Msgpack = task(t, d, sh("")).Msgpack
	if _, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: forced, Digest: "sha256:4567"}, nil); err == nil ||
		!strings.Contains(err.Error(), "test:1 is another image") {
		t.Errorf("an image that was built again: %v", err)
	}
}

// silentStore has a registry that never answers.
type silentStore struct{ store }

func (silentStore) Pull(ctx context.Context, _ image.Request, _ func(image.Progress)) (*image.Image, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestPullSettings(t *testing.T) {
	d := newDriver(t, nil)
	d.images = silentStore{d.images}
	_, err := d.PullImage(t.Context(), &plugins.ImagePull{Task: task(t, d, sh("", "image_pull_timeout", "1ms"))}, nil)
	if err == nil || !strings.Contains(err.Error(), "image_pull_timeout = 1ms") {
		t.Error(err)
	}
	_, err = d.PullImage(t.Context(), &plugins.ImagePull{Task: task(t, d, sh("", "load", "app.tar"))}, nil)
	if !errors.Is(err, os.ErrNotExist) || !strings.Contains(err.Error(), filepath.Join("local", "app.tar")) {
		t.Error(err)
	}
}

// testedElsewhere are the settings whose effect a test of its own shows.
var testedElsewhere = map[string]func(*testing.T){
	"privileged": TestPrivileged, "apparmor_profile": TestAppArmorProfile, "disable_log_collection": TestNoLogs,
	"cpu_hard_limit cpuset_cpus":                       TestProcessorLimits,
	"image auth.username auth.password auth_soft_fail": TestPull,
	"run_as_non_root":                                  TestRunAsNonRoot,
	"builder":                                          TestBuilderNeedsItsOwnNetwork,
	"env_source":                                       TestEnvSourceWrapsTheCommand,
	"userns userns_mode":                               TestUserNamespace,
	"scratch.memory":                                   TestScratchInMemory,
	"deployer pause":                                   TestDeployerTakesNoSettings,
	"force_pull":                                       TestForcePullAsksAtEachStart,
	"image_pull_timeout load":                          TestPullSettings,
	"volumes mount.type mount.source mount.destination":              TestMountOptions,
	"mount.readonly mount.tmpfs_options.size":                        TestMountOptions,
	"mount.tmpfs_options.mode mount.tmpfs_options.uid":               TestMountOptions,
	"mount.tmpfs_options.gid":                                        TestMountOptions,
	"mount.volume_options.no_copy":                                   TestNoCopy,
	"mount.bind_options.propagation":                                 TestPropagation,
	"volume_path.volume volume_path.path volume_path.destination":    TestVolumePath,
	"volume_path.read_only volume_path.files volume_path.from_image": TestVolumePath,
}

// withoutEffectHere are the settings that the driver takes without acting, with the reason.
var withoutEffectHere = map[string]string{
	"ports port_map":                 "the agent publishes them",
	"labels":                         "they describe the container, and are kept in its state",
	"auth.email auth.server_address": "the image's name says which registry gets the password",
	"healthchecks.disable":           "an image's own checks never run",
	"runtime":                        "only the values that say what the driver does anyway are accepted",
	"mount.volume_options.driver_config.name mount.volume_options.driver_config.options": "any value is refused",
}

// settingNames lists the leaves of a schema as "block.attribute".
func settingNames(prefix string, spec *plugins.Spec) (names []string) {
	for name, s := range spec.Object {
		switch {
		case s.Block != nil:
			names = append(names, settingNames(prefix+name+".", s.Block.Nested)...)
		case s.BlockList != nil:
			names = append(names, settingNames(prefix+name+".", s.BlockList.Nested)...)
		default:
			names = append(names, prefix+name)
		}
	}
	return names
}

// sets reports whether a config has a value for the setting.
func sets(conf any, setting string) bool {
	name, rest, nested := strings.Cut(setting, ".")
	switch c := conf.(type) {
	case []map[string]any:
		return sets(c[0], setting)
	case map[string]any:
		return c[name] != nil && (!nested || sets(c[name], rest))
	}
	return false
}

// TestEverySettingHasAnEffect fails for a setting of the schema that has neither a test nor a reason.
func TestEverySettingHasAnEffect(t *testing.T) {
	var covered []string
	for names := range testedElsewhere {
		covered = append(covered, strings.Fields(names)...)
	}
	for names := range withoutEffectHere {
		covered = append(covered, strings.Fields(names)...)
	}
	d := New(Name)
	spec, _ := d.TaskConfigSchema(t.Context())
	for _, name := range settingNames("", spec) {
		name = strings.Replace(name, "mounts.", "mount.", 1) // one block under two names
		if unsupported[name] == "" && harmless[name] == "" {
			if !slices.Contains(covered, name) && !slices.ContainsFunc(effects(), func(e effect) bool { return sets(e.conf, name) }) {
				t.Errorf("%s is accepted, and no test shows its effect", name)
			}
			continue
		}
		value := map[string]any{"string": "x", "bool": true, "number": 1, "list(string)": []string{"x"},
			"map(string)": map[string]any{"x": "y"}}[attributes[name]]
		parsed, err := parseTask(task(t, d, sh("", name, value)).Msgpack)
		if !strings.Contains(fmt.Sprint(err, parsed.warnings), name) {
			t.Errorf("%s is passed over in silence", name)
		}
	}
}

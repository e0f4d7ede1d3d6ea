package faults

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/upgrade"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/join"
)

// upkept is a cluster that init and join have made. Each agent has its own link to the binary, which is all that an upgrade
// replaces, and a reboot_command that only makes a file.
type upkept struct {
	*shop
	first *Agent
	tasks map[string]int
}

func (u *upkept) file(a *Agent, name string) string { return filepath.Join(u.dir, a.Name, name) }

// newUpkept makes a cluster whose binary is one feature level behind that of build.
func newUpkept(t *testing.T, servers, clients int) *upkept {
	return newUpkeptAt(t, servers, clients, feature.Previous)
}

func newUpkeptAt(t *testing.T, servers, clients int, level feature.Level, faults ...string) *upkept {
	levels := []string{fmt.Sprint("STEPPE_FAULTS_FEATURE_LEVEL=", int(level)), fmt.Sprint("STEPPE_FAULTS_FEATURE_SIZE=", must(os.Stat(Binary)).Size())}
	return newUpkeptOf(t, Binary, servers, clients, append(levels, faults...)...)
}

func newUpkeptOf(t *testing.T, binary string, servers, clients int, faults ...string) *upkept {
	u := &upkept{shop: &shop{Site: NewSite(t, Namespaces)}}
	with := filepath.Join(u.dir, "with.hcl")
	u.must(os.WriteFile(with, []byte(`reboot_command = ["sh", "-c", "touch $TMPDIR/rebooting"]
		autopilot { server_stabilization_time = "1s" }
		client {`+options+"}"), 0o600))
	for i := range servers + clients {
		a := u.Agent(fmt.Sprint("m", i+1), "")
		u.nodes = append(u.nodes, a)
		u.first = u.nodes[0]
		a.Use(binary)
		u.must(os.Link(Binary, u.file(a, "good")))
		a.conf = u.file(a, "conf")
		a.Env = []string{"XDG_CONFIG_HOME=" + u.file(a, "user")}
		a.Faults = append([]string{"FAULT=" + u.file(a, "fault"), "GOOD=" + u.file(a, "good")}, faults...)
		args := []string{"init", "-with", with}
		role := map[bool]string{true: join.Server, false: join.Client}[i < servers]
		if i > 0 { // the settings pass from server to server
			args = []string{"join", u.nodes[min(i, servers)-1].Addr, secured{server: u.first}.token(join.Options{Role: role}).Secret}
		}
		out, err := a.CLI(append(args, "-no-start", "-name", a.Name, "-bind", a.Addr, "-config-dir", a.conf, "-data-dir", a.DataDir)...)
		if err != nil {
			t.Fatal(err, out)
		}
		a.Start()
		if i == 0 {
			a.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1])
		}
		u.ready() // with raw_exec, which only the settings of init allow
	}
	return u
}

func (u *upkept) ready() {
	u.Await("the nodes are ready", 2*Patience, func() error { return u.first.Nodes(len(u.nodes)) })
}

// build returns another build of the binary, with one more feature level.
func (u *upkept) build(name string) string {
	path := filepath.Join(u.dir, "build-"+name)
	u.must(exec.Command("sh", "-c", `cp "$0" "$1" && echo "$1" >>"$1"`, Binary, path).Run())
	return path
}

func (u *upkept) plant(a *Agent, fault string) {
	u.must(os.WriteFile(u.file(a, "fault"), []byte(fault), 0o600))
}

// during runs a command on the first server, and calls watch while it runs. If that returns true, the command is killed.
func (u *upkept) during(watch func() (kill bool), args ...string) (code int, output string) {
	var out bytes.Buffer
	cmd := u.first.command(false, append(args, "-data-dir", u.first.DataDir)...)
	cmd.Env = append(append(os.Environ(), "STEPPE_ADDR="+u.first.URL()), u.first.Env...)
	cmd.Stdout, cmd.Stderr = &out, &out
	u.must(cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for began := time.Now(); len(done) == 0; time.Sleep(pollEvery) {
		if watch != nil && watch() || time.Since(began) > 10*Patience {
			_ = cmd.Process.Kill() // it may just have ended
		}
	}
	u.t.Logf("%s steppe %s\n%s", time.Now().Format(time.TimeOnly), strings.Join(args, " "), &out)
	return cmd.ProcessState.ExitCode(), out.String()
}

func (u *upkept) upgrade(want int, pattern string, args ...string) {
	u.t.Helper()
	if code, out := u.during(nil, append([]string{"upgrade"}, args...)...); code != want || !regexp.MustCompile("(?s)"+pattern).MatchString(out) {
		u.t.Fatalf("got exit %d, want %d and %q", code, want, pattern)
	}
}

func (u *upkept) phase(a *Agent) string {
	var record struct{ Phase string }
	text, _ := os.ReadFile(filepath.Join(a.DataDir, "upgrade.json"))
	_ = json.Unmarshal(text, &record) // without a record there is no phase
	return record.Phase
}

// allRun checks that a binary is installed and runs everywhere, that only the previous one is left, and that no task has restarted.
func (u *upkept) allRun(binary string) {
	u.t.Helper()
	want := must(upgrade.DigestOf(binary))
	for _, a := range u.nodes {
		running, installed := must(os.Stat(fmt.Sprintf("/proc/%d/exe", a.PID()))), must(os.Stat(a.bin))
		if !os.SameFile(running, installed) || !os.SameFile(installed, must(os.Stat(binary))) && must(upgrade.DigestOf(a.bin)) != want {
			u.t.Fatalf("%s does not run %s from its usual path", a.Name, binary)
		}
		left := must(filepath.Glob(filepath.Join(filepath.Dir(a.bin), ".steppe-*")))
		if len(left) > 1 || len(left) == 1 && !strings.HasSuffix(left[0], "-previous") || u.phase(a) != "" {
			u.t.Fatalf("%s: got the files %v and the phase %q, want none", a.Name, left, u.phase(a))
		}
	}
	if got := u.Tasks(); !maps.Equal(got, u.tasks) {
		u.t.Fatalf("got the tasks %v, want %v", got, u.tasks)
	}
}

// level checks the cluster's feature level, which a command that has ended must have left in force.
func (u *upkept) level(want feature.Level) {
	u.t.Helper()
	if got := must(u.first.API.Cluster().Features(short())); got.Active != int(want) {
		u.t.Fatalf("got feature level %d, want %d", got.Active, want)
	}
}

func TestUpgradeCommand(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	u := newUpkept(t, 1, 1)
	u.first.Register(u.Script("everywhere", model.JobTypeSystem, "raw_exec", 1, Forever))
	u.first.AwaitRunning("everywhere", 2)
	u.tasks = u.Tasks()
	client, bad, next := u.nodes[1], buildGuest(t, "badbuild"), u.build("next")

	if out, err := client.CLI("upgrade", "-data-dir", client.DataDir, bad); err == nil || !strings.Contains(out, "run the command on a server") {
		t.Errorf("on a client: got %v: %s, want a refusal", err, out)
	}
	foreign := must(os.ReadFile(bad))
	foreign[18] ^= 62 ^ 183 // swaps amd64 and arm64 in the header
	u.must(os.WriteFile(bad+"-foreign", foreign, 0o600))
	u.upgrade(1, "m1: it needs a file for .*Nothing was changed", bad+"-foreign")
	u.plant(client, "old")
	u.upgrade(1, "m2: version 0.1.1 is older.*Nothing was changed", bad)
	u.plant(client, "crash")
	u.upgrade(1, "m1 runs.*m2: it has returned.*a planted fault.*m1 returns", bad)
	u.allRun(Binary)

	u.upgrade(0, "is held", "-hold", next)
	_, err := u.first.API.Cluster().ActivateFeature(short(), 0)
	failsWith(t, "activating the level by hand", err, "finish steppe upgrade first")
	u.level(feature.Previous)
	u.upgrade(0, "runs on m1 m2", next)
	u.level(feature.Newest)
	u.allRun(next)
}

func TestUpgradeBack(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	u := newUpkept(t, 1, 0)
	u.first.Register(u.Script("kept", model.JobTypeService, "raw_exec", 1, Forever))
	u.first.AwaitRunning("kept", 1)
	u.tasks = u.Tasks()
	next := u.build("next")
	u.upgrade(1, "no machine has a previous binary", "-back")
	u.upgrade(0, "runs on m1.*steppe upgrade -back", next)
	u.level(feature.Newest)
	must(u.first.CLI("var", "put", "shop/db", "password=since"))
	must(u.first.CLI("operator", "snapshot", "verify", filepath.Join(u.first.DataDir, upgrade.SnapshotFile)))
	u.upgrade(1, "cannot restore.*open again.*Go on.*Nothing was changed", "-back")
	u.level(feature.Newest)
	u.upgrade(0, "open again.*m1 has installed", "-back", "-yes")
	u.level(feature.Previous)
	u.allRun(Binary)
	if out := must(u.first.CLI("var", "get", "-item", "password", "shop/db")); !strings.Contains(out, "since") {
		t.Errorf("the variable has %q", out)
	}

	u.upgrade(0, "runs on m1", next)
	u.level(feature.Newest)
	u.allRun(next)
}

func TestNodeReboot(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	u := newUpkeptAt(t, 1, 1, feature.Newest)
	web := u.Script("web", model.JobTypeService, "raw_exec", 2, Forever)
	web.TaskGroups[0].DisruptionBudget = &model.Budget{MinAvailable: "1"}
	db := u.Script("db", model.JobTypeService, "raw_exec", 1, Forever)
	db.Meta = map[string]string{apps.MetaDatabase: "postgres"}
	db.Constraints = []*model.Constraint{{LTarget: "${node.unique.name}", Operand: "=", RTarget: "m2"}}
	db.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: "host", Source: "rows", Create: true}}
	for _, job := range []*model.Job{web, db} {
		g := job.TaskGroups[0]
		g.Migrate.MinHealthyTime, g.Update.MinHealthyTime = time.Millisecond, time.Millisecond
		u.first.Register(job)
		u.first.AwaitRunning(job.ID, g.Count)
	}
	if code, out := u.during(nil, "node", "reboot", "-all"); code != 1 || !strings.Contains(out, "The postgres database db cannot move") {
		t.Fatalf("without an answer: got exit %d, want 1 and the database's name", code)
	}
	must(u.first.CLI("node", "drain", "-enable", "-detach", "-m", "steppe node reboot", "m2")) // as an abandoned run leaves it
	boot := func(a *Agent) {
		if os.Remove(u.file(a, "rebooting")) != nil {
			return
		}
		for _, x := range append(must(u.first.Allocs("web")), must(u.first.Allocs("db"))...) {
			if x.NodeName == a.Name {
				t.Errorf("%s reboots with %s, want it drained", a.Name, x.Name)
			}
		}
		a.PowerOff()
		a.Start()
	}
	code, _ := u.during(func() bool {
		boot(u.nodes[1])
		return false
	}, "node", "reboot", "-all", "-yes")
	boot(u.first)
	if code != 0 || u.first.boot != 1 || u.nodes[1].boot != 1 {
		t.Fatalf("got exit %d, and %d and %d boots, want 0, and one each", code, u.first.boot, u.nodes[1].boot)
	}
	u.Await("both nodes take work", Patience, func() error {
		nodes, _, err := u.first.API.Nodes().List(short(), nil)
		for _, n := range nodes {
			if n.SchedulingEligibility != model.NodeEligible {
				return errors.New(n.Name + " does not")
			}
		}
		return err
	})
	u.first.AwaitRunning("web", 2)
	u.first.AwaitRunning("db", 1)
}

// TestUpgradeUnderFaults upgrades three servers and two clients whose routes are visited all the time.
// A sixth machine has no tasks, so that it can lose its power.
func TestUpgradeUnderFaults(t *testing.T) {
	tier.Rotating(t, tier.Root)
	u := newUpkept(t, 3, 3)
	visited, web := &shop{Site: u.Site, nodes: u.nodes[:5]}, buildGuest(t, "web")
	u.cli("node", "eligibility", "-disable", "m6")
	u.must(WriteImage(web+".tar", webImage, web))
	u.cli("image", "load", web+".tar")
	u.run(strings.Replace(fmt.Sprintf(routedJob, "web", 5, 0, `"web.test"`), "update {", "constraint { distinct_hosts = true }\nupdate {", 1))
	u.first.AwaitRunning("web", 5)
	roots := u.ingressAuthority()
	visited.served(roots, "https://web.test/")
	u.tasks = u.Tasks()
	builds := [2]string{u.build("a"), u.build("b")}
	visited.visitDuring(roots, func() {
		u.badBuilds(buildGuest(t, "badbuild"))
		u.lateHang(builds[0])
		u.absence(builds[0])
		u.killCommand(builds[1])
		for i, phase := range []string{upgrade.Receiving, upgrade.Staged, upgrade.Trying, upgrade.Running, upgrade.Accepted} {
			u.killLeader(phase, builds[(i+1)%2], builds[i%2])
		}
		u.fullDisk(builds[0], builds[1])
	})
}

func (u *upkept) badBuilds(bad string) {
	for _, fault := range [][2]string{{"crash", "a planted fault"}, {"hang", "does not answer"}} {
		for _, a := range []*Agent{u.first, u.nodes[4]} {
			u.plant(a, fault[0])
			u.upgrade(1, a.Name+": it has returned.*"+fault[1]+".*was taken back", bad)
			u.allRun(Binary)
			u.plant(a, "")
		}
	}
	spare := u.nodes[5]
	u.plant(spare, "hang")
	_, out := u.during(func() bool {
		if spare.boot == 0 && u.phase(spare) == upgrade.Trying {
			spare.PowerOff()
			spare.Start()
		}
		return false
	}, "upgrade", bad)
	if !strings.Contains(out, "stopped before the new binary was healthy") {
		u.t.Fatal("want a return after the power cut")
	}
	u.allRun(Binary)
}

// lateHang freezes new agents that have connected, so that no planned stop protects their tasks.
func (u *upkept) lateHang(next string) {
	u.upgrade(0, "is held", "-hold", next)
	frozen := []*Agent{must(u.first.Leader()), u.nodes[4]}
	for _, p := range u.processes() {
		for _, a := range frozen {
			if p.kind == "agent" && p.agent == a.Name && p.pid != a.PID() {
				u.must(syscall.Kill(p.pid, syscall.SIGSTOP))
			}
		}
	}
	u.Await("both return by themselves", 2*Patience, func() error {
		if u.phase(frozen[0]) != upgrade.Failed || u.phase(frozen[1]) != upgrade.Failed {
			return errors.New("one is still on trial")
		}
		return nil
	})
	u.upgrade(1, "m5: it has returned.*was taken back", next)
	u.allRun(Binary)
}

func (u *upkept) absence(next string) {
	server, spare := u.nodes[2], u.nodes[5]
	server.Signal(syscall.SIGTERM)
	u.upgrade(1, "no majority.*m3.*Nothing was changed", next)
	server.Start()
	u.upgrade(0, "is held", "-hold", next)
	spare.PowerOff()
	spare.Start()
	u.upgrade(0, "m6[^\n]*on trial")
	u.upgrade(0, "m6 returns", "-back")
	u.allRun(Binary)
	spare.PowerOff()
	u.upgrade(2, "away: m6", next)
	u.level(feature.Previous)
	u.upgrade(0, "Left out: m6", "-skip", "m6", next)
	u.level(feature.Newest)
	spare.Start()
	u.upgrade(0, "m6 has installed", next)
	u.allRun(next)
}

// killCommand kills the command whenever a machine has reached a new phase, and runs it again.
func (u *upkept) killCommand(next string) {
	seen := map[string]bool{}
	for code := -1; code != 0; {
		code, _ = u.during(func() bool {
			before := len(seen)
			for _, a := range u.nodes {
				seen[fmt.Sprint(a.Name, u.phase(a), must(os.Stat(a.bin)).ModTime())] = true
			}
			return len(seen) > before
		}, "upgrade", next)
		if code > 0 {
			u.t.Fatalf("got exit %d, want the upgrade resumed", code)
		}
	}
	u.allRun(next)
}

// killLeader kills the leader's agent when the first machine reaches a phase, and starts it as a service manager would.
func (u *upkept) killLeader(phase, old, next string) {
	leader := must(u.first.Leader())
	code, _ := u.during(func() bool {
		for _, a := range u.nodes {
			if leader != nil && u.phase(a) == phase {
				u.t.Logf("%s is %s: killing %s", a.Name, phase, leader.Name)
				leader.Signal(syscall.SIGKILL)
				leader.Start()
				leader = nil
			}
		}
		return false
	}, "upgrade", next)
	if leader != nil {
		u.t.Fatalf("no machine was seen in the phase %s", phase)
	}
	if code != 0 {
		u.allRun(old)
		u.upgrade(0, "has installed", next)
	}
	u.allRun(next)
}

// fullDisk moves a machine's binary to a disk that has no room for another.
func (u *upkept) fullDisk(old, next string) {
	a := u.nodes[4]
	disk := u.file(a, "small")
	u.must(os.Mkdir(disk, 0o755))
	u.must(syscall.Mount("tmpfs", disk, "tmpfs", 0, fmt.Sprint("size=", must(os.Stat(old)).Size()*3/2)))
	u.must(exec.Command("cp", a.bin, disk).Run())
	a.Signal(syscall.SIGTERM)
	a.bin = filepath.Join(disk, "steppe")
	a.Start()
	u.upgrade(1, "m5: the disk of .* is full.*Nothing was changed", next)
	u.allRun(old)
}

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/dbimages"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/join"
)

// paired is a cluster of three machines, with the database shop-db and its replica, and an instance of the app shop on each machine.
type paired struct {
	*shop
	ledger *ledger
	// url is that of the app's newest instance.
	url atomic.Pointer[string]
}

// everywhereJob only lends its network, its programs and its variables to the test's clients.
const everywhereJob = `job "shop" {
  type = "system"
  update {
    max_parallel     = 3
    stagger          = "100ms"
    min_healthy_time = "100ms"
  }
  task "shop" {
    driver = "docker"
    config {
      image      = %q
      entrypoint = ["sleep", "999999"]
      init       = true
      tmpfs      = ["/var/lib/postgresql/data"] # else a release would ask about the data in it
    }
    env = { MARK }
  }
}`

const plainClient = "client {" + options + "}"

// newPairedMachines forms the cluster, with further arguments for init. With disks, each machine has a file system of its own.
func newPairedMachines(t testing.TB, disks bool, initArgs ...string) *paired {
	p := newPairedSite(t, plainClient)
	for range 3 {
		a := p.newMachine()
		if disks {
			p.shell(`truncate -s 16G "$0"; mkfs.ext4 -q -m 0 -E lazy_itable_init=1,lazy_journal_init=1 "$0"`, diskOf(a))
			p.mountDisk(a)
		}
		p.setUp(a, join.Server, initArgs...)
	}
	p.awaitVoters()
	return p
}

// newPairedSite has no machine yet. All will have the given settings.
func newPairedSite(t testing.TB, settings string) *paired {
	p := &paired{shop: &shop{Site: NewSite(t, Namespaces)}, ledger: &ledger{refusals: map[string]string{}}}
	t.Cleanup(p.describeIfFailed)
	settings = `autopilot { server_stabilization_time = "1s" }` + "\n" + settings
	p.must(os.WriteFile(filepath.Join(p.dir, "with.hcl"), []byte(settings), 0o600))
	return p
}

func (p *paired) newMachine() *Agent {
	a := p.Agent(fmt.Sprint("m", len(p.agents)+1), "")
	a.conf, a.Env = filepath.Join(p.dir, a.Name, "conf"), []string{"XDG_CONFIG_HOME=" + filepath.Join(p.dir, a.Name, "user")}
	a.Faults = append(a.Faults, "STEPPE_FAULTS_HOLD_STEP="+filepath.Join(p.dir, "hold"))
	return a
}

// setUp runs init on the first machine, and join on any other.
func (p *paired) setUp(a *Agent, role string, initArgs ...string) {
	p.nodes = append(p.nodes, a)
	first := p.nodes[0]
	args := append([]string{"init", "-with", filepath.Join(p.dir, "with.hcl")}, initArgs...)
	if a != first {
		args = []string{"join", first.Addr, secured{server: first}.token(join.Options{Role: role}).Secret}
	}
	args = append(args, "-name", a.Name, "-bind", a.Addr, "-config-dir", a.conf, "-data-dir", a.DataDir)
	var out string
	if slices.Contains(args, "-restore") { // it starts the agent itself
		out = a.succeeds(args...)
	} else {
		out = a.succeeds(append(args, "-no-start")...)
		a.Start()
	}
	token := first.API.Config().Token
	if a == first {
		token = regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1]
	}
	a.UseToken(token)
	if len(initArgs) == 0 { // a restored cluster still lists the original's nodes
		p.Await(a.Name+" is ready", 2*Patience, func() error { return first.Nodes(len(p.nodes)) })
	}
}

// awaitVoters waits until the cluster could lose a machine.
func (p *paired) awaitVoters() {
	p.Await("all servers vote", 2*Patience, func() error { return inQuorum(p.nodes[len(p.nodes)-1], p.nodes[0]) })
}

func (p *paired) others(than ...*Agent) []*Agent {
	return seq.Select(p.nodes, func(a *Agent) bool { return !slices.Contains(than, a) })
}

func newPaired(t testing.TB, disks bool) *paired {
	p := newPairedMachines(t, disks)
	p.addPair()
	return p
}

func (p *paired) addPair() {
	image, archive := dbimages.Name("postgres"), must(dbimages.Archive("postgres"))
	p.eventually("image", "load", archive)
	p.cli("network", "enable", "-range", networkRange)
	p.run(fmt.Sprintf(everywhereJob, image))
	p.nodes[0].AwaitRunning("shop", 3)
	p.cli("db", "create", "postgres", "-replica", "-for", "shop", "-name", "shop-db", "-image", image)
	p.sql("shop-db", ledgerTable)
}

func (s *shop) shell(script string, args ...string) string {
	s.t.Helper()
	out, err := exec.Command("sh", append([]string{"-ec", script}, args...)...).CombinedOutput()
	if err != nil {
		s.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// poll is like Await, for checks that start a process.
func (s *shop) poll(what string, patience time.Duration, check func() error) {
	s.t.Helper()
	s.Await(what, patience, func() error {
		err := check()
		if err != nil {
			time.Sleep(400 * time.Millisecond)
		}
		return err
	})
}

// eventually repeats a command until it succeeds.
func (p *paired) eventually(args ...string) (out string) {
	p.t.Helper()
	p.poll("steppe "+strings.Join(args, " "), 2*Patience, func() (err error) {
		out, err = p.nodes[0].CLI(args...)
		return errors.Join(err, errorIf(err != nil, out))
	})
	return out
}

func (p *paired) sql(database, statement string) string {
	p.t.Helper()
	return strings.TrimSpace(p.eventually("db", "shell", database, "--", "-XqAtc", statement))
}

func (p *paired) database(name string) (*apps.Database, error) {
	out, err := p.nodes[0].CLI("db", "list", "-json")
	var all []*apps.Database
	if err == nil {
		err = json.NewDecoder(strings.NewReader(out)).Decode(&all)
	}
	db := seq.Find(slices.Values(all), func(db *apps.Database) bool { return db.Name == name })
	if db == nil {
		return nil, fmt.Errorf("%s is not listed: %w", name, errors.Join(err, errors.New(out)))
	}
	return db, nil
}

func (p *paired) machine(name string) *Agent {
	return seq.Find(slices.Values(p.nodes), func(a *Agent) bool { return a.Name == name })
}

// inSync returns the machines of the primary and the replica.
func (p *paired) inSync() (primary, replica *Agent, err error) {
	db, err := p.database("shop-db")
	if err != nil {
		return nil, nil, err
	}
	if r := db.Replication; r == nil || !r.InSync {
		return nil, nil, fmt.Errorf("it is not in sync: %+v", r)
	}
	return p.machine(db.Replication.Primary), p.machine(db.Replication.Replica), nil
}

// settle waits until all machines are ready and the app writes on each of them, while the replica stays in sync.
func (p *paired) settle() (primary, replica *Agent) {
	p.t.Helper()
	var since time.Time
	p.poll("the replica is in sync, and the app writes everywhere", 6*Patience, func() error {
		first, second, err := p.inSync()
		if err = errors.Join(err, p.nodes[0].Nodes(len(p.nodes))); err != nil || first != primary || second != replica {
			primary, replica, since = first, second, time.Now().Add(time.Second)
			return errors.Join(err, errors.New("it has just changed"))
		}
		return p.appsWrote(p.nodes, since)
	})
	return primary, replica
}

func (p *paired) appsWrote(on []*Agent, since time.Time) error {
	return errors.Join(seq.Map(on, func(a *Agent) error { return p.ledger.wroteSince("the app on "+a.Name, since) })...)
}

// describeIfFailed logs what the end of the agents' logs does not have.
func (p *paired) describeIfFailed() {
	if !p.t.Failed() || len(p.nodes) == 0 {
		return
	}
	for _, args := range [][]string{{"db", "list", "-json"}, {"ps"}, {"timeline"}, {"backup", "status"}} {
		out, _ := p.nodes[0].CLI(args...) // the output has the error
		p.t.Logf("steppe %s\n%s", strings.Join(args, " "), out)
	}
	for _, a := range p.nodes {
		p.t.Logf("log of %s\n%s", a.Name, a.Log(30_000))
		for _, file := range must(filepath.Glob(filepath.Join(a.DataDir, "alloc/*/alloc/logs/*.std*"))) {
			if text, _ := os.ReadFile(file); len(text) > 0 { // it may have been collected
				p.t.Logf("%s\n%s", file, text[max(0, len(text)-4000):])
			}
		}
	}
}

// container is the main process of an instance of the app or of the database.
type container struct {
	pid     string
	machine *Agent
	isApp   bool
}

var pairedGroup = regexp.MustCompile(`/([0-9a-f-]{36})\.shop(-db)?(\.scope)?\b[^-]`)

func (p *paired) containers() (all []container) {
	stat := func(pid string) (name, parent string) {
		text, _ := os.ReadFile("/proc/" + pid + "/stat") // the process may have ended
		if fields := strings.Fields(string(text)); len(fields) > 3 && fields[2] != "Z" {
			return fields[1], fields[3]
		}
		return "", ""
	}
	for _, dir := range must(filepath.Glob("/proc/[0-9]*")) {
		pid := filepath.Base(dir)
		name, parent := stat(pid)
		if name != "(sleep)" && name != "(postgres)" {
			continue
		}
		if above, _ := stat(parent); above == name {
			continue
		}
		groups, _ := os.ReadFile(dir + "/cgroup")
		found := pairedGroup.FindSubmatch(groups)
		if found == nil || (name == "(sleep)") != (len(found[2]) == 0) {
			continue
		}
		for _, a := range p.nodes {
			if _, err := os.Stat(filepath.Join(a.DataDir, "alloc", string(found[1]))); err == nil {
				all = append(all, container{pid, a, name == "(sleep)"})
			}
		}
	}
	return all
}

// command runs a program of the container in its network.
func (c container) command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--target", c.pid, "--net", "--mount", "--root", "--wd"}, args...)...)
	cmd.Env = []string{"PATH=" + postgresPath(), "PGCONNECT_TIMEOUT=2"}
	return cmd
}

// postgresPath has the programs of the test's image, which is made of this machine's distribution.
func postgresPath() string {
	dirs := "/usr/bin"
	for major := 15; major < 30; major++ {
		dirs = fmt.Sprintf("/usr/lib/postgresql/%d/bin:%s", major, dirs)
	}
	return dirs
}

func (c container) url() string { return variable(environment("/proc/"+c.pid), "DATABASE_URL") }

// load keeps clients in all containers until stop is called: in the app's a writer and pgbench, and in the database's a writer that
// goes past the service, as one does whose node is cut off with the primary.
func (p *paired) load(pgbench bool) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	clients.Go(func() {
		running := map[container]func(){}
		for ; ctx.Err() == nil; wake.Sleep(ctx, 300*time.Millisecond) {
			now := p.containers()
			for c, end := range running {
				if !slices.Contains(now, c) {
					end()
					delete(running, c)
				}
			}
			for _, c := range now {
				if running[c] == nil {
					own, end := context.WithCancel(ctx)
					running[c] = end
					clients.Go(func() { p.serve(own, c, pgbench) })
				}
			}
		}
	})
	stop = func() {
		cancel()
		clients.Wait()
	}
	p.t.Cleanup(stop)
	return stop
}

func (p *paired) serve(ctx context.Context, c container, pgbench bool) {
	if !c.isApp {
		p.ledger.keepWriting(ctx, directly+c.machine.Name, func() *exec.Cmd {
			for p.url.Load() == nil && ctx.Err() == nil {
				wake.Sleep(ctx, writePause)
			}
			if ctx.Err() != nil {
				return c.command(ctx, "true")
			}
			return c.command(ctx, "psql", *p.url.Load()+"&hostaddr=127.0.0.1")
		})
		return
	}
	url := c.url()
	if url == "" { // it is of the release before the database
		return
	}
	p.url.Store(&url)
	var bench sync.WaitGroup
	defer bench.Wait()
	bench.Go(func() {
		for ; pgbench && ctx.Err() == nil; wake.Sleep(ctx, time.Second) {
			_ = c.command(ctx, "pgbench", "-n", "-R", "5", "-T", "999999", url).Run() // each fault may end it
		}
	})
	p.ledger.keepWriting(ctx, "the app on "+c.machine.Name, func() *exec.Cmd { return c.command(ctx, "psql", url) })
}

// inApp runs a client with the app's URL as its last argument, in the instance on a machine.
func (p *paired) inApp(on *Agent, args ...string) (out string) {
	p.t.Helper()
	p.poll(args[0], 2*Patience, func() error {
		for _, c := range p.containers() {
			if c.isApp && c.machine == on {
				said, err := c.command(p.t.Context(), append(args, c.url())...).CombinedOutput()
				out = string(said)
				return errors.Join(err, errorIf(err != nil, out))
			}
		}
		return errors.New("the app does not run on " + on.Name)
	})
	return out
}

// hangServer stops the main process of a machine's database, if it has one. Its sessions go on, and so does the replication.
func (p *paired) hangServer(a *Agent) (resume func()) {
	servers := seq.Select(p.containers(), func(c container) bool { return !c.isApp && c.machine == a })
	signal := func(sig syscall.Signal) {
		for _, c := range seq.Select(p.containers(), func(c container) bool { return slices.Contains(servers, c) }) {
			_ = syscall.Kill(must(strconv.Atoi(c.pid)), sig) // it may have ended
		}
	}
	signal(syscall.SIGSTOP)
	return func() { signal(syscall.SIGCONT) }
}

func diskOf(a *Agent) string { return a.DataDir + ".img" }

func (p *paired) mountDisk(a *Agent) {
	p.shell(`mkdir "$1"; mount -o loop,discard,noinit_itable "$0" "$1"; rm -rf "$1/lost+found"`, diskOf(a), a.DataDir)
}

// cutPower lets no packet leave the machine, not even the end of a connection. A machine with a disk loses all that was not synced.
func (p *paired) cutPower(a *Agent) (boot func()) {
	p.Cut(a)
	_, err := os.Stat(diskOf(a))
	if err == nil {
		for _, pid := range a.machinePIDs() {
			_ = syscall.Kill(pid, syscall.SIGSTOP) // it may have ended
		}
		const shutDown, withoutFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN
		root := must(os.Open(a.DataDir))
		p.must(errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutDown, withoutFlush), root.Close()))
	}
	a.PowerOff()
	return func() {
		if err == nil {
			// Removing the directory also detaches its copies in other mount namespaces.
			p.must(errors.Join(unix.Unmount(a.DataDir, unix.MNT_DETACH), os.Remove(a.DataDir)))
			p.poll("the disk is released", Patience, func() error {
				device := p.shell(`losetup -j "$0"`, diskOf(a))
				return errorIf(device != "", device)
			})
			p.mountDisk(a)
		}
		p.Heal(a)
		a.Start()
	}
}

// fillDisk takes all free space of a machine's disk, without writing to the disk that holds it.
func (p *paired) fillDisk(a *Agent) (free func()) { return p.fill(a.DataDir) }

func (p *paired) fill(dir string) (free func()) {
	f := must(os.Create(filepath.Join(dir, "filler")))
	defer f.Close()
	for at, size := int64(0), int64(1<<30); size >= 4096; {
		switch err := unix.Fallocate(int(f.Fd()), 0, at, size); {
		case err == nil:
			at += size
		case errors.Is(err, unix.ENOSPC):
			size /= 2
		default:
			p.t.Fatal(err)
		}
	}
	return func() { p.must(os.Remove(f.Name())) }
}

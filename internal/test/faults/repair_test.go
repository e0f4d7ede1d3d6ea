package faults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// database adds a row to its volume at each start. It fails beside another writer.
const database = `exec 9>data/lock; flock -n 9 || { echo twice >>data/rows; exit 1; }; echo row >>data/rows; echo started; `

// repairs is a server without tasks, and a machine with a database.
type repairs struct {
	secured
	machine *Agent
	starts  int
}

func (r *repairs) init(a *Agent, args ...string) {
	out := must(r.setUp(a, append([]string{"init"}, args...)...))
	a.UseToken(regexp.MustCompile(`NOMAD_TOKEN=(\S+)`).FindStringSubmatch(out)[1])
	r.server = a
}

func (r *repairs) join(role string) string {
	return must(r.setUp(r.machine, "join", r.server.Addr, r.token(join.Options{Role: role}).Secret))
}

// says runs a command that must succeed or fail with some words.
func (r *repairs) says(a *Agent, succeeds bool, words string, args ...string) {
	r.t.Helper()
	if out, err := a.CLI(args...); (err == nil) != succeeds || !strings.Contains(out, words) {
		r.t.Fatalf("steppe %s: %v, want %q in: %s", strings.Join(args, " "), err, words, out)
	}
}

// holds waits until the database runs on the only node, and has started so many times more.
func (r *repairs) holds(newStarts int) {
	r.t.Helper()
	r.starts += newStarts
	r.Await("the database has its rows", Patience, func() error {
		out, err := r.server.CLI("exec", "db", "cat", "data/rows")
		if err != nil || out != strings.Repeat("row\n", r.starts) {
			return fmt.Errorf("want %d rows: %v: %s", r.starts, err, out)
		}
		return nil
	})
	if nodes, _, err := r.server.API.Nodes().List(short(), nil); err != nil || len(nodes) != 1 {
		r.t.Fatalf("%d nodes, want 1: %v", len(nodes), err)
	}
}

// kill ends an agent that init or join has started.
func (r *repairs) kill(a *Agent) {
	lock := must(os.Open(filepath.Join(a.DataDir, "agent.lock")))
	defer lock.Close()
	pid := must(strconv.Atoi(strings.Fields(string(must(os.ReadFile(lock.Name()))))[0]))
	must(0, syscall.Kill(pid, syscall.SIGKILL))
	must(0, syscall.Flock(int(lock.Fd()), syscall.LOCK_EX))
}

// newEmptyRepairs returns two machines of which none is set up.
func newEmptyRepairs(t *testing.T) *repairs {
	s := NewSite(t, Loopback)
	r := &repairs{secured: secured{Site: s}, machine: s.Agent("machine", "")}
	must(0, os.WriteFile(filepath.Join(s.dir, "with.hcl"), []byte(`client { options = { "driver.raw_exec.enable" = "1" } }`), 0o600))
	r.server = s.Agent("server", "")
	return r
}

// newRepairs returns once the database runs.
func newRepairs(t *testing.T) *repairs {
	r := newEmptyRepairs(t)
	r.init(r.server, "-client=false")
	r.join(join.Client)
	r.runDatabase()
	return r
}

func (r *repairs) runDatabase() {
	job := r.Script("db", model.JobTypeService, "raw_exec", 1, database+Forever)
	job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: "host", Source: "rows", Create: true}}
	job.TaskGroups[0].Tasks[0].VolumeMounts = []*model.VolumeMount{{Volume: "data", Destination: "/data"}}
	r.server.Register(job)
	r.holds(1)
}

func TestRepairs(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	r := newRepairs(t)

	t.Log("roles change, and a lost certificate is replaced, under the running task")
	r.join(join.Server)
	r.holds(0)
	r.join(join.Client)
	if peers := must(r.server.API.Cluster().RaftConfiguration(short(), nil)); len(peers) != 1 || must(trust.Dir(r.machine.DataDir).Authority()) != nil {
		t.Errorf("the client still has the authority's key, or is one of %d servers", len(peers))
	}
	r.Await("the client is not listed as a server", Patience, func() error {
		if out := must(r.server.CLI("server", "members")); strings.Contains(out, "machine") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	for _, lost := range []string{filepath.Join(r.machine.DataDir, trust.AgentFile), filepath.Join(r.machine.conf, "steppe.hcl")} {
		r.kill(r.machine)
		must(0, os.Remove(lost))
		r.join(join.Client)
		r.holds(0)
	}

	t.Log("all but the volume is lost, while the task still runs")
	r.kill(r.machine)
	for _, e := range must(os.ReadDir(r.machine.DataDir)) {
		if e.Name() != "host_volumes" {
			_ = os.RemoveAll(filepath.Join(r.machine.DataDir, e.Name())) // mounts stay
		}
	}
	failsWith(t, "a start without a certificate", fmt.Errorf("%s", r.machine.Fails()), "steppe join")
	r.join(join.Client)
	r.holds(1)

	t.Log("a reset asks first, and keeps the volume")
	r.says(r.machine, false, "Nothing was changed", "reset", "-config-dir", r.machine.conf)
	r.holds(0)
	r.says(r.machine, true, "Volumes kept", "reset", "-yes", "-config-dir", r.machine.conf)
	r.join(join.Client)
	r.holds(1)

	r.losesTheServer(t)
	r.says(r.machine, true, "ALL DATA", "uninstall", "-yes", "-volumes", "-config-dir", r.machine.conf)
	for _, dir := range []string{r.machine.DataDir, r.machine.conf} {
		if left, err := os.ReadDir(dir); err == nil {
			t.Errorf("%s is left with %v", dir, left)
		}
	}
	r.says(r.server, true, "their jobs wait: rows", "node", "delete", r.machine.Name)

	var token struct{ AccessorID string }
	must(r.server.API.Get(short(), "/v1/acl/token/self", nil, &token))
	must(r.server.API.Delete(short(), "/v1/acl/token/"+token.AccessorID, nil, nil))
	r.says(r.server, false, "credentials.json", "job", "status")
}

// losesTheServer restores a snapshot on a new cluster, whose node has a copy of the volume.
func (r *repairs) losesTheServer(t *testing.T) {
	old := r.server
	oldMachine := r.machine
	snapshot := filepath.Join(r.dir, "backup.snap")
	must(old.CLI("operator", "snapshot", "save", snapshot))
	r.says(old, false, "last server", "uninstall", "-yes", "-config-dir", old.conf)
	r.kill(old)
	r.says(old, false, "last server", "reset", "-yes", "-config-dir", old.conf)
	must(0, os.RemoveAll(filepath.Join(old.DataDir, "server", "raft")))
	failsWith(t, "a start without the log", fmt.Errorf("%s", old.Fails()), "does not found a second cluster")

	r.says(oldMachine, true, "only this machine's tasks", "ps")
	socket := "-address=unix://" + filepath.Join(oldMachine.DataDir, api.LocalSocket)
	r.says(oldMachine, true, "started", "logs", socket, "db")
	r.says(oldMachine, false, "only shows this machine's tasks", "var", "list", socket)
	r.says(oldMachine, true, "row", "exec", socket, "db", "cat", "data/rows")
	r.kill(oldMachine)
	r.says(oldMachine, true, "steppe node delete machine", "uninstall", "-yes", "-config-dir", oldMachine.conf)

	r.says(old, true, "belongs to no cluster", "reset", "-yes", "-config-dir", old.conf)
	for _, e := range must(os.ReadDir(old.DataDir)) {
		if !slices.Contains([]string{"agent.log", "audit"}, e.Name()) && filepath.Ext(e.Name()) != ".key" {
			t.Errorf("the reset of the server has left %s to its next cluster", e.Name())
		}
	}
	r.init(old, "-client=false")
	r.machine = r.Agent("successor", "")
	r.machine.Name = oldMachine.Name
	r.join(join.Client)
	r.says(old, true, "snapshot resume", "operator", "snapshot", "restore", snapshot)
	must(0, exec.Command("cp", "-a", filepath.Join(oldMachine.DataDir, "host_volumes"), r.machine.DataDir).Run())
	r.Await("the new node is in the restored state", Patience, func() error { return old.Nodes(2) })
	r.says(old, true, "Volume rows is on node", "operator", "snapshot", "resume")
	r.holds(1)
}

// After a restart without a leader, a server's state is older than its log.
func TestTokensWithoutLeader(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := NewSite(t, Loopback)
	const conf = "acl { enabled = true }\nserver {\n enabled = true\n bootstrap_expect = 2\n retry_join = [%q]\n}\n"
	first, second := s.Agent("first", ""), s.Agent("second", "")
	first.Configure(fmt.Sprintf(conf, second.Addr))
	second.Configure(fmt.Sprintf(conf, first.Addr))
	first.Start()
	second.Start()
	operator := uuid.NewString()
	s.Await("access control starts", Patience, func() error {
		_, err := first.API.Put(short(), "/v1/acl/bootstrap", nil, map[string]string{"BootstrapSecret": operator}, nil)
		return err
	})
	first.API = must(api.New(api.Config{Address: first.URL(), Token: operator}))
	var deleted struct{ AccessorID, SecretID string }
	must(first.API.Put(short(), "/v1/acl/token", nil, map[string]string{"Type": "management"}, &deleted))
	first.Register(s.Script("waits", model.JobTypeService, "raw_exec", 1, Forever))
	must(first.API.Delete(short(), "/v1/acl/token/"+deleted.AccessorID, nil, nil))
	first.Signal(syscall.SIGKILL)
	second.Signal(syscall.SIGKILL)
	first.Start()
	s.Await("the first server answers", Patience, func() error {
		_, err := first.API.Get(short(), "/v1/status/peers", nil, nil)
		return err
	})

	for words, args := range map[string][]string{
		"first.global": {"server", "members"},
		second.Addr:    {"operator", "raft", "list-peers", "-stale"},
		"waits":        {"job", "status", "-stale"},
	} {
		if out, err := first.CLI(append(args, "-token", operator)...); err != nil || !strings.Contains(out, words) {
			t.Errorf("%v: %v: %s", args, err, out)
		}
	}
	if out, err := first.CLI("job", "status", "-stale", "-token", deleted.SecretID); err == nil {
		t.Errorf("a deleted token was accepted: %s", out)
	}
}

package faults

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

const teamPolicy = `namespace %q {
  policy       = "write"
  capabilities = ["host-volume-create"]
  variables {
    path "*" { capabilities = ["list", "read", "write", "destroy"] }
  }
}
host_volume "*" { policy = "write" }`

// teamJob has a team's name, the site's mark, and the probe's timeout and more of its settings.
const teamJob = `job "web" {
  group "g" {
    task "%[1]s" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["80"]
      }
      env = { ` + Mark + ` = %[2]q }
      resources { cpu = 1000 }
      service {
        name = "web"
        port = "80"
        route {
          host = "%[1]s.test"
          basic_auth { variable = "users" }
        }
        check {
          type     = "script"
          command  = "web"
          interval = "1s"
          %[3]s
        }
      }
    }
  }
}`

const (
	// answerTime is how long team B may have to wait for an answer.
	answerTime = 2 * time.Second
	// loginsOfB is how many users team B has. Each logs in once, because the proxy remembers a right password.
	loginsOfB = 2000
	addressA  = subnet + "2"
	addressB  = subnet + "1"
)

// neighbours are two teams on one machine.
type neighbours struct {
	*Site
	root, a, b tenant
}

// needCgroupV1 skips a test that sets limits through the files of version 1.
func needCgroupV1(t *testing.T) {
	tier.Needs(t, tier.Root)
	if _, err := os.Stat("/sys/fs/cgroup/memory/memory.limit_in_bytes"); err != nil {
		tier.Excuse(t, "the machine has no control groups of version 1")
	}
}

// newNeighbours starts the machine, tells started of its agent, and runs the job of each team.
func newNeighbours(t *testing.T, started func(*Agent)) *neighbours {
	s := &neighbours{Site: NewSite(t, Namespaces)}
	program := buildGuest(t, "web")
	root := tenant{Agent: s.Agent("one", bothRoles+"acl { enabled = true }\n"), token: "2b778dd9-f5f1-6f29-b4b4-9a5fa948757a"}
	root.Start()
	started(root.Agent)
	s.Await("access control is set up", Patience, func() error { return root.try(200, "PUT /v1/acl/bootstrap", `{"BootstrapSecret":"`+root.token+`"}`) })
	root.Env = []string{"STEPPE_TOKEN=" + root.token}
	must(0, WriteImage(program+".tar", webImage, program))
	s.Await("the node has the image", Patience, func() error {
		_, err := root.CLI("image", "load", program+".tar")
		return err
	})
	must(0, s.ip("-n", s.space("hub"), "addr", "add", addressA+"/24", "dev", "br0"))
	s.root = root
	s.a = s.team(root, "a", `timeout = "1s"`)
	s.b = s.team(root, "b", "timeout = \"20s\"\n check_restart { limit = 1 }")
	root.Env = []string{"STEPPE_TOKEN=" + s.b.token, "STEPPE_NAMESPACE=b"}
	s.Await("team B is served", 2*Patience, func() error { return s.login(addressB, "b.test", "user0", "right", 200) })
	s.Await("team A's task runs", 2*Patience, func() error { return s.a.runsUndisturbed() })
	return s
}

func (s *neighbours) team(root tenant, name, probe string) tenant {
	u := root.in(name)
	u.do(200, "PUT /v1/acl/policy/NS", fmt.Sprintf(`{"Name":%q,"Rules":%q}`, name, fmt.Sprintf(teamPolicy, name)))
	var token struct{ SecretID string }
	u.read("PUT /v1/acl/token", `{"Type":"client","Policies":["`+name+`"]}`, &token)
	u.token = token.SecretID
	hash := must(bcrypt.GenerateFromPassword([]byte("right"), bcrypt.MinCost))
	u.putUsers(loginsOfB, func(i int) string { return fmt.Sprintf("user%d:%s", i, hash) })
	u.runJob(fmt.Sprintf(teamJob, name, s.tag, probe))
	return u
}

func (u tenant) putUsers(n int, line func(i int) string) {
	var users strings.Builder
	for i := range n {
		fmt.Fprintln(&users, line(i))
	}
	u.do(200, "PUT /v1/var/users?namespace=NS", fmt.Sprintf(`{"Items":{"users":%q}}`, users.String()))
}

func (u tenant) runsUndisturbed() error {
	var allocs []model.AllocListStub
	u.read("GET /v1/job/web/allocations?namespace=NS", "", &allocs)
	if len(allocs) != 1 {
		return fmt.Errorf("%d allocations, want 1", len(allocs))
	}
	if task := allocs[0].TaskStates[u.namespace]; task == nil || task.State != model.TaskRunning || task.Restarts > 0 {
		return fmt.Errorf("the task is %+v, want it running without a restart", task)
	}
	return nil
}

func (s *neighbours) dialIngress(from string) (net.Conn, error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}, Timeout: Patience}
	return inSpace("/run/netns/"+s.space("hub"), func() (net.Conn, error) { return dialer.Dial("tcp", s.a.Addr+":80") })
}

func (s *neighbours) login(from, host, user, password string, want ...int) error {
	dial := func(context.Context, string, string) (net.Conn, error) { return s.dialIngress(from) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: Patience}
	resp, err := client.Get("http://" + user + ":" + password + "@" + host)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if !slices.Contains(want, resp.StatusCode) {
		return fmt.Errorf("login at %s: status %d, want %v", host, resp.StatusCode, want)
	}
	return nil
}

func (s *neighbours) execInB() error {
	if out, err := s.b.CLI("alloc", "exec", "-job", "web", "web"); err != nil {
		return fmt.Errorf("exec: %w: %s", err, out)
	}
	return nil
}

// setInA changes a setting of team A's task until the test ends, and returns the control group that has it.
func (s *neighbours) setInA(setting, value, usual string) string {
	for _, group := range s.Groups() {
		file := filepath.Join(group, setting)
		if _, err := os.Stat(file); err == nil && strings.HasSuffix(group, ".a") {
			must(0, os.WriteFile(file, []byte(value), 0))
			s.t.Cleanup(func() { must(0, os.WriteFile(file, []byte(usual), 0)) })
			return group
		}
	}
	s.t.Fatalf("no control group of team A has %s, among %v", setting, s.Groups())
	return ""
}

// neighboursInAGigabyte also returns the control group that limits the memory of the agent.
func neighboursInAGigabyte(t *testing.T) (*neighbours, string) {
	_, own, _ := strings.Cut(string(must(os.ReadFile("/proc/self/cgroup"))), ":memory:")
	group := must(os.MkdirTemp("/sys/fs/cgroup/memory"+strings.Fields(own)[0], "steppe-test-"))
	t.Cleanup(func() { _ = os.Remove(group) }) // after the site has ended its processes
	// The agent's drivers and proxy inherit the group. The two tasks have their own, and the rest of the gigabyte.
	must(0, os.WriteFile(group+"/memory.limit_in_bytes", []byte("960M"), 0))
	must(0, os.WriteFile(group+"/memory.swappiness", []byte("0"), 0))
	return newNeighbours(t, func(a *Agent) { must(0, os.WriteFile(group+"/cgroup.procs", fmt.Append(nil, a.PID()), 0)) }), group
}

// TestBadNeighbour has team A send what would exhaust a machine of 1 GB, while team B goes on working.
func TestBadNeighbour(t *testing.T) {
	tier.Accept(t, tier.Root)
	needCgroupV1(t)
	s, group := neighboursInAGigabyte(t)
	s.setInA("cpu.cfs_period_us", "1000000", "100000")
	s.setInA("cpu.cfs_quota_us", "1000", "-1")
	stop := s.workAsB()
	defer stop()
	// What a step opens stays open, so that the loads add up.
	for i, step := range []func(){s.deepPatches, s.largeConversions, s.wrongLogins, s.largeImport, s.slowWatches, s.fillNamespace, s.largeHeaders} {
		step()
		_, stat, _ := strings.Cut(string(must(os.ReadFile(group+"/memory.stat"))), "\nrss ")
		t.Logf("after step %d the processes have %s bytes", i+1, strings.Fields(stat)[0])
	}
	stop()
	if kills := must(os.ReadFile(group + "/memory.oom_control")); !bytes.Contains(kills, []byte("oom_kill 0\n")) {
		t.Errorf("got %q, want no process killed", kills)
	}
	if err := s.b.runsUndisturbed(); err != nil { // one failed probe restarts it
		t.Error(err)
	}
}

// workAsB repeats each kind of work until stop, and once more after that.
func (s *neighbours) workAsB() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var workers sync.WaitGroup
	s.b.storeMegabytes(1)
	for name, work := range map[string]func(round int) error{
		"logins": func(i int) error { return s.login(addressB, "b.test", fmt.Sprint("user", i%loginsOfB), "right", 200) },
		"execs":  func(int) error { return s.execInB() },
		"requests": func(i int) error {
			write := s.b.try(201, "POST "+configMapsPath, fmt.Sprintf(`{"metadata":{"name":"c%d"},"data":{"a":"b"}}`, i))
			return errors.Join(write, s.b.try(200, "GET "+configMapsPath, ""))
		},
	} {
		workers.Go(func() {
			var slowest time.Duration
			rounds := 0
			for last := false; !last; time.Sleep(250 * time.Millisecond) {
				last = ctx.Err() != nil
				rounds++
				began := time.Now()
				if err := work(rounds); err != nil {
					s.t.Errorf("team B's %s: %v", name, err)
					return
				}
				slowest = max(slowest, time.Since(began))
			}
			s.t.Logf("team B: %d %s, the slowest in %v", rounds, name, slowest)
		})
	}
	return func() {
		cancel()
		workers.Wait()
	}
}

// quickly checks the time that an answer takes.
func (s *neighbours) quickly(what string, send func() error) {
	began := time.Now()
	err := send()
	took := time.Since(began)
	s.t.Logf("%s: %v", what, took)
	if err != nil || took > answerTime {
		s.t.Errorf("%s: got %v after %v, want the answer within %v", what, err, took, answerTime)
	}
}

func (s *neighbours) deepPatches() {
	const leases = "/apis/coordination.k8s.io/v1/namespaces/NS/leases"
	s.a.do(201, "POST "+leases, `{"metadata":{"name":"l"}}`)
	for _, copies := range []int{14, 16} {
		patch := `[{"op":"add","path":"/a","value":{}}`
		for i := range copies {
			patch += fmt.Sprintf(`,{"op":"copy","from":"/a","path":%q}`, strings.Repeat("/a", 1<<i+1))
		}
		s.quickly("a patch that doubles its depth", func() error { return s.a.try(422, "JSON "+leases+"/l", patch+"]") })
	}
}

// largeConversions are allowed, since a mounted ConfigMap is one template however many keys it has.
func (s *neighbours) largeConversions() {
	s.a.do(201, "POST "+configMapsPath, manyKeys(2000, "a"))
	for _, n := range []int{100, 500} {
		s.quickly(fmt.Sprint(n, " containers with 2,000 files"), func() error { return s.a.try(201, dryDeployment, manyMounts(n)) })
	}
}

func (s *neighbours) wrongLogins() {
	hash := must(bcrypt.GenerateFromPassword([]byte("other"), bcrypt.DefaultCost))
	for _, lines := range []int{300, 16_000} {
		s.a.putUsers(lines, func(i int) string { return fmt.Sprintf("u:%s%05d", hash[:len(hash)-5], i) })
		for range 3 { // the proxy gets the variable meanwhile
			time.Sleep(time.Second)
			s.quickly(fmt.Sprint("a login against ", lines, " hashes"), func() error { return s.login(addressA, "a.test", "u", "wrong", 401, 503) })
		}
	}
}

// largeImport is allowed, since the team has no quota.
func (s *neighbours) largeImport() {
	var archive bytes.Buffer
	packer := gzip.NewWriter(&archive)
	must(packer.Write(must(tarOf(map[string][]byte{"large": bytes.Repeat([]byte("x"), 200<<20)}))))
	must(0, packer.Close())
	s.a.do(200, s.a.newVolume(), archive.String())
}

func (s *neighbours) slowWatches() {
	s.a.storeMegabytes(30)
	var readers sync.WaitGroup
	s.t.Cleanup(readers.Wait)
	for range 90 {
		resp := must(s.a.open("GET "+configMapsPath+"?watch=true", ""))
		readers.Go(func() {
			defer resp.Body.Close()
			for err := error(nil); err == nil && s.t.Context().Err() == nil; time.Sleep(time.Second) {
				_, err = io.CopyN(io.Discard, resp.Body, 64<<10)
			}
		})
	}
}

func (s *neighbours) fillNamespace() {
	for i := 30; i < 460; i++ {
		status, text := s.a.send("POST "+configMapsPath, megabyte(i))
		if status/100 == 4 {
			s.quickly(text, func() error { return s.a.try(status, "POST "+configMapsPath, megabyte(i)) })
			return
		} else if status != 201 {
			s.t.Fatalf("ConfigMap %d: status %d, want 201 or a refusal: %s", i, status, text)
		}
	}
	s.t.Error("team A has stored 460 MB, want a refusal")
}

func (s *neighbours) largeHeaders() {
	const head = "GET / HTTP/1.1\r\nHost: a.test\r\n"
	flood := func(connections int, text string) {
		for range connections {
			if conn, err := s.dialIngress(addressA); err == nil { // the proxy may reset it
				s.t.Cleanup(func() { conn.Close() })
				_ = conn.SetDeadline(time.Now().Add(answerTime))
				_, _ = io.WriteString(conn, text)
			}
		}
	}
	flood(1000, head+strings.ReplaceAll(numbered(8000, "#:\r\n"), ",", "")+"\r\n")
	flood(5000, head+"Long: "+strings.Repeat("x", 60_000))
	time.Sleep(5 * time.Second) // team B works beside them
}

// TestStuckProbeHoldsUpNoOther freezes a task, so that the start of its next probe never ends.
func TestStuckProbeHoldsUpNoOther(t *testing.T) {
	tier.CI(t)
	needCgroupV1(t)
	t.Parallel()
	s := newNeighbours(t, func(*Agent) {})
	group := s.setInA("freezer.state", "FROZEN", "THAWED")
	s.Await("a probe is stuck", Patience, func() error {
		if pids := strings.Fields(string(must(os.ReadFile(group + "/cgroup.procs")))); len(pids) < 2 {
			return fmt.Errorf("the group has the processes %v", pids)
		}
		return nil
	})
	if err := errors.Join(s.execInB(), s.b.runsUndisturbed()); err != nil {
		t.Error(err)
	}
}

package faults

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const webImage = "localhost/web:1"

const webJob = `job "web" {
  update {
    min_healthy_time = "200ms"
  }
  migrate {
    min_healthy_time = "200ms"
  }
  group "g" {
    count = 2
    network {
      port "http" { to = 80 }
    }
    service {
      name = "web"
      port = "http"
      node_port = 8080
      check {
        type     = "http"
        path     = "/health"
        interval = "1s"
        timeout  = "5s"
      }
    }
    task "t" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["80"]
        ports = ["http"]
      }
      env = { MARK, VERSION = "%d" }
      resources {
        cpu = 1000 # outweighs its clients when the machine is busy
      }
    }
  }
}`

// Each node has a client in a container, at port 8001, and one on the machine, at 8002.
const probeJob = `job "probe" {
  type = "system"
  group "g" {
    network {
      port "inside" { static = 8001 }
    }
    task "container" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["8001"]
        ports = ["inside"]
      }
      env = { MARK }
    }
    task "host" {
      driver = "raw_exec"
      config {
        command = %q
        args = ["8002", "` + plugins.HostResolver + `"]
      }
      env = { MARK }
    }
  }
}`

// shop is three machines, each a server and a node, that run the service web and its clients.
type shop struct {
	*Site
	nodes   []*Agent
	http    *http.Client
	program string
	version int
}

// newEmptyShop starts the machines, and gives them the image.
func newEmptyShop(t testing.TB, families Families) *shop {
	s := newClosedShop(t, families)
	s.open()
	return s
}

// buildGuest builds a static program of testdata, and returns its path. A machine without Go names a folder of them in STEPPE_GUESTS.
func buildGuest(t testing.TB, name string) string {
	if ready := os.Getenv("STEPPE_GUESTS"); ready != "" {
		return filepath.Join(ready, name)
	}
	return buildProgram(t, "./testdata/"+name)
}

func buildProgram(t testing.TB, dir string) string {
	program := filepath.Join(t.TempDir(), filepath.Base(dir))
	if err := BuildStatic(program, dir); err != nil {
		t.Fatal(err)
	}
	return program
}

// newClosedShop configures the machines, and starts none.
func newClosedShop(t testing.TB, families Families) *shop {
	s := &shop{Site: newSite(t, Namespaces, families)}
	s.http = &http.Client{Transport: &http.Transport{DialContext: s.dial, DisableKeepAlives: true}}
	s.program = buildGuest(t, "web")
	for i := range 3 {
		conf := fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 3\n retry_join = [%q]\n}\nclient {\n enabled = true\n%s}\n", s.machine(11), options)
		s.nodes = append(s.nodes, s.Agent(fmt.Sprintf("n%d", i+1), conf))
	}
	return s
}

func (s *shop) open() {
	for _, a := range s.nodes {
		a.Start()
	}
	s.complete()
	s.must(WriteImage(s.program+".tar", webImage, s.program))
	s.Await("all nodes have the image", Patience, func() error { // a node is ready a moment before its tunnel
		_, err := s.nodes[0].CLI("image", "load", s.program+".tar")
		return err
	})
}

func newShop(t testing.TB, families Families) *shop {
	s := newEmptyShop(t, families)
	s.run(fmt.Sprintf(probeJob, s.program))
	s.update()
	s.agreed(s.nodes, 2)
	return s
}

func (s *shop) complete() {
	for _, a := range s.nodes {
		s.Await("the cluster is complete", 2*Patience, func() error { return a.Nodes(len(s.nodes)) })
	}
}

func (s *shop) cli(args ...string) string {
	s.t.Helper()
	out, err := s.nodes[0].CLI(args...)
	if err != nil {
		s.t.Fatalf("%v: %v\n%s", args, err, out)
	}
	return out
}

// prints runs a command that ends as wanted, and prints lines that match some patterns.
func (s *shop) prints(succeeds bool, command string, patterns ...string) {
	s.t.Helper()
	out, err := s.nodes[0].CLI(strings.Fields(command)...)
	if (err == nil) != succeeds {
		s.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile("(?m)" + pattern).MatchString(out) {
			s.t.Fatalf("%s does not print %q:\n%s", command, pattern, out)
		}
	}
}

func (s *shop) run(job string) {
	s.t.Helper()
	file := filepath.Join(s.dir, "job.hcl")
	if err := os.WriteFile(file, []byte(strings.ReplaceAll(job, "MARK", fmt.Sprintf("%s = %q", Mark, s.tag))), 0o644); err != nil {
		s.t.Fatal(err)
	}
	s.cli("job", "run", "-detach", file)
}

func (s *shop) update() {
	s.version++
	s.run(fmt.Sprintf(webJob, s.version))
}

func (s *shop) deployed() {
	s.Await("the deployment ends", 2*Patience, func() error {
		var job model.Job
		if err := s.get(s.nodes[0].URL()+"/v1/job/web", &job); err != nil || !job.Stable {
			return errors.Join(err, errors.New("the version is not stable"))
		}
		return nil
	})
}

func (s *shop) get(url string, into any) error {
	resp, err := s.http.Get(url)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if into == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(into)
}

func (s *shop) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func probes(nodes []*Agent) (urls []string) {
	for _, a := range nodes {
		urls = append(urls, "http://"+a.Addr+":8001", "http://"+a.Addr+":8002")
	}
	return urls
}

func (s *shop) instances(via *Agent) (all []*model.ServiceRegistration, err error) {
	err = s.get(via.URL()+"/v1/service/web", &all)
	return all, err
}

// agreed waits until the catalogue has count instances (0: some) on these nodes and no other,
// and every client of theirs reaches exactly those by TCP and UDP.
func (s *shop) agreed(nodes []*Agent, count int) time.Duration {
	s.t.Helper()
	return s.Await("all nodes reach what the catalogue has", 2*Patience, func() error {
		all, err := s.instances(nodes[0])
		if err != nil || len(all) == 0 || count > 0 && len(all) != count {
			return errors.Join(err, fmt.Errorf("the catalogue has %d instances", len(all)))
		}
		var want []string
		for _, r := range all {
			if !slices.ContainsFunc(nodes, func(a *Agent) bool { return a.IP() == r.Address }) {
				return fmt.Errorf("the catalogue has an instance on %s", r.Address)
			}
			want = append(want, r.AllocID)
		}
		slices.Sort(want)
		for _, probe := range probes(nodes) {
			for _, network := range []string{"tcp", "udp"} {
				var got map[string]int
				if err := s.get(probe+"/ask?n=12&patience=500ms&to=web:80&net="+network, &got); err != nil ||
					!slices.Equal(slices.Sorted(maps.Keys(got)), want) {
					return errors.Join(err, fmt.Errorf("%s reaches by %s %v, not %v", probe, network, got, want))
				}
			}
		}
		return nil
	})
}

func (s *shop) address() string {
	var found []string
	s.must(s.get(probes(s.nodes)[0]+"/lookup?name=web", &found))
	return strings.Join(found, " ")
}

// underLoad has the clients make up to 300 connections a second during work. None may fail.
func (s *shop) underLoad(work func()) {
	urls := probes(s.nodes)
	answers, errs := make([]map[string]int, len(urls)), make([]error, len(urls))
	var wg sync.WaitGroup
	for i, probe := range urls {
		wg.Go(func() { errs[i] = s.get(probe+"/ask?every=20ms&patience=20s&net=tcp&to=web:80", &answers[i]) })
	}
	start := time.Now()
	work()
	for _, probe := range urls {
		s.must(s.get(probe+"/enough", nil))
	}
	wg.Wait()
	s.must(errors.Join(errs...))
	total := 0
	for i, got := range answers {
		for answer, n := range got {
			total += n
			if strings.HasPrefix(answer, "error") {
				s.t.Errorf("%s: %d times %s", urls[i], n, answer)
			}
		}
	}
	s.t.Logf("%d requests in %v, over %d versions", total, time.Since(start).Round(time.Second), s.version)
}

// sicken has one instance's check fail, and measures until no node reaches it.
func (s *shop) sicken() time.Duration {
	all, err := s.instances(s.nodes[0])
	s.must(err)
	tell := func(path string) { // only the nodes reach a dynamic port
		client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: s.dialerIn("n1")}}
		s.must(must(client.Get("http://" + net.JoinHostPort(all[0].Address, fmt.Sprint(all[0].Port)) + path)).Body.Close())
	}
	tell("/sick")
	took := s.agreed(s.nodes, 1)
	tell("/well")
	s.agreed(s.nodes, 2)
	return took
}

func (s *shop) dialerIn(space string) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return inSpace("/run/netns/"+s.space(space), func() (net.Conn, error) { return new(net.Dialer).DialContext(ctx, network, address) })
	}
}

// flush removes a machine's rules, and measures until they are back.
func (s *shop) flush() time.Duration {
	s.must(exec.Command("ip", "netns", "exec", s.space("n2"), "nft", "flush", "ruleset").Run())
	return s.agreed(s.nodes, 2)
}

// nodePorts waits until every node leads the hub to both instances.
func (s *shop) nodePorts() {
	for _, a := range s.nodes {
		seen := map[string]bool{}
		s.Await("the node port of "+a.Name+" balances", Patience, func() error {
			resp, err := s.http.Get("http://" + a.Addr + ":8080")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			id, err := io.ReadAll(resp.Body)
			seen[string(id)] = true
			if len(seen) < 2 {
				return fmt.Errorf("only %s answers", id)
			}
			return err
		})
	}
}

// hosting is a node with an instance.
func (s *shop) hosting() *Agent {
	all, err := s.instances(s.nodes[0])
	s.must(err)
	return s.nodes[slices.IndexFunc(s.nodes, func(a *Agent) bool { return a.IP() == all[0].Address })]
}

// lose has a machine vanish, and measures until no other reaches for it.
func (s *shop) lose(a *Agent) time.Duration {
	s.Cut(a)
	a.Signal(syscall.SIGKILL)
	took := s.agreed(slices.DeleteFunc(slices.Clone(s.nodes), func(b *Agent) bool { return a == b }), 0)
	s.Heal(a)
	s.revive(a)
	return took
}

func (s *shop) revive(a *Agent) {
	a.Start()
	s.complete()
	s.agreed(s.nodes, 2)
}

// kill kills a machine, the leader, or an agent with its plugins, in turn.
func (s *shop) kill(round int, dice *rand.Rand) {
	a := s.nodes[dice.IntN(len(s.nodes))]
	if round%3 == 0 {
		s.t.Logf("a lost machine was out after %v", s.lose(s.hosting()))
		return
	}
	s.update()
	time.Sleep(time.Duration(dice.IntN(1000)) * time.Millisecond)
	if leader, err := a.Leader(); err == nil && round%3 == 1 {
		a = leader
	}
	a.Signal(syscall.SIGKILL)
	for _, p := range s.processes() {
		if round%3 == 2 && p.agent == a.Name && (p.kind == "network" || p.kind == "driver") {
			_ = syscall.Kill(p.pid, syscall.SIGKILL) // it may have ended
		}
	}
	time.Sleep(time.Duration(dice.IntN(4000)) * time.Millisecond)
	s.revive(a)
	s.deployed()
	s.agreed(s.nodes, 2)
}

// TestServices is the life of a service: its clients notice no update and no restart of an
// agent, reach only what is healthy, and never see another address.
func TestServices(t *testing.T) {
	tier.CI(t)
	testServices(t, OnlyIPv4, 0, 1)
}

func TestServicesAtScale(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testServices(t, OnlyIPv4, 30*time.Second, 20)
}

func testServices(t *testing.T, families Families, load time.Duration, kills int) {
	t.Parallel()
	s := newShop(t, families)
	address := s.address()
	builds := []string{filepath.Join(s.dir, "next"), Binary} // another file is another build: its plugins are replaced
	s.must(exec.Command("cp", Binary, builds[0]).Run())
	s.deployed()
	s.underLoad(func() {
		for end, first := time.Now().Add(load), true; first || time.Now().Before(end); first = false {
			s.update()
			for _, a := range s.nodes {
				a.Signal(syscall.SIGTERM)
				a.Use(builds[s.version%2])
				a.Start()
				s.complete()
			}
			s.deployed()
		}
	})
	s.agreed(s.nodes, 2)
	t.Logf("a failing instance was out after %v", s.sicken())
	s.nodePorts()
	t.Logf("flushed rules were back after %v", s.flush())
	s.nodePorts()
	dice := rand.New(rand.NewPCG(1, 2))
	for round := range kills {
		s.kill(round, dice)
	}
	drained, snapshot := s.hosting().Name, filepath.Join(s.dir, "snapshot")
	for _, commands := range [][]string{
		{"node drain -enable -yes -ignore-system " + drained, "node drain -disable -yes " + drained},
		{"job stop -yes web", "job start -detach web"},
		{"operator snapshot save " + snapshot, "job stop -yes -purge web", "system gc", "operator snapshot restore " + snapshot},
	} {
		for _, command := range commands {
			s.cli(strings.Fields(command)...)
		}
		s.agreed(s.nodes, 2)
		if s.address() != address {
			t.Errorf("after %q the address is %q, not %q", commands, s.address(), address)
		}
	}
	for _, a := range s.nodes {
		a.Signal(syscall.SIGKILL)
	}
	s.underLoad(func() { time.Sleep(time.Second) })
}

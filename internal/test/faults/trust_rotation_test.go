package faults

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/authority"
	"github.com/steppe-project/steppe/agent/trust"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/rotation"
)

// podJob has what an operator's pod has, and a template that restarts it if its variable changes.
const podJob = `job "pod" {
  constraint {
    attribute = "${node.unique.name}"
    value     = "n2"
  }
  task "t" {
    driver = "raw_exec"
    identity {
      kubernetes      = true
      service_account = "default"
    }
    template {
      data        = "{{ with nomadVar \"nomad/jobs/pod\" }}{{ .k }}{{ end }}"
      destination = "local/k"
    }
    config {
      command = "/bin/sh"
      args    = ["-c", "printf $KUBERNETES_SERVICE_PORT >local/port; exec sleep 100000"]
    }
    env = { MARK }
  }
}`

// rotating is a secured cluster. Its commands go to the agent via.
type rotating struct {
	*shop
	via   *Agent
	token string
}

// newRotating secures a shop, and starts the pod.
func newRotating(s *shop, via *Agent) *rotating {
	r := &rotating{shop: s, via: via}
	s.Await("all nodes are ready", Patience, func() error { return via.Nodes(len(s.agents)) })
	r.command("operator", "autopilot", "set-config", "-server-stabilization-time", "100ms")
	r.command("var", "put", "nomad/jobs/pod", "k=before")
	s.run(podJob)
	via.AwaitRunning("pod", 1)
	for _, a := range s.agents {
		a.Env = []string{"XDG_CONFIG_HOME=" + filepath.Join(s.dir, "user")}
	}
	r.login(r.command("operator", "secure"))
	return r
}

func (r *rotating) command(args ...string) string {
	r.t.Helper()
	out, err := r.via.CLI(args...)
	if err != nil {
		r.t.Fatalf("%v: %v\n%s\n%s", args, err, out, r.logs())
	}
	return out
}

// login uses the token that a command has printed, if any, and the authorities that are trusted now.
func (r *rotating) login(out string) {
	if found := regexp.MustCompile(`_TOKEN=(\S+)`).FindStringSubmatch(out); found != nil {
		r.token = found[1]
	}
	for _, a := range r.agents {
		a.UseToken(r.token)
	}
}

func (r *rotating) podFile(name string) string {
	files, _ := filepath.Glob(filepath.Join(r.nodes[1].DataDir, "alloc", "*", "t", "local", "port"))
	return string(must(os.ReadFile(filepath.Join(files[0], "..", "..", name))))
}

const podCA, podToken = "secrets/serviceaccount/ca.crt", "secrets/serviceaccount/token"

// asPod calls the Kubernetes API as the pod does.
func (r *rotating) asPod(ca, token string) error {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca))
	dial := func(_ context.Context, network, address string) (net.Conn, error) {
		return inSpace("/run/netns/"+r.space("n2"), func() (net.Conn, error) { return net.Dial(network, address) })
	}
	req := must(http.NewRequestWithContext(short(), http.MethodGet, "https://"+kube.APIAddress+":"+r.podFile("local/port")+"/apis", nil))
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := (&http.Transport{DialContext: dial, TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	return nil
}

// calling writes and reads a variable through each agent during work. No call may fail.
func (r *rotating) calling(work func()) {
	var callers sync.WaitGroup
	var done atomic.Bool
	defer callers.Wait()
	defer done.Store(true)
	for _, a := range seq.Select(r.agents, (*Agent).Up) {
		variables := a.API.Variables()
		callers.Go(func() {
			for n, pace := 0, time.Tick(20*time.Millisecond); !done.Load(); <-pace {
				n++
				want := &model.Variable{Path: "load/" + a.Name, Items: map[string]string{"n": fmt.Sprint(n)}}
				_, _, putErr := variables.Put(r.t.Context(), want, nil, nil)
				got, _, err := variables.History(r.t.Context(), want.Path, nil)
				if err = errors.Join(putErr, err); err != nil || !maps.Equal(got[0].Items, want.Items) {
					r.t.Errorf("call %d through %s: got %v, %v, want %v", n, a.Name, got, err, want.Items)
					return
				}
			}
		})
	}
	work()
}

// planned runs the rotations that all clusters have.
func (r *rotating) planned() {
	r.calling(func() { r.command("rotate", "authority") })
	r.login("")
	r.calling(func() {
		r.command("rotate", "authority", "-finish")
		r.command("rotate", "gossip")
		r.command("rotate", "variables")
	})
}

func keysOf(a *Agent) trust.Keys { return must(trust.Dir(a.DataDir).Keys()) }

// agree waits until the agents have the same single authority and gossip key, and only their nodes are ready.
func (r *rotating) agree(agents ...*Agent) {
	r.t.Helper()
	r.Await("the agents have the same keys", Patience, func() error {
		for _, a := range agents {
			if got, want := keysOf(a), keysOf(r.via); got.Generation != want.Generation || len(got.Trusted) != 1 || len(got.Gossip) != 1 {
				return fmt.Errorf("%s has generation %d with %d authorities, want %d with one", a.Name, got.Generation, len(got.Trusted), want.Generation)
			}
			a.UseToken(r.token)
			if err := a.Nodes(len(agents)); err != nil {
				return fmt.Errorf("%s: %w", a.Name, err)
			}
		}
		return nil
	})
}

func (r *rotating) sameTasks(want map[string]int) {
	r.t.Helper()
	if got := r.Tasks(); !maps.Equal(got, want) {
		r.t.Errorf("got the tasks %v, want %v", got, want)
	}
}

// awaitDown stops an agent until the servers have noticed.
func (r *rotating) awaitDown(a *Agent) {
	a.PowerOff()
	r.Await(a.Name+" is down", 2*Patience, func() error { return r.via.Nodes(len(seq.Select(r.agents, (*Agent).Up))) })
}

func TestRotation(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := &shop{Site: NewSite(t, Namespaces)}
	for i := range 3 {
		conf := fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = 3\n retry_join = [%q]\n}\nclient {\n enabled = true\n%s}\n", subnet+"11", options)
		s.nodes = append(s.nodes, s.Agent(fmt.Sprintf("n%d", i+1), conf))
	}
	n1, n2, n3 := s.nodes[0], s.nodes[1], s.nodes[2]
	worker := s.Agent("worker", clientOf(n1))
	for _, a := range s.agents {
		a.Start()
	}
	r := newRotating(s, n1)
	tasks, snapshot := s.Tasks(), filepath.Join(s.dir, "before.snap")
	ca, token := r.podFile(podCA), r.podFile(podToken)
	r.command("operator", "snapshot", "save", snapshot)

	t.Log("planned rotations fail no call, and a node that was away follows")
	r.awaitDown(worker)
	r.planned()
	worker.Start()
	r.agree(r.agents...)
	r.must(r.asPod(ca, token))

	t.Log("a server that is not in Raft gets no key")
	removed := must(trust.Dir(n3.DataDir).Temporary(authority.Identity{ID: "removed", Role: join.Server, Region: "global"}))
	_, err := inSpace("/run/netns/"+s.space("hub"), func() (*trust.Grant, error) { return trust.Renew(short(), n1.Addr+":4647", "", removed) })
	failsWith(t, "its renewal", err, "gets no keys")

	t.Log("a server is stolen")
	n3.PowerOff()
	oldToken, invitation := r.token, must(n1.API.Cluster().CreateJoinToken(short(), join.Options{Role: join.Server}))
	out := r.command("rotate", "-stolen", "n3", "-yes", "-data-dir", n1.DataDir)
	failsWith(t, "the list of what to change", errors.New(out), "default/nomad/jobs/pod")
	r.login(out)
	r.agree(n1, n2, worker)
	r.Await("the pod has a new token, and works with the authority that it has read", Patience, func() error { return r.asPod(ca, r.podFile(podToken)) })
	if err := r.asPod(r.podFile(podCA), r.podFile(podToken)); err != nil || r.podFile(podCA) == ca {
		t.Errorf("got %v, want the pod to work with a new ca.crt", err)
	}
	r.sameTasks(tasks)

	t.Log("an old snapshot restores, and lets nobody back in")
	r.must(n1.API.Cluster().RestoreSnapshot(t.Context(), strings.NewReader(string(must(os.ReadFile(snapshot))))))
	failsWith(t, "the variable from before", errors.New(r.command("var", "get", "nomad/jobs/pod")), "before")
	failsWith(t, "the pod's old token", r.asPod(ca, token), "401")
	n2.UseToken(oldToken)
	failsWith(t, "the old management token", n2.Nodes(3), "not found")
	out, _ = n3.CLI("join", n1.Addr, invitation.Secret, "-no-start", "-data-dir", filepath.Join(s.dir, "d"), "-config-dir", filepath.Join(s.dir, "c"))
	failsWith(t, "the old join token", errors.New(out), "older than its authority")
	r.getsNothing(n3)
}

// getsNothing starts a copy of a removed server's directory, and checks that none of its keys is of use.
func (r *rotating) getsNothing(stolen *Agent) {
	disk := trust.Dir(stolen.DataDir + "-copy")
	r.must(exec.Command("cp", "-a", stolen.DataDir, string(disk)).Run())
	before := must(disk.ServerKeys())
	stolen.Start("-data-dir", string(disk))
	secured{Site: r.Site}.logged(stolen, "has another authority than this agent")
	if after := must(disk.ServerKeys()); len(after) != len(before) || slices.Equal(must(disk.Keys()).Gossip[0], keysOf(r.via).Gossip[0]) {
		r.t.Errorf("got the keys %v, want %v and another gossip key than the cluster's", seq.SortedKeys(after), seq.SortedKeys(before))
	}
	if peers := r.command("operator", "raft", "list-peers"); strings.Contains(peers, stolen.Addr) {
		r.t.Errorf("got the peers %s, want none at %s", peers, stolen.Addr)
	}
	if _, id, err := r.via.API.Variables().ExportKey(short()); err != nil || before["variables-"+id] != nil {
		r.t.Errorf("got the key %s, %v, want one that the stolen disk lacks", id, err)
	}
	stolen.PowerOff()
}

// killingLeaders kills and restarts each server that begins a step for the first time, until a command has ended.
func (r *rotating) killingLeaders(args ...string) (out string) {
	steps := regexp.MustCompile(`rotating keys.* step="([^"]+)"`)
	read := map[*Agent]int{}
	for _, a := range r.agents {
		read[a] = len(a.Log(1 << 30))
	}
	ended := make(chan error)
	go func() {
		var err error
		out, err = r.via.CLI(args...)
		ended <- err
	}()
	var killed []string
	for pace := time.Tick(time.Millisecond); ; {
		select {
		case err := <-ended:
			if err != nil || len(killed) == 0 {
				r.t.Fatalf("%v: got %v after kills in %q, want success after some\n%s\n%s", args, err, killed, out, r.logs())
			}
			r.t.Logf("%v: killed the leader in %q", args[:2], killed)
			return out
		case <-pace:
		}
		for _, a := range seq.Select(r.agents, (*Agent).Up) {
			if found := steps.FindAllStringSubmatch(a.Log(1 << 30)[read[a]:], -1); found != nil && !slices.Contains(killed, found[len(found)-1][1]) {
				a.Signal(syscall.SIGKILL)
				killed = append(killed, found[len(found)-1][1])
				a.Start()
			}
		}
	}
}

func TestRotationUnderLoad(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newShop(t, OnlyIPv4)
	n1, n2, n3 := s.nodes[0], s.nodes[1], s.nodes[2]
	s.deployed()
	s.cli("network", "enable", "-range", networkRange)
	s.run(mateJob)
	s.isKnown(n1, n2)
	apart := strings.Replace(clientOf(n1), "{", "{\n node_pool = \"apart\"", 1) // these get no tasks
	spare := apart + "server {\n enabled = true\n}\n"
	n4, n5, worker, away := s.Agent("n4", spare), s.Agent("n5", spare), s.Agent("worker", apart), s.Agent("away", apart)
	for _, a := range s.agents[3:] {
		a.Start()
	}
	r := newRotating(s, n1)
	tasks := s.Tasks()
	s.pull(n1, s.mateAddress(n2)+":8003", "10ms")
	theft := []string{"rotate", "-yes", "-data-dir", n1.DataDir, "-stolen"}
	s.underLoad(func() {
		r.planned()
		r.calling(func() { r.command("rotate", rotation.Network) })
		t.Logf("the download stalled for %v", s.goesOn(n1))
		r.killingLeaders("rotate", rotation.Authority, "-finish")
		for _, what := range []string{rotation.Gossip, rotation.Variables, rotation.Network} {
			r.agree(r.agents...)
			r.killingLeaders("rotate", what)
		}
		r.agree(r.agents...)

		t.Log("a stolen server still runs and leads, and a node that is away must join again")
		r.awaitDown(away)
		r.Await("n5 leads", Patience, func() error {
			_, err := n1.CLI("operator", "raft", "transfer-leadership", "-peer-address", n5.Addr+":4647")
			if leader, _ := n1.Leader(); leader == n5 {
				return nil
			}
			return fmt.Errorf("not yet: %v", err)
		})
		out := r.command(append(theft, "n5")...)
		t.Log(out)
		r.login(out)
		n5.PowerOff()
		r.getsNothing(n5)
		away.Start()
		secured{Site: r.Site}.logged(away, "has another authority than this agent")
		line := r.command("join-token", "create", "-agent", regexp.MustCompile(`-agent (\S+)`).FindStringSubmatch(out)[1])
		must(away.CLI("join", n1.Addr, regexp.MustCompile(`steppe-client-\S+`).FindString(line), "-data-dir", away.DataDir))
		r.agree(n1, n2, n3, n4, worker, away)

		t.Log("another server is stolen while leaders die, and then a client")
		n4.PowerOff()
		r.login(r.killingLeaders(append(theft, "n4")...))
		r.agree(n1, n2, n3, worker, away)
		t.Log(r.command(append(theft, "worker")...))
		r.agree(n1, n2, n3, away)
	})
	t.Logf("the download stalled for %v", s.goesOn(n1))
	r.sameTasks(tasks)
	if peers, _ := n1.CLI("network", "status"); !strings.Contains(peers, "n3") || regexp.MustCompile(`n4|n5|worker`).MatchString(peers) {
		t.Errorf("got %s, want a network without the stolen machines", peers)
	}
	if slices.Equal(keysOf(worker).Gossip[0], keysOf(n1).Gossip[0]) {
		t.Error("the stolen client got the gossip key, want it to keep the old one")
	}
}

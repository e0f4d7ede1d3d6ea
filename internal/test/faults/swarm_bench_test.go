package faults

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/bench/proc"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model/join"
)

const (
	callinImage = "localhost/callin:1"
	callinPort  = ":7000"
	// callinStack has the text of the calls, and the number of replicas. Swarm's default endpoint mode needs IPVS, which not every kernel has.
	// Fifty of Steppe's default reservations do not fit on two cores.
	callinStack = `version: "3.8"
services:
  %[1]s:
    image: ` + callinImage + `
    command: [callin, "` + subnet + "1" + callinPort + `"]
    environment: {CALL: %[2]s}
    deploy:
      replicas: %[3]d
      endpoint_mode: dnsrr
      resources: {reservations: {cpus: "0.01"}}
      update_config: {parallelism: 2}
`
)

// orchestrator runs stack files on the first of three machines, or on all once they have joined.
type orchestrator interface {
	deploy(name, file string)
	remove(name string)
	joinOthers()
	awaitMachines()
	// pids returns the processes that it has on the first machine. They may include those of containers.
	pids() []int
}

// stackRunner times an orchestrator by the calls of its containers.
type stackRunner struct {
	orchestrator
	site    *Site
	figures map[string][]float64

	mu    sync.Mutex
	calls map[string][]call // by their text
}

type call struct {
	at   time.Time
	from string
}

// BenchmarkSwarm has Steppe and Docker Swarm take turns with the same stack files. Each has its defaults.
func BenchmarkSwarm(b *testing.B) {
	tier.Needs(b, tier.Root, "containerd", "runc", "iptables")
	program := buildGuest(b, "callin")
	must(0, WriteImage(program+".tar", callinImage, program))
	steppe, swarm := newSteppeStacks(b, program+".tar"), newSwarm(b, program+".tar")
	runners := map[string]*stackRunner{"steppe": newStackRunner(steppe, steppe.Site), "swarm": newStackRunner(swarm, swarm.Site)}
	inTurn := func(step func(*stackRunner)) {
		step(runners["steppe"])
		step(runners["swarm"])
	}
	settle()
	inTurn(func(r *stackRunner) { r.note("MB/idle", r.memory()) })
	turns := 0
	for ; b.Loop(); turns++ {
		for i := range 2 {
			inTurn(func(r *stackRunner) { r.timeOne(fmt.Sprint("one", 2*turns+i)) })
		}
		inTurn(func(r *stackRunner) { r.timeFifty(fmt.Sprint("fifty", turns)) })
		inTurn(func(r *stackRunner) { r.timeUpdate(fmt.Sprint("ten", turns)) })
	}
	inTurn(func(r *stackRunner) { r.joinOthers() })
	for turn := range turns {
		inTurn(func(r *stackRunner) { r.timeLoss(fmt.Sprint("spread", turn)) })
	}
	for name, r := range runners {
		b.Log(name, r.figures)
		for unit, figures := range r.figures {
			b.ReportMetric(middle(figures), unit+"-"+name)
		}
	}
}

func newStackRunner(o orchestrator, s *Site) *stackRunner {
	r := &stackRunner{orchestrator: o, site: s, figures: map[string][]float64{}, calls: map[string][]call{}}
	listener := must(inSpace("/run/netns/"+s.space("hub"), func() (net.Listener, error) { return net.Listen("tcp", s.machine(1)+callinPort) }))
	s.t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go r.answer(conn)
		}
	}()
	return r
}

func (r *stackRunner) answer(conn net.Conn) {
	defer conn.Close()
	c := call{at: time.Now(), from: conn.RemoteAddr().(*net.TCPAddr).IP.String()}
	text, _ := io.ReadAll(conn) // a call without its text is not counted
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls[string(text)] = append(r.calls[string(text)], c)
}

func (r *stackRunner) note(unit string, figure float64) {
	r.figures[unit] = append(r.figures[unit], figure)
}

func (r *stackRunner) awaitCalls(text string, n int) (calls []call) {
	r.site.Await("the containers of "+text+" call in", 5*Patience, func() error {
		r.mu.Lock()
		defer r.mu.Unlock()
		calls = slices.Clone(r.calls[text])
		return errorIf(len(calls) < n, fmt.Sprintf("%d of %d have", len(calls), n))
	})
	return calls[:n]
}

// run deploys a stack, and returns the seconds from the command until the last of its containers has called.
func (r *stackRunner) run(name, text string, replicas int) float64 {
	file := filepath.Join(r.site.dir, name+".yml")
	must(0, os.WriteFile(file, fmt.Appendf(nil, callinStack, name, text, replicas), 0o600))
	syscall.Sync()
	began := time.Now()
	r.deploy(name, file)
	return r.awaitCalls(text, replicas)[replicas-1].at.Sub(began).Seconds()
}

func (r *stackRunner) timeOne(name string) {
	r.note("s/one", r.run(name, name, 1))
	r.remove(name)
}

func (r *stackRunner) timeFifty(name string) {
	r.note("s/fifty", r.run(name, name, 50))
	time.Sleep(5 * time.Second)
	r.note("MB/fifty", r.memory())
	r.remove(name)
}

func (r *stackRunner) timeUpdate(name string) {
	r.run(name, name, 10)
	r.note("s/update", r.run(name, name+"-new", 10))
	r.remove(name)
}

// timeLoss pulls the cable of a machine that has a replica and does not lead.
func (r *stackRunner) timeLoss(name string) {
	r.awaitMachines()
	r.run(name, name, 3)
	calls := r.awaitCalls(name, 3)
	others := r.site.agents[1:]
	i := slices.IndexFunc(others, func(a *Agent) bool {
		return slices.ContainsFunc(calls, func(c call) bool { return c.from == a.Addr })
	})
	if i < 0 {
		r.site.t.Fatalf("all replicas run on the first machine: %v", calls)
	}
	began := time.Now()
	r.site.Cut(others[i])
	r.note("s/loss", r.awaitCalls(name, 4)[3].at.Sub(began).Seconds())
	r.site.Heal(others[i])
	r.awaitMachines()
	r.remove(name)
}

// memory returns the PSS of the orchestrator's own processes, in MB.
func (r *stackRunner) memory() (mb float64) {
	for _, pid := range slices.Compact(slices.Sorted(slices.Values(r.pids()))) {
		dir := fmt.Sprint("/proc/", pid)
		if name, _ := os.ReadFile(dir + "/comm"); string(name) != "callin\n" {
			own, _ := proc.Memory(dir, "Pss") // it may have ended
			mb += own
		}
	}
	return mb
}

// awaitNoContainers waits until the containers of a removed stack have ended, so that the next turn has the machine to itself.
func awaitNoContainers(s *Site) {
	s.Await("the containers have ended", 2*Patience, func() error {
		files, _ := filepath.Glob("/proc/[0-9]*/comm") // the pattern is valid
		return errorIf(slices.ContainsFunc(files, func(file string) bool {
			name, _ := os.ReadFile(file) // it may have ended
			return string(name) == "callin\n"
		}), "some run")
	})
	time.Sleep(2 * time.Second) // for their networks and files
}

// steppeStacks is a cluster of steppe init and join.
type steppeStacks struct {
	*repairs
	image string
}

func newSteppeStacks(b *testing.B, image string) steppeStacks {
	s := steppeStacks{repairs: newInitialized(b, ""), image: image}
	s.loadImage(image)
	return s
}

func (s steppeStacks) deploy(name, file string) {
	s.server.succeeds("apply", "-project-name", name, file)
}

func (s steppeStacks) remove(name string) {
	s.server.succeeds("app", "delete", "-yes", name)
	awaitNoContainers(s.Site)
}

func (s steppeStacks) joinOthers() {
	for _, name := range []string{"m2", "m3"} {
		s.machine = s.Agent(name, "")
		s.join(join.Client)
	}
	s.awaitMachines()
	s.loadImage(s.image)
}

func (s steppeStacks) awaitMachines() { s.awaitNodes(len(s.agents)) }

func (s steppeStacks) pids() []int { return s.server.machinePIDs() }

// swarm has one manager. Its machines are agents that are never started.
type swarm struct {
	*Site
	image   string
	manager *dockerSite
}

func newSwarm(b *testing.B, image string) *swarm {
	tier.Run(b, "internal/test/faults/testdata/docker/install.sh", tier.Cache(b, "docker"))
	s := &swarm{Site: NewSite(b, Namespaces), image: image}
	s.manager = s.addMachine("m1")
	s.manager.awaitScript(`docker swarm init --advertise-addr ` + s.manager.agent.Addr)
	return s
}

func (s *swarm) addMachine(name string) *dockerSite {
	m := &dockerSite{Site: s.Site, agent: s.Agent(name, "")}
	m.env = append(os.Environ(), "PATH="+tier.Cache(s.t, "docker", "bin")+":"+os.Getenv("PATH"), "HOME="+s.dir, "DOCKER_HOST="+m.socket())
	s.t.Cleanup(m.killDocker)
	m.bootDocker()
	m.awaitScript(`docker load -i ` + s.image)
	return m
}

func (s *swarm) docker(args ...string) string {
	cmd := exec.Command(filepath.Join(tier.Cache(s.t, "docker", "bin"), "docker"), args...)
	cmd.Env = s.manager.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.t.Fatalf("docker %v: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s *swarm) deploy(name, file string) {
	s.docker("stack", "deploy", "--resolve-image", "never", "-c", file, name)
}

func (s *swarm) remove(name string) {
	s.manager.awaitScript(`docker stack rm ` + name) // it fails if the network is still in use
	awaitNoContainers(s.Site)
	s.manager.awaitScript(`[ -z "$(docker ps -aq)" ]`)
}

func (s *swarm) joinOthers() {
	for _, name := range []string{"m2", "m3"} {
		s.addMachine(name).awaitScript(fmt.Sprintf(`docker swarm join --token %s %s`, s.docker("swarm", "join-token", "-q", "worker"), s.manager.agent.Addr))
	}
}

func (s *swarm) awaitMachines() {
	s.manager.awaitScript(`[ $(docker node ls | grep -c Ready) = ` + strconv.Itoa(len(s.agents)) + ` ]`)
}

// pids returns the processes in the daemon's PID namespace: dockerd, containerd and its shims.
func (s *swarm) pids() (pids []int) {
	own := must(os.Readlink(fmt.Sprintf("/proc/%d/ns/pid_for_children", s.manager.daemon.Process.Pid)))
	links, _ := filepath.Glob("/proc/[0-9]*/ns/pid") // the pattern is valid
	for _, link := range links {
		if space, _ := os.Readlink(link); space == own {
			pids = append(pids, must(strconv.Atoi(strings.Split(link, "/")[2])))
		}
	}
	return pids
}

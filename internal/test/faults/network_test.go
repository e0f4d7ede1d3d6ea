package faults

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// Each node has an instance at port 8003, which no service leads to.
const mateJob = `job "mate" {
  type = "system"
  group "g" {
    network {
      port "inside" { static = 8003 }
    }
    task "t" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["8003"]
        ports = ["inside"]
      }
      env = { MARK }
    }
  }
}`

// networkRange is not the default, which holds the addresses of a site's machines.
const networkRange = "10.96.0.0/16"

func mate(a *Agent) string { return "http://" + a.Addr + ":8003" }

// mateAddress waits for a node's mate, and returns its own address.
func (s *shop) mateAddress(a *Agent) (address string) {
	s.t.Helper()
	s.Await("the mate on "+a.Name+" runs", Patience, func() error { return s.get(mate(a)+"/address", &address) })
	return address
}

// isKnown waits until the mate on a machine reaches another's, or else the service web, under its own address. The
// addresses are read anew each time, because a node that was too slow gets a new instance.
func (s *shop) isKnown(from, to *Agent) {
	s.t.Helper()
	s.Await("the mate on "+from.Name+" is known by its address", 2*Patience, func() error {
		own, target := "", "web:80"
		err := s.get(mate(from)+"/address", &own)
		if to != nil {
			err = errors.Join(err, s.get(mate(to)+"/address", &target))
			target += ":8003"
		}
		var got map[string]int
		if err == nil {
			err = s.get(mate(from)+"/ask?n=8&patience=2s&net=tcp&to="+target+"/caller", &got)
		}
		if err != nil || len(got) != 1 || got[own] == 0 {
			return errors.Join(err, fmt.Errorf("%s sees it as %v, not as %s", target, got, own))
		}
		return nil
	})
}

type pulled struct {
	Bytes   int64
	Stall   time.Duration
	Failure string
}

// pull has the mate on a machine start a download, with a pause after every 120 kB. An empty address stops it.
func (s *shop) pull(a *Agent, address, pause string) {
	s.t.Helper()
	s.must(s.get(mate(a)+"/pull?to="+address+"&pause="+pause, nil))
}

func (s *shop) pulled(a *Agent) (p pulled) {
	s.t.Helper()
	s.must(s.get(mate(a)+"/pulled", &p))
	if p.Failure != "" {
		s.t.Fatalf("the download on %s has failed: %s", a.Name, p.Failure)
	}
	return p
}

// goesOn waits until a download has got more than the sockets can have buffered, and returns its longest stall.
func (s *shop) goesOn(a *Agent) (stall time.Duration) {
	s.t.Helper()
	before := s.pulled(a)
	stall = before.Stall
	s.Await("the download on "+a.Name+" goes on", 2*Patience, func() error {
		now := s.pulled(a)
		stall = max(stall, now.Stall)
		if now.Bytes-before.Bytes < 8<<20 {
			return fmt.Errorf("it has got %d bytes", now.Bytes-before.Bytes)
		}
		return nil
	})
	return stall
}

// inTheClear reports whether a frame on the switch has the text of a download during work.
func (s *shop) inTheClear(work func()) bool {
	const all = unix.ETH_P_ALL << 8 // in network byte order
	fd := must(inSpace("/run/netns/"+s.space("hub"), func() (int, error) {
		return unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, all)
	}))
	capture := os.NewFile(uintptr(fd), "capture")
	defer capture.Close()
	var seen atomic.Bool
	go func() {
		for frame := make([]byte, 256); ; {
			n, err := capture.Read(frame)
			if err != nil {
				return
			}
			if bytes.Contains(frame[:n], []byte("(in the clear)")) {
				seen.Store(true)
			}
		}
	}()
	work()
	return seen.Load()
}

// killTunnel kills the process of a machine's tunnel. It is false if the kernel does that work.
func (s *shop) killTunnel(a *Agent) bool {
	for _, p := range s.processes() {
		if p.kind == "tunnel" && p.agent == a.Name {
			s.must(syscall.Kill(p.pid, syscall.SIGKILL))
			return true
		}
	}
	return false
}

// status waits until network status succeeds and has some words.
func (s *shop) status(words ...string) {
	s.t.Helper()
	s.Await("the network's status", 2*Patience, func() error {
		out, err := s.nodes[0].CLI("network", "status")
		for _, w := range words {
			if err != nil || !strings.Contains(out, w) {
				return fmt.Errorf("want %q: %v\n%s", w, err, out)
			}
		}
		return nil
	})
}

func TestNetwork(t *testing.T) {
	tier.CI(t)
	testNetwork(t, OnlyIPv4)
}

func testNetwork(t *testing.T, families Families) {
	t.Parallel()
	s := newShop(t, families)
	n1, n2, n3 := s.nodes[0], s.nodes[1], s.nodes[2]
	s.deployed()
	lan, metric, narrowed := subnet+"0/24", "0", "1328"
	if s.families == OnlyIPv6 {
		lan, metric, narrowed = subnet6+"/64", "1", "1312"
	}
	for _, a := range s.nodes { // the agents' own connections must outlast the switch with the small MTU
		s.must(s.ip("-n", s.space(a.Name), "route", "replace", lan, "dev", "eth0", "metric", metric, "advmss", "1300"))
	}

	if s.families != OnlyIPv6 {
		t.Log("a range that hides the machines is refused")
		if out, err := n1.CLI("network", "enable"); err == nil || !strings.Contains(out, "overlaps this machine's route to "+lan) {
			t.Fatalf("%v: %s", err, out)
		}
	}

	t.Log("the switch fails no request and restarts no task")
	tasks := s.Tasks()
	s.underLoad(func() {
		s.cli("network", "enable", "-range", networkRange)
		s.agreed(s.nodes, 2)
	})
	if now := s.Tasks(); !maps.Equal(tasks, now) {
		t.Errorf("the tasks were %v, and are %v", tasks, now)
	}

	t.Log("new instances reach each other at any port, under their own addresses")
	s.run(mateJob)
	s.update()
	s.deployed()
	s.agreed(s.nodes, 2)
	s.nodePorts()
	for _, a := range s.nodes {
		s.isKnown(a, nil)
		s.isKnown(a, n3)
	}

	t.Log("a download is encrypted, and outlives both agents and the tunnel's process")
	download := func(address string) func() {
		return func() {
			s.pull(n1, address, "1ms")
			s.goesOn(n1)
		}
	}
	if s.inTheClear(download(s.mateAddress(n2) + ":8003")) {
		t.Error("the switch sees a download through the tunnel")
	}
	if s.inTheClear(func() { s.survives(n1, n2) }) {
		t.Error("the switch sees a download while its tunnel is down")
	}
	if !s.inTheClear(download(n2.Addr + ":8003")) {
		t.Error("the capture misses a download from a published port")
	}

	t.Log("a switch that silently drops packets above 1,400 bytes")
	s.must(s.ip("-n", s.space("hub"), "link", "set", "v"+n3.Name, "mtu", "1400"))
	s.status(narrowed)
	download(s.mateAddress(n3) + ":8003")()
	s.pull(n1, "", "")
	s.must(s.ip("-n", s.space("hub"), "link", "set", "v"+n3.Name, "mtu", "1500"))

	s.behindNAT()
}

// survives disturbs the download from b to a.
func (s *shop) survives(a, b *Agent) {
	for _, end := range []*Agent{a, b} {
		end.Signal(syscall.SIGKILL)
	}
	s.goesOn(a)
	s.killTunnel(b)
	s.goesOn(a)
	for _, end := range []*Agent{a, b} {
		end.Start()
	}
	s.complete()
	s.killTunnel(a)
	s.goesOn(a)
}

// behindNAT adds two machines behind routers of their own, and purges one of them.
func (s *shop) behindNAT() {
	s.t.Log("machines behind NATs reach the others, and each other through a relay")
	conf := fmt.Sprintf("client {\n enabled = true\n servers = [%q]\n%s}\n", s.nodes[0].Addr, options)
	hidden := []*Agent{s.AgentBehindNAT("h1", conf), s.AgentBehindNAT("h2", conf)}
	for _, a := range hidden {
		a.Start()
	}
	s.Await("the machines have the image", 2*Patience, func() error {
		if out, err := s.nodes[0].CLI("image", "load", "-node", "h1", "-node", "h2", s.program+".tar"); err != nil {
			return errors.New(out)
		}
		return nil
	})
	for _, from := range []*Agent{s.nodes[1], hidden[0]} {
		s.isKnown(from, hidden[1])
	}

	s.t.Log("a purged machine is out, although its tunnel goes on")
	gone := s.mateAddress(hidden[1])
	hidden[1].Freeze()
	s.Await("the machine is purged", 2*Patience, func() error {
		_, err := s.nodes[0].CLI("node", "delete", "h2")
		return err
	})
	s.Await("its instance is not reached", Patience, func() error {
		var got map[string]int
		if err := s.get(mate(s.nodes[1])+"/ask?n=1&patience=500ms&net=tcp&to="+gone+":8003/caller", &got); err != nil || got[s.mateAddress(s.nodes[1])] > 0 {
			return errors.Join(err, fmt.Errorf("it answers %v", got))
		}
		return nil
	})
}

// BenchmarkTunnel compares downloads and round trips between containers: through a published port before the network is
// on, and through the tunnel afterwards.
func BenchmarkTunnel(b *testing.B) {
	s := newEmptyShop(b, OnlyIPv4)
	n1, n2 := s.nodes[0], s.nodes[1]
	speed := func(unit, address string) {
		s.pull(n1, address, "0s")
		s.goesOn(n1)
		before, began := s.pulled(n1), time.Now()
		time.Sleep(time.Duration(b.N) * time.Second)
		b.ReportMetric(float64(s.pulled(n1).Bytes-before.Bytes)*8/float64(time.Since(began)), "Gbit/"+unit)
		s.pull(n1, "", "")
	}
	roundTrip := func(address string) (took time.Duration) {
		s.must(s.get(mate(n1)+"/roundtrip?to="+address, &took))
		return took
	}
	s.run(mateJob)
	s.mateAddress(n1)
	s.mateAddress(n2)
	speed("direct", n2.Addr+":8003")
	direct := roundTrip(n2.Addr + ":8003")

	s.cli("network", "enable", "-range", networkRange)
	n1.Stop("mate")
	s.Await("the old mates are gone", Patience, func() error {
		if s.get(mate(n1), nil) == nil || s.get(mate(n2), nil) == nil {
			return errors.New("one answers")
		}
		return nil
	})
	s.run(mateJob)
	s.mateAddress(n1)
	far := s.mateAddress(n2) + ":8003"
	speed("tunnel", far)
	b.ReportMetric(float64(roundTrip(far)-direct)/float64(time.Millisecond), "ms/added")
}

package faults

import (
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
)

// TestNetworkAfterUpgrade upgrades three servers and a client from a version without the cluster's network, and turns
// that on. No task restarts, no request fails, and no open connection breaks.
func TestNetworkAfterUpgrade(t *testing.T) {
	tier.Rotating(t, tier.Root)
	old := Released(t, "0.1.1")

	t.Run("all nodes", func(t *testing.T) {
		s := newOldShop(t, old)
		s.unnoticed(func() {
			s.upgrade(s.nodes...)
			s.enable()
			s.tunnelled(s.nodes)
		})
		s.replaceInstances()
		s.tunnelled(s.nodes)
	})

	t.Run("one node stays behind", func(t *testing.T) {
		s := newOldShop(t, old)
		servers, client := s.nodes[:3], s.nodes[3]
		s.unnoticed(func() {
			s.upgrade(servers...)
			if out := s.enable(); !strings.Contains(out, "in the clear:\n  "+client.Name) {
				t.Errorf("the old node is not named: %s", out)
			}
			s.tunnelled(servers)
		})
		s.replaceInstances()
		s.unnoticed(func() {
			s.upgrade(client)
			s.tunnelled(s.nodes)
		})
	})
}

// newOldShop starts a shop and one more client with another binary. Every node runs an instance of web.
func newOldShop(t *testing.T, binary string) *shop {
	s := newClosedShop(t, OnlyIPv4)
	s.nodes = append(s.nodes, s.Agent("n4", clientOf(s.nodes[0])))
	for _, a := range s.nodes {
		a.Use(binary)
	}
	s.open()
	s.run(fmt.Sprintf(probeJob, s.program))
	s.run(mateJob)
	s.runEverywhere()
	return s
}

// runEverywhere runs the next version of web, with an instance on each node and a network for the whole group.
func (s *shop) runEverywhere() {
	s.version++
	changes := strings.NewReplacer(
		"count = 2", fmt.Sprintf("count = %d\n constraint { distinct_hosts = true }", len(s.nodes)),
		"network {", "network {\n mode = \"bridge\"")
	s.run(changes.Replace(fmt.Sprintf(webJob, s.version)))
	s.deployed()
	s.agreed(s.nodes, len(s.nodes))
}

// replaceInstances updates web under load, which gives the instances on nodes in the network addresses of their own.
func (s *shop) replaceInstances() {
	s.underLoad(s.runEverywhere)
	s.nodePorts()
}

func (s *shop) upgrade(agents ...*Agent) {
	for _, a := range agents {
		a.Signal(syscall.SIGTERM)
		a.Use(Binary)
		a.Start()
		s.complete()
		s.Await("all servers vote", 2*Patience, func() error { return inQuorum(a, s.nodes[0]) })
	}
}

// enable turns the network on, as soon as the servers have activated its feature level.
func (s *shop) enable() (out string) {
	var err error
	s.Await("the feature level is active", 2*Patience, func() error {
		if out, err = s.nodes[0].CLI("network", "enable", "-range", networkRange); strings.Contains(out, "needs feature level") {
			time.Sleep(time.Second)
			return errors.New(out)
		}
		return nil
	})
	if err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// unnoticed does some work under load, and beside a download on each node. Every task must keep its process.
func (s *shop) unnoticed(work func()) {
	for _, a := range s.nodes {
		s.mateAddress(a)
		s.pull(a, "web:80", "30ms")
	}
	tasks := s.Tasks()
	s.underLoad(func() {
		work()
		s.agreed(s.nodes, len(s.nodes))
	})
	for _, a := range s.nodes {
		s.t.Logf("the download on %s stalled for at most %v", a.Name, s.goesOn(a))
		s.pull(a, "", "")
	}
	if now := s.Tasks(); !maps.Equal(tasks, now) {
		s.t.Errorf("the tasks were %v, and are %v", tasks, now)
	}
}

// tunnelled waits until the mates on these nodes reach the instances on the others from addresses of the network.
func (s *shop) tunnelled(nodes []*Agent) {
	const rounds = 3
	for _, a := range nodes {
		s.Await("the mate on "+a.Name+" takes the tunnel", 2*Patience, func() error {
			var got map[string]int
			err := s.get(fmt.Sprintf("%s/ask?n=%d&patience=2s&net=tcp&to=web:80/caller", mate(a), rounds*len(s.nodes)), &got)
			outside := 0
			for caller, n := range got {
				if addr, _ := netip.ParseAddr(caller); !netip.MustParsePrefix(networkRange).Contains(addr) {
					outside += n
				}
			}
			// The instances on its own node and on those outside the network see other addresses.
			if err != nil || outside > rounds*(1+len(s.nodes)-len(nodes)) {
				return errors.Join(err, fmt.Errorf("the instances see it as %v", got))
			}
			return nil
		})
	}
}

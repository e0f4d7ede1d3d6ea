package faults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// mall is a cluster with a floating address, in which each node has the only instance of one site.
type mall struct{ *shop }

func newMall(t *testing.T, clients int) mall {
	s := mall{newClosedShop(t, OnlyIPv4)}
	for i := range clients {
		s.nodes = append(s.nodes, s.Agent(fmt.Sprint("n", i+4), fmt.Sprintf("client {\n enabled = true\n servers = [%q]\n%s}\n", subnet+"11", options)))
	}
	for _, a := range s.nodes {
		a.Start()
	}
	s.Await("all nodes are ready", 2*Patience, func() error { return s.nodes[0].Nodes(len(s.nodes)) })
	s.must(WriteImage(s.program+".tar", webImage, s.program))
	for _, args := range [][]string{{"image", "load", s.program + ".tar"}, {"network", "enable", "-range", networkRange}} {
		s.poll(args[0], 2*Patience, func() error {
			out, err := s.nodes[0].CLI(args...)
			return errors.Join(err, errorIf(err != nil, out))
		})
	}
	for _, a := range s.nodes {
		pinned := fmt.Sprintf("constraint {\n attribute = \"${node.unique.name}\"\n value = %q\n}\n  update {", a.Name)
		s.run(strings.Replace(fmt.Sprintf(routedJob, a.Name, 1, 0, `"`+a.Name+`.test"`), "update {", pinned, 1))
	}
	s.cli("ingress", "set", "-floating-address", floatingAddress)
	s.Await("all sites answer", 4*Patience, s.answer)
	return s
}

// customer reaches every host name at the floating address.
func (s mall) customer(keepAlive bool, timeout time.Duration) *http.Client {
	dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
		return s.dial(ctx, network, floatingAddress+":80")
	}
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: !keepAlive}, Timeout: timeout}
}

func (s mall) answer() error {
	errs := make([]error, len(s.nodes))
	var visiting sync.WaitGroup
	for i, a := range s.nodes {
		visiting.Go(func() { errs[i] = visit(s.customer(false, time.Second), "http://"+a.Name+".test/") })
	}
	visiting.Wait()
	return errors.Join(errs...)
}

func (s mall) holders() []*Agent { return seq.Select(s.nodes, (&door{Site: s.Site}).holds) }

// load visits all sites until stop is called, and passes on the failures.
func (s mall) load(failed func(error)) (stop func()) {
	var done atomic.Bool
	var visiting sync.WaitGroup
	for _, a := range s.nodes {
		for path, keepAlive := range map[string]bool{"/": true, "/new": false, "/slow": true} {
			c := s.customer(keepAlive, 10*time.Second)
			visiting.Go(func() {
				defer c.CloseIdleConnections()
				for ; !done.Load(); time.Sleep(100 * time.Millisecond) {
					if err := visit(c, "http://"+a.Name+".test"+path); err != nil {
						failed(err)
					}
				}
			})
		}
	}
	return func() {
		done.Store(true)
		visiting.Wait()
	}
}

// survives cuts what deaf hears of other, or both directions, for longer than a lease.
func (s mall) survives(deaf, other *Agent, both bool) {
	const limit, length = 15 * time.Second, 20 * time.Second
	name := fmt.Sprintf("%s does not hear %s (both ways: %t)", deaf.Name, other.Name, both)
	s.Drop(deaf, other)
	if both {
		s.Drop(other, deaf)
	}
	var outage time.Duration
	for began := time.Now(); time.Since(began) < length; time.Sleep(250 * time.Millisecond) {
		if err := s.answer(); err != nil {
			outage = time.Since(began)
		}
	}
	s.t.Logf("%s: the last failure came after %v", name, outage.Round(100*time.Millisecond))
	if outage > limit {
		s.t.Errorf("%s: the sites fail for more than %v", name, limit)
	}
	s.Clear(deaf)
	s.Clear(other)
	s.poll("all nodes are ready", Patience, func() error { return s.nodes[0].Nodes(len(s.nodes)) })
}

func TestFrontDoorWithALinkCut(t *testing.T) {
	tier.Accept(t, tier.Root)
	testCutLinks(t, 2)
}

func TestFrontDoorWithEveryLinkCut(t *testing.T) {
	tier.Rotating(t, tier.Root)
	testCutLinks(t, 10)
}

// testCutLinks cuts some of the ten links between five machines, one after the other.
func testCutLinks(t *testing.T, count int) {
	t.Parallel()
	s := newMall(t, 2)
	defer s.load(func(error) {})()
	var links [][2]*Agent
	for i, a := range s.nodes {
		for _, b := range s.nodes[:i] {
			links = append(links, [2]*Agent{a, b})
		}
	}
	dice := rand.New(rand.NewPCG(tier.Seed(t), 0))
	for _, i := range dice.Perm(len(links))[:count] {
		a, b := links[i][0], links[i][1]
		s.survives(a, b, false)
		s.survives(b, a, false)
		s.survives(a, b, true)
	}
	// An instance is replaced if its node was down even for a moment.
	for _, a := range s.nodes {
		if allocs := must(s.nodes[0].Allocs(a.Name)); len(allocs) != 1 || allocs[0].ClientStatus != model.ClientRunning {
			t.Errorf("%s has been down: it has had %d instances", a.Name, len(allocs))
		}
	}
}

func TestFrontDoorMovesWithoutFailures(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newMall(t, 0)
	defer s.load(func(err error) { t.Error(err) })()
	for range 3 {
		holder := s.holders()[0]
		s.cli("node", "eligibility", "-disable", holder.Name)
		s.Await("the address has moved", Patience, func() error {
			now := s.holders()
			return errorIf(len(now) != 1 || now[0] == holder, "it has not")
		})
		s.cli("node", "eligibility", "-enable", holder.Name)
		time.Sleep(3 * time.Second) // requests that have waited arrive
	}
}

func (s mall) signal(a *Agent, signal syscall.Signal) {
	for _, kind := range []string{"agent", "ingress"} {
		for _, p := range s.processes() {
			if p.agent == a.Name && p.kind == kind {
				s.must(syscall.Kill(p.pid, signal))
			}
		}
	}
}

func TestFrontDoorLeavesADeadIngress(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	leavesIngress(t, syscall.SIGKILL)
}

func TestFrontDoorLeavesAHungIngress(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	leavesIngress(t, syscall.SIGSTOP)
}

func leavesIngress(t *testing.T, signal syscall.Signal) {
	s := newMall(t, 0)
	holder := s.holders()[0]
	s.signal(holder, signal)
	all := s.nodes
	s.nodes = slices.DeleteFunc(slices.Clone(all), func(a *Agent) bool { return a == holder })
	t.Log("the sites answer after", s.Await("the other sites answer", Patience, s.answer))
	s.nodes = all
	s.signal(holder, syscall.SIGKILL)
	holder.Start()
	s.Await("one node has the address", 2*Patience, func() error { return errors.Join(s.answer(), errorIf(len(s.holders()) != 1, "two have")) })
}

func TestFrontDoorLeavesANodeWithoutItsGateway(t *testing.T) {
	tier.Accept(t, tier.Root)
	t.Parallel()
	s := newMall(t, 0)
	leaves := func(holder *Agent) {
		t.Log("the sites answer after", s.Await("the address has moved", Patience, func() error {
			now := s.holders()
			return errors.Join(s.answer(), errorIf(len(now) != 1 || now[0] == holder, "it has not"))
		}))
		if out := s.cli("ingress", "status"); !strings.Contains(out, "it does not reach its gateway "+subnet+"1") {
			t.Errorf("the status does not say why %s is avoided:\n%s", holder.Name, out)
		}
	}
	holder := s.holders()[0]
	s.must(s.ip("-n", s.space(holder.Name), "route", "del", "default"))
	leaves(holder)
	s.must(s.ip("-n", s.space(holder.Name), "route", "add", "default", "via", subnet+"1"))

	holder = s.holders()[0]
	s.nodes = append(slices.DeleteFunc(s.nodes, func(a *Agent) bool { return a == holder }), holder) // commands go to the first
	s.Drop(holder, &Agent{Addr: subnet + "1"})
	leaves(holder)
	s.Clear(holder)
}

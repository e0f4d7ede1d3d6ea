package faults

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

const (
	// fleetServers and fleetClients are the agents of TestLossy.
	fleetServers, fleetClients = 3, 27
	// lossPercent of all packets are lost in TestLossy.
	lossPercent = 5
)

// thirty starts three servers and 27 clients in namespaces.
func thirty(t testing.TB) (*Site, []*Agent, []*Agent) {
	s := NewSite(t, Namespaces)
	var servers, clients []*Agent
	for i := range fleetServers {
		join := ""
		if i > 0 {
			join = fmt.Sprintf(" retry_join = [%q]\n retry_interval = \"1s\"\n", servers[0].Addr)
		}
		servers = append(servers, s.Agent(fmt.Sprintf("s%d", i+1), fmt.Sprintf("server {\n enabled = true\n bootstrap_expect = %d\n%s}\n", fleetServers, join)))
	}
	for i := range fleetClients {
		clients = append(clients, s.Agent(fmt.Sprintf("c%d", i+1), clientOf(servers[0])))
	}
	for _, a := range slices.Concat(servers, clients) {
		a.Start()
	}
	s.Await("the cluster is complete", 4*Patience, func() error { return servers[0].Nodes(fleetClients) })
	return s, servers, clients
}

// TestLossy: all machines lose a twentieth of their packets, for as long as asked;
// no node is taken down for it, and no task moves.
func TestLossy(t *testing.T) {
	tier.Rotating(t, tier.Root)
	const duration = 10 * time.Minute
	s, servers, clients := thirty(t)
	if err := s.CanFilter(servers[0]); err != nil {
		t.Skipf("packets cannot be filtered here: %v", err)
	}
	servers[0].Register(s.Script("fleet", model.JobTypeService, "raw_exec", fleetClients, Forever))
	servers[0].AwaitRunning("fleet", fleetClients)
	tasks := s.Tasks()
	s.Await("all processes are there", Patience, func() error { // reported running, they may not be what they execute yet
		if tasks = s.Tasks(); len(tasks) != fleetClients {
			return fmt.Errorf("%d of %d", len(tasks), fleetClients)
		}
		return nil
	})
	all := slices.Concat(servers, clients)
	for _, a := range all {
		s.Lose(a, lossPercent, all...)
	}
	down := 0
	for end := time.Now().Add(duration); time.Now().Before(end); time.Sleep(time.Second) {
		if err := servers[0].Nodes(fleetClients); err != nil {
			down++
			t.Logf("after %v: %v", duration-time.Until(end), err)
		}
	}
	for _, a := range all {
		s.Clear(a)
	}
	if down > 0 {
		t.Errorf("at %d moments a node was not ready", down)
	}
	if now := s.Tasks(); !maps.Equal(now, tasks) {
		t.Errorf("tasks were %v and are %v", tasks, now)
	}
	servers[0].AwaitGone("fleet")
}

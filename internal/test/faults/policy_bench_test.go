package faults

import (
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/simnode"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

const (
	simulatedNodes = 100
	// Of all allocations, each of the three real nodes has so many containers. Two of them are clients.
	allAllocations, containersOfNode = 1000, 20
)

// containersJob has a name, a type, a label and the settings of its group. Its instances run on real nodes only, and answer at port 80.
const containersJob = `job %q {
  type = %q
  meta { %s = "1" }
  constraint {
    attribute = "${attr.driver.docker}"
    operator  = "is_set"
  }
  group "g" {
    %s
    task "t" {
      driver = "docker"
      config {
        image = "` + webImage + `"
        command = "web"
        args = ["80"]
      }
      env = { MARK }
      resources {
        cpu    = 10
        memory = 32
      }
    }
  }
}`

// BenchmarkPolicyChange times a change to a policy that guards 1,000 allocations and lets them in. The change lets one
// of two clients in instead of the other. If it names them by labels, every node needs all instances anew.
func BenchmarkPolicyChange(b *testing.B) {
	s := newClosedShop(b, OnlyIPv4)
	for _, a := range s.nodes {
		a.Append("limits {\n rpc_max_conns_per_client = 0\n}\n")
	}
	s.open()
	s.cli("network", "enable", "-range", networkRange)
	names := []string{"left", "right"}
	for _, name := range names {
		s.run(fmt.Sprintf(containersJob, name, model.JobTypeSystem, name, ""))
	}
	guarded := len(s.nodes) * (containersOfNode - len(names))
	spread := fmt.Sprintf("count = %d\n spread { attribute = %q }", guarded, "${node.unique.id}")
	s.run(fmt.Sprintf(containersJob, "guarded", model.JobTypeService, "crowd", spread))
	s.nodes[0].AwaitRunning("guarded", guarded)
	fleet := s.simulate(allAllocations - len(s.nodes)*containersOfNode)
	clients := seq.Map(names, func(name string) party { return s.partyOf(s.nodes[0], name) })
	targets := seq.Map(s.nodes, func(a *Agent) party { return s.partyOf(a, "guarded") })

	s.letIn(fleet, &model.NetworkRule{Job: names[1]}, clients[1], clients[0], targets)
	var byJob, byLabel time.Duration
	for b.Loop() {
		byLabel = max(byLabel, s.letIn(fleet, &model.NetworkRule{Labels: names[0]}, clients[0], clients[1], targets))
		s.letIn(fleet, &model.NetworkRule{Job: names[1]}, clients[1], clients[0], targets)
		for i := range names {
			byJob = max(byJob, s.letIn(fleet, &model.NetworkRule{Job: names[i]}, clients[i], clients[1-i], targets))
		}
	}
	b.ReportMetric(float64(byJob.Milliseconds()), "ms/job")
	b.ReportMetric(float64(byLabel.Milliseconds()), "ms/label")
}

// simulate connects the test's own network namespace to the hub, and runs allocations on simulated nodes there.
func (s *shop) simulate(allocations int) *simnode.Fleet {
	s.must(s.ip("link", "add", s.tag, "type", "veth", "peer", "name", "vtest", "netns", s.space("hub")))
	s.must(s.ip("-n", s.space("hub"), "link", "set", "vtest", "up", "master", "br0"))
	s.must(s.ip("addr", "add", subnet+"2/24", "dev", s.tag))
	s.must(s.ip("link", "set", s.tag, "up"))
	fleet := must(simnode.New(simnode.Config{
		Servers: seq.Map(s.nodes, func(a *Agent) string { return a.Addr + ":4647" }), Key: must(base64.StdEncoding.DecodeString(s.key)),
		Nodes: simulatedNodes, Network: true, Logger: slog.New(slog.DiscardHandler),
	}))
	s.t.Cleanup(fleet.Stop)
	fleet.Start(fleet.Nodes...)
	s.Await("the simulated nodes have joined", 2*Patience, func() error {
		return allHave(fleet, func(seen simnode.Seen) bool { return seen.Peers >= simulatedNodes+len(s.nodes) })
	})
	job := s.Script("simulated", model.JobTypeService, "raw_exec", allocations, Forever)
	job.Meta = map[string]string{"crowd": "1"}
	job.Constraints = []*model.Constraint{{LTarget: "${attr.driver.docker}", Operand: "is_not_set"}}
	job.Spreads = []*model.Spread{{Attribute: "${node.unique.id}", Weight: 100}}
	s.nodes[0].Register(job)
	s.Await("their allocations run", 2*Patience, func() error {
		_, err := s.nodes[0].Running(job.ID, allocations)
		return err
	})
	return fleet
}

func allHave(fleet *simnode.Fleet, has func(simnode.Seen) bool) error {
	for i, n := range fleet.Nodes {
		if !has(n.Seen()) {
			return fmt.Errorf("simulated node %d has only %+v", i, n.Seen())
		}
	}
	return nil
}

// letIn changes the policy, and returns how long it takes until one client reaches all targets and all simulated nodes
// have the change. The other client must then reach none.
func (s *shop) letIn(fleet *simnode.Fleet, rule *model.NetworkRule, in, out party, targets []party) time.Duration {
	p := &policy.Policy{Namespace: model.DefaultNamespace, Name: "crowd", Subject: policy.Subject{Labels: "crowd"}}
	p.Rules.Inbound = &model.NetworkRules{Allow: []*model.NetworkRule{{Labels: "crowd"}, rule}}
	network := s.nodes[0].API.Network()
	start := time.Now()
	must(network.PutPolicy(short(), p))
	index := must(network.Policy(short(), p.Namespace, p.Name)).ModifyIndex
	for _, to := range targets {
		s.awaitAnswer(in, to)
	}
	s.Await("the simulated nodes have the change", Patience, func() error {
		return allHave(fleet, func(seen simnode.Seen) bool { return seen.PolicyIndex >= index })
	})
	took := time.Since(start)
	for _, to := range targets {
		if (connection{from: out, to: to, network: "udp4", port: "80"}).try(150*time.Millisecond) == nil {
			s.t.Fatalf("%s still reaches %s", out.address, to.address)
		}
	}
	return took
}

// awaitAnswer sends a datagram every few milliseconds. An answer counts however long it takes.
func (s *shop) awaitAnswer(from, to party) {
	conn := must(inSpace(from.space, func() (net.Conn, error) { return net.Dial("udp4", to.address+":80") }))
	defer conn.Close()
	buffer := make([]byte, 1)
	s.Await(from.address+" reaches "+to.address, Patience, func() error {
		_, err := conn.Write(buffer)
		if err = errors.Join(err, conn.SetReadDeadline(time.Now().Add(5*time.Millisecond))); err == nil {
			_, err = conn.Read(buffer)
		}
		return err
	})
}

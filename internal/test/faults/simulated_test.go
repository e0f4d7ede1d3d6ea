package faults

import (
	"encoding/base64"
	"log/slog"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/test/simnode"
	"github.com/steppe-project/steppe/model"
)

const simulatedNodes = 100

// simulate connects the test's own network namespace to the hub, and runs allocations on simulated nodes there.
func (s *shop) simulate(allocations int) {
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
		return errorIf(slices.ContainsFunc(fleet.Nodes, func(n *simnode.Node) bool { return n.Peers() < simulatedNodes+len(s.nodes) }), "not all have")
	})
	job := s.Script("simulated", model.JobTypeService, "raw_exec", allocations, Forever)
	job.Constraints = []*model.Constraint{{LTarget: "${attr.driver.docker}", Operand: "is_not_set"}}
	job.Spreads = []*model.Spread{{Attribute: "${node.unique.id}", Weight: 100}}
	s.nodes[0].Register(job)
	s.Await("their allocations run", 2*Patience, func() error {
		_, err := s.nodes[0].Running(job.ID, allocations)
		return err
	})
}

package place

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// twoNodes returns a machine of eight cores: even ones on one memory node, odd ones on the other.
func twoNodes() *model.Node {
	n := testNode(0)
	n.NodeResources.Cpu = model.NodeCpuResources{CpuShares: 16000, TotalCpuCores: 8, ReservableCpuCores: []uint16{0, 1, 2, 3, 4, 5, 6, 7}, CoreMHz: 2000}
	for k, v := range model.NUMAAttributes(map[uint32][]uint16{0: {0, 2, 4, 6}, 1: {1, 3, 5, 7}}) {
		n.Attributes[k] = v
	}
	return n
}

// TestMemoryNodesOfAGrant: the verifier refuses cores that are no longer on one NUMA node, and the scheduler skips
// such a machine and says why.
func TestMemoryNodesOfAGrant(t *testing.T) {
	job := testJob(2)
	job.TaskGroups[0].Tasks[0].Resources = &model.Resources{Cores: 4, MemoryMB: 10, NUMA: &model.NUMAResource{Affinity: model.NUMARequire}}
	ask := NewAsk(job, job.TaskGroups[0])
	f := NewFleet()
	f.UpsertNode(twoNodes())
	c := NewBoard(f.Fork(), Settings{}).Select(ask).Next(nil)
	if c == nil || fmt.Sprint(c.Resources.Tasks["t"].Cpu.ReservedCores) != "[0 2 4 6]" {
		t.Fatalf("%+v", c)
	}
	need := DemandOf(c.Resources)
	if lack := NewBoard(f.Fork(), Settings{}).Checker(ask).CheckGrant(c.NodeID, c.Resources, &need, false); lack != "" {
		t.Errorf("the verifier refuses what the scheduler chose: %s", lack)
	}
	changed := twoNodes()
	changed.Attributes["numa.node0.cores"], changed.Attributes["numa.node1.cores"] = "0-2", "3-7"
	f.UpsertNode(changed)
	if lack := NewBoard(f.Fork(), Settings{}).Checker(ask).CheckGrant(c.NodeID, c.Resources, &need, false); lack != DimMemoryNode {
		t.Errorf("cores of two memory nodes pass, or lack %q", lack)
	}
	f.Place(c.NodeID, c.Resources)
	s := NewBoard(f.Fork(), Settings{}).Select(ask)
	if s.Next(nil) != nil || s.Metrics().DimensionExhausted[DimMemoryNode] != 1 {
		t.Errorf("%v", s.Metrics().DimensionExhausted)
	}
}

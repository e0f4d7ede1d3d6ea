package workload

import (
	"math/rand/v2"
	"strconv"

	"github.com/steppe-project/steppe/model"
)

// SidePool is the node pool of every third node.
const SidePool = "side"

// Node returns the i-th simulated node, with a random size.
func Node(dice *rand.Rand, i int, id, secret string) *model.Node {
	pool := model.DefaultNodePool
	if i%3 == 0 {
		pool = SidePool
	}
	n := &model.Node{
		ID: id, SecretID: secret, Name: "n" + strconv.Itoa(i), Datacenter: "dc1", NodePool: pool,
		Attributes: map[string]string{"kernel.name": "linux", "driver.raw_exec": "1"},
		Meta:       map[string]string{"color": []string{"red", "blue"}[dice.IntN(2)]},
		NodeResources: &model.NodeResources{
			Cpu:            model.NodeCpuResources{CpuShares: 1500 + 500*dice.Int64N(6), TotalCpuCores: 4},
			Memory:         model.NodeMemoryResources{MemoryMB: 1024 + 512*dice.Int64N(6)},
			Disk:           model.NodeDiskResources{DiskMB: 4000},
			MinDynamicPort: 20000, MaxDynamicPort: 20010,
			NodeNetworks: []*model.NodeNetworkResource{{Mode: "host", Device: "eth0", Addresses: []model.NodeNetworkAddress{
				{Family: "ipv4", Alias: "default", Address: "10.0.0." + strconv.Itoa(i)},
			}}},
		},
		Drivers: map[string]*model.DriverInfo{"raw_exec": {Detected: true, Healthy: true}},
	}
	if chance(dice, 0.85) { // the other nodes simulate an older agent version
		n.Attributes[model.AttrHealth], n.Attributes[model.AttrUnknown] = model.HealthOfAllJobs, "1"
		if i%3 == 1 {
			n.Attributes[model.AttrHealth] = "1" // an agent version that reports health only for services
		}
	}
	return n
}

// Says returns the health report for an allocation, or nil if the node's agent version does not report health for
// such a job.
func Says(n *model.Node, job *model.Job, word *model.AllocDeploymentStatus) *model.AllocDeploymentStatus {
	if !model.ReportsHealth(n.Attributes[model.AttrHealth], job) {
		return nil
	}
	return word
}

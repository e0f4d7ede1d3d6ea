package workload

import (
	"maps"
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
		Attributes: map[string]string{"kernel.name": "linux", "driver.exec": "1"},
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
		Drivers: map[string]*model.DriverInfo{"exec": {Detected: true, Healthy: true}},
	}
	maps.Copy(n.Attributes, model.ReleaseAttributes())
	return n
}

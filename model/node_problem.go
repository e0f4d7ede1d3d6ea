package model

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// Attributes that hold the result of a node's network self-test.
const (
	// AttrNetworkFailed is set while containers would get no working network.
	AttrNetworkFailed = "steppe.network.failed"
	// AttrNetworkProblem says why containers would get no working network, and how to fix that.
	AttrNetworkProblem = "unique.steppe.network.problem"
	// AttrNetworkNote describes a limitation of a working network, such as another firewall.
	AttrNetworkNote = "unique.steppe.network.note"
	// AttrWithoutIPv4 lists the host networks on which no port can be published, separated by commas.
	AttrWithoutIPv4 = "steppe.network.without_ipv4"
)

// Attributes of a node whose disk is full. Such a node accepts no new work, but its allocations keep running.
const (
	AttrDiskFull = "steppe.disk.full"
	// AttrDiskProblem says which disk is full, and how to fix that.
	AttrDiskProblem = "unique.steppe.disk.problem"
)

// Attributes of a node that is short of memory. Like one with a full disk, it accepts no new work.
const (
	AttrMemoryShort = "steppe.memory.short"
	// AttrMemoryProblem says how little is left, and how to fix that.
	AttrMemoryProblem = "unique.steppe.memory.problem"
)

// AttrDeviceProblems has a line for each CDI file and device plugin of a node that does not work.
const AttrDeviceProblems = "unique.steppe.device.problems"

// AttrLogsProblem says why the logs that a node ships do not arrive, and how many lines were lost.
const AttrLogsProblem = "unique.steppe.logs.problem"

// AttrVolumesMissing has the IDs of the volumes that a node's instances use, and whose directories are gone, separated by spaces.
const AttrVolumesMissing = "unique.steppe.volumes.missing"

// AttrAddress is the attribute with the node's address on its default host network.
const AttrAddress = "unique.network.ip-address"

// DiskProblem says which of the node's disks is full; "" if none is.
func (n *Node) DiskProblem() string { return n.Attributes[AttrDiskProblem] }

// MemoryProblem says that the node is short of memory; "" if it is not.
func (n *Node) MemoryProblem() string { return n.Attributes[AttrMemoryProblem] }

// Shortage says what the node has run out of, so that it takes no new work; "" if nothing.
func (n *Node) Shortage() string { return cmp.Or(n.DiskProblem(), n.MemoryProblem()) }

// DriverProblem returns why one of the given drivers is detected but unhealthy on the node, or "" if none is.
func (n *Node) DriverProblem(drivers []string) string {
	for _, name := range drivers {
		if d := n.Drivers[name]; d != nil && d.Detected && !d.Healthy {
			return d.HealthDescription
		}
	}
	return ""
}

// WithWorkingNetwork returns the node's attributes as they will be once its network is repaired.
func (n *Node) WithWorkingNetwork() map[string]string {
	if n.Attributes[AttrNetworkFailed] == "" {
		return n.Attributes
	}
	attrs := maps.Clone(n.Attributes)
	delete(attrs, AttrNetworkFailed)
	attrs[AttrNetwork] = "1"
	return attrs
}

// UsesBridge reports whether the group, or one of its containers, is put on its node's bridge.
func (g *TaskGroup) UsesBridge() bool {
	if len(g.Networks) > 0 && g.Networks[0].Isolated() {
		return g.Networks[0].Mode == NetworkBridge
	}
	return slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		mode, _ := t.Config["network_mode"].(string)
		return footprint.Driver(t.Driver) == footprint.Container && mode != NetworkHost && mode != NetworkNone
	})
}

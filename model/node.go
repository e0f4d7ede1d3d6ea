package model

import (
	"crypto/subtle"
	"net/netip"
	"slices"
	"time"
)

// Node statuses.
const (
	NodeStatusInit         = "initializing"
	NodeStatusReady        = "ready"
	NodeStatusDown         = "down"
	NodeStatusDisconnected = "disconnected"
	// NodeStatusAway is the status of a node whose agent announced a planned stop and is expected back.
	NodeStatusAway = "away"
)

// Scheduling eligibility of a node.
const (
	NodeEligible   = "eligible"
	NodeIneligible = "ineligible"
)

// Node is a machine that runs tasks. Its agent owns the fields that describe the machine; the servers own Status,
// SchedulingEligibility, Drain and Events.
type Node struct {
	ID                    string
	SecretID              string `json:"-"` // authenticates the node's reports; never leaves the servers
	Datacenter            string
	Name                  string
	HTTPAddr              string // host:port
	TLSEnabled            bool
	Attributes            map[string]string
	NodeResources         *NodeResources
	ReservedResources     *NodeReservedResources
	Links                 map[string]string
	Meta                  map[string]string
	NodeClass             string
	NodePool              string
	ComputedClass         string // hash of the non-unique attributes; see sched/place/class
	CgroupParent          string
	Drain                 bool
	DrainStrategy         *DrainStrategy
	SchedulingEligibility string
	Status                string
	StatusDescription     string
	StatusUpdatedAt       int64 // unix s
	Events                []*NodeEvent
	Drivers               map[string]*DriverInfo
	HostVolumes           map[string]*HostVolumeInfo
	HostNetworks          map[string]*HostNetworkInfo
	LastDrain             *DrainMetadata
	NodeMaxAllocs         int
	CreateIndex           uint64
	ModifyIndex           uint64
	// ReportsFrom separates the reports of the agent's current run, whose AllocUpdate.Order is higher, from those
	// of earlier runs, which are ignored. It is 0 if not known.
	ReportsFrom uint64 `json:"-" msg:",omitempty"`
	// CSIControllerPlugins and CSINodePlugins are the CSI plugins that run as tasks, by id.
	CSIControllerPlugins map[string]*CSIInfo `msg:",omitempty" json:",omitempty"`
	CSINodePlugins       map[string]*CSIInfo `msg:",omitempty" json:",omitempty"`
}

// Ready reports whether new work may be placed on the node.
func (n *Node) Ready() bool {
	return n.Status == NodeStatusReady && n.DrainStrategy == nil && n.SchedulingEligibility == NodeEligible
}

// HasSecret tells in constant time whether a caller knows the node's secret.
func (n *Node) HasSecret(given string) bool {
	return subtle.ConstantTimeCompare([]byte(n.SecretID), []byte(given)) == 1
}

// NodeResources are a machine's totals. Reserved is not subtracted.
type NodeResources struct {
	Cpu            NodeCpuResources
	Memory         NodeMemoryResources
	Disk           NodeDiskResources
	Networks       []*NetworkResource
	NodeNetworks   []*NodeNetworkResource
	Devices        []*NodeDeviceResource
	MinDynamicPort int
	MaxDynamicPort int
}

// NodeCpuResources describes a machine's processors. CpuShares is their total MHz.
type NodeCpuResources struct {
	CpuShares          int64
	TotalCpuCores      uint16
	ReservableCpuCores []uint16
	// CoreMHz is the speed used to convert reserved cores to shares.
	CoreMHz int64
}

// NodeMemoryResources is a machine's total memory, in MB.
type NodeMemoryResources struct{ MemoryMB int64 }

// NodeDiskResources is a machine's disk space, in MB.
type NodeDiskResources struct{ DiskMB int64 }

// NodeNetworkResource is one network interface with its addresses.
type NodeNetworkResource struct {
	Mode       string
	Device     string
	MacAddress string
	Speed      int
	Addresses  []NodeNetworkAddress
}

// NodeNetworkAddress is one address of an interface. Alias is its host network's name ("default" or configured).
type NodeNetworkAddress struct {
	Family        string // ipv4, ipv6
	Alias         string
	Address       string
	ReservedPorts string // "22,80,8000-8100"
	Gateway       string
}

// NodeReservedResources are withheld from tasks.
type NodeReservedResources struct {
	Cpu      NodeReservedCpuResources
	Memory   NodeReservedMemoryResources
	Disk     NodeReservedDiskResources
	Networks NodeReservedNetworkResources
}

// NodeReservedCpuResources is the CPU that is withheld from tasks, as MHz and as core ids.
type NodeReservedCpuResources struct {
	CpuShares        uint64
	ReservedCpuCores []uint16
}

// NodeReservedMemoryResources is the memory that is withheld from tasks, in MB.
type NodeReservedMemoryResources struct{ MemoryMB uint64 }

// NodeReservedDiskResources is the disk space that is withheld from tasks, in MB.
type NodeReservedDiskResources struct{ DiskMB uint64 }

// NodeReservedNetworkResources lists the ports and port ranges that are withheld from tasks.
type NodeReservedNetworkResources struct{ ReservedHostPorts string }

// NodeDeviceResource is a group of equal devices.
type NodeDeviceResource struct {
	Vendor     string
	Type       string
	Name       string
	Instances  []*NodeDevice
	Attributes map[string]*Attribute
}

// NodeDevice is one device.
type NodeDevice struct {
	ID                string
	Healthy           bool
	HealthDescription string
	Locality          *NodeDeviceLocality
}

// NodeDeviceLocality places a device on a bus.
type NodeDeviceLocality struct{ PciBusID string }

// Attribute is a typed value with a unit; one of the pointers is set.
type Attribute struct {
	FloatVal  *float64 `json:"Float,omitempty"`
	IntVal    *int64   `json:"Int,omitempty"`
	StringVal *string  `json:"String,omitempty"`
	BoolVal   *bool    `json:"Bool,omitempty"`
	Unit      string
}

// DriverInfo is a driver's presence on a node.
type DriverInfo struct {
	Attributes        map[string]string
	Detected          bool
	Healthy           bool
	HealthDescription string
	UpdateTime        time.Time
}

// HostVolumeInfo is a directory offered as a volume.
type HostVolumeInfo struct {
	Path     string
	ReadOnly bool
	ID       string
}

// HostNetworkInfo is a named network of the host.
type HostNetworkInfo struct {
	Name          string
	CIDR          string
	Interface     string
	ReservedPorts string
}

// NodeEvent is something that happened to a node; at most MaxNodeEvents are kept.
type NodeEvent struct {
	Message     string
	Subsystem   string
	Details     map[string]string
	Timestamp   time.Time
	CreateIndex uint64
}

// MaxNodeEvents limits a node's history; more would only bloat each write.
const MaxNodeEvents = 10

// DrainSpec asks a node to be emptied.
type DrainSpec struct {
	Deadline         time.Duration // negative forces the drain at once; 0 means no deadline
	IgnoreSystemJobs bool
	// MoveVolumes moves the volumes that Steppe made on the node.
	MoveVolumes bool `msg:",omitempty" json:",omitempty"`
}

// DrainStrategy is a drain in progress. (DrainSpec's fields are flattened in JSON.)
type DrainStrategy struct {
	DrainSpec
	ForceDeadline time.Time
	StartedAt     time.Time
}

// DrainMetadata describes the last drain.
type DrainMetadata struct {
	StartedAt  time.Time
	UpdatedAt  time.Time
	Status     string // draining, complete, canceled
	AccessorID string
	Meta       map[string]string
}

// NodePool groups nodes; jobs choose one.
type NodePool struct {
	Name                   string
	Description            string
	Meta                   map[string]string
	SchedulerConfiguration *NodePoolSchedulerConfiguration
	CreateIndex            uint64
	ModifyIndex            uint64
}

// NodePoolSchedulerConfiguration overrides the cluster's scheduler settings for the jobs of one pool.
type NodePoolSchedulerConfiguration struct {
	SchedulerAlgorithm            string
	MemoryOversubscriptionEnabled *bool
}

// Allocatable returns the node's resources less the reserved ones, in MHz, MB and MB.
func (n *Node) Allocatable() (cpu, memory, disk int64) {
	if r := n.NodeResources; r != nil {
		cpu = r.Cpu.CpuShares
		memory = r.Memory.MemoryMB
		disk = r.Disk.DiskMB
	}
	if r := n.ReservedResources; r != nil {
		// CPU can be reserved as cores or as MHz. Subtract whichever is larger.
		cpu -= max(int64(r.Cpu.CpuShares), int64(len(r.Cpu.ReservedCpuCores))*n.CoreMHz())
		memory -= int64(r.Memory.MemoryMB)
		disk -= int64(r.Disk.DiskMB)
	}
	return max(cpu, 0), max(memory, 0), max(disk, 0)
}

// CoreMHz returns the speed of one core. It is derived from the total if the node does not report
// it.
func (n *Node) CoreMHz() int64 {
	if n.NodeResources == nil {
		return 0
	}
	c := n.NodeResources.Cpu
	if c.CoreMHz > 0 || c.TotalCpuCores == 0 {
		return c.CoreMHz
	}
	return c.CpuShares / int64(c.TotalCpuCores)
}

// Addresses returns the node's IP addresses, sorted.
func (n *Node) Addresses() []string {
	var out []string
	if at, err := netip.ParseAddrPort(n.HTTPAddr); err == nil {
		out = append(out, at.Addr().String())
	}
	if n.NodeResources != nil {
		for _, network := range n.NodeResources.NodeNetworks {
			for _, a := range network.Addresses {
				out = append(out, a.Address)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

package model

// Resources is what a task requests, with CPU in MHz and sizes in MB. Cores and CPU are mutually exclusive.
type Resources struct {
	CPU         int
	Cores       int
	MemoryMB    int
	MemoryMaxMB int
	DiskMB      int
	Networks    []*NetworkResource
	Devices     []*RequestedDevice
	NUMA        *NUMAResource
	SecretsMB   int
	IOPS        int
	// CPULimit is in cores. DiskMBps limits reading and writing, and NetworkMbits receiving and sending, each by itself. 0 is no limit.
	CPULimit     float64 `msg:",omitempty" json:",omitempty"`
	DiskMBps     int     `msg:",omitempty" json:",omitempty"`
	NetworkMbits int     `msg:",omitempty" json:",omitempty"`
}

// NUMAResource asks for a task's cores to be on a single NUMA node.
type NUMAResource struct {
	Affinity string // none, prefer, require
	Devices  []string
}

// RequestedDevice asks for devices by type, vendor/type or vendor/type/name.
type RequestedDevice struct {
	Name        string
	Count       uint64
	Constraints []*Constraint
	Affinities  []*Affinity
}

// NetworkResource is a network asked for or granted.
type NetworkResource struct {
	Mode          string // host, bridge, none, cni/<name>, plugin/<name>
	Device        string
	CIDR          string
	IP            string
	Hostname      string
	MBits         int
	DNS           *DNSConfig
	ReservedPorts []Port
	DynamicPorts  []Port
	CNI           *CNIConfig
}

// Modes of a group's network.
const (
	NetworkHost   = "host"
	NetworkBridge = "bridge"
	NetworkNone   = "none"
)

// Isolated reports whether the group gets its own network namespace instead of the host's.
func (n *NetworkResource) Isolated() bool { return n.Mode != "" && n.Mode != NetworkHost }

// GroupPort is a port that a group asks for.
type GroupPort struct {
	Port
	// Task is the task whose resources request the port, or "" if the group does. Different tasks may use the same
	// label.
	Task string
	// Static is set if the job requests the specific number in Value.
	Static bool
}

// Ports returns all ports that a group and its tasks ask for, the group's first.
func (g *TaskGroup) Ports() []GroupPort {
	var out []GroupPort
	add := func(task string, networks []*NetworkResource) {
		for _, n := range networks {
			if n == nil { // the job may not be validated yet
				continue
			}
			for _, p := range n.ReservedPorts {
				out = append(out, GroupPort{Port: p, Task: task, Static: true})
			}
			for _, p := range n.DynamicPorts {
				out = append(out, GroupPort{Port: p, Task: task})
			}
		}
	}
	add("", g.Networks)
	for _, t := range g.Tasks {
		if t != nil && t.Resources != nil {
			add(t.Name, t.Resources.Networks)
		}
	}
	return out
}

// Port is one labelled port; Value 0 asks for any.
type Port struct {
	Label           string
	Value           int
	To              int // port inside the network namespace; -1 = same as Value
	HostNetwork     string
	IgnoreCollision bool
	// Protocol (tcp, udp) and Family (FamilyIPv4, FamilyIPv6) limit what a node forwards to the port. Empty means both.
	Protocol string `msg:",omitempty" json:",omitempty"`
	Family   string `msg:",omitempty" json:",omitempty"`
}

// Values of Port.Family.
const (
	FamilyIPv4 = "ipv4"
	FamilyIPv6 = "ipv6"
)

// DNSConfig overrides a group's resolv.conf.
type DNSConfig struct {
	Servers  []string
	Searches []string
	Options  []string
	// Direct has tasks ask Servers themselves, and not through the node, so names of services do not resolve.
	Direct bool `msg:",omitempty" json:",omitempty"`
}

// CNIConfig passes arguments to CNI plugins.
type CNIConfig struct{ Args map[string]string }

// AllocatedResources is what an allocation was granted. Values may be shared
// between allocations: immutable.
type AllocatedResources struct {
	Tasks  map[string]*AllocatedTaskResources
	Shared AllocatedSharedResources
}

// AllocatedTaskResources is one task's share.
type AllocatedTaskResources struct {
	Cpu      AllocatedCpuResources
	Memory   AllocatedMemoryResources
	Networks []*NetworkResource
	Devices  []*AllocatedDeviceResource
}

// AllocatedCpuResources is a task's CPU in MHz, and the ids of its reserved cores.
type AllocatedCpuResources struct {
	CpuShares     int64
	ReservedCores []uint16
}

// AllocatedMemoryResources is a task's memory in MB. A MemoryMaxMB of 0 means the same as MemoryMB.
type AllocatedMemoryResources struct {
	MemoryMB    int64
	MemoryMaxMB int64
}

// AllocatedDeviceResource names device instances.
type AllocatedDeviceResource struct {
	Vendor    string
	Type      string
	Name      string
	DeviceIDs []string
}

// AllocatedSharedResources belong to the allocation as a whole.
type AllocatedSharedResources struct {
	DiskMB   int64
	Networks []*NetworkResource
	Ports    []PortMapping
	// MeasuredMB is the memory that its unsized tasks were found to use beyond their reservations. Only the scheduler reads it.
	MeasuredMB int64 `msg:",omitempty" json:",omitempty"`
}

// PortMapping is one granted port.
type PortMapping struct {
	Label           string
	Value           int
	To              int
	HostIP          string
	IgnoreCollision bool
	// Task is the task whose resources asked for it, "" when its group did.
	Task string `msg:",omitempty" json:",omitempty"`
}

// For reports whether a task may use the port, because it belongs to the group or to that task.
func (p *PortMapping) For(task string) bool { return p.Task == "" || p.Task == task }

// KeepPorts returns the resources for an in-place update: the newly assigned resources (grant), with the ports that the
// allocation already has (held). It changes neither argument.
func KeepPorts(grant, held *AllocatedResources) *AllocatedResources {
	if held == nil || len(held.Shared.Ports) == 0 || len(grant.Shared.Ports) > 0 {
		return grant
	}
	own := *grant
	own.Shared.Ports, own.Shared.Networks = held.Shared.Ports, held.Shared.Networks
	return &own
}

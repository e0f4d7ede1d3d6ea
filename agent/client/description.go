package client

import (
	"cmp"
	"maps"
	"reflect"
	"sync"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/fingerprint"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// nodeDescription holds the current description of the node, and notifies readers of changes.
type nodeDescription struct {
	mu      sync.Mutex
	base    *model.Node        // without the drivers and the dynamic metadata
	dynamic map[string]*string // metadata set at run time; copied on write
	node    *model.Node        // the complete description; copied on write
	changed chan struct{}
}

// Node returns the current description, and a channel that is closed when it changes.
func (b *nodeDescription) Node() (node *model.Node, changed <-chan struct{}) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node, b.changed
}

// current returns the current description.
func (b *nodeDescription) current() *model.Node {
	node, _ := b.Node()
	return node
}

// newNodeDescription describes the machine. Its drivers are added later.
func newNodeDescription(c *Config, id, secret string, f *fingerprint.Facts, reportsFrom uint64) (*nodeDescription, error) {
	cores, err := reservedCores(c.Reserved.Cores)
	if err != nil {
		return nil, err
	}
	f.Resources.MinDynamicPort, f.Resources.MaxDynamicPort = c.MinDynamicPort, c.MaxDynamicPort
	name := cmp.Or(c.Name, f.Attributes["unique.hostname"])
	attrs := maps.Clone(f.Attributes)
	attrs["nomad.advertise.address"] = c.HTTPAddr
	attrs[model.AttrVolumesDir] = c.VolumesDir
	volume.AnnounceImages(attrs)
	maps.Copy(attrs, model.ReleaseAttributes())
	attrs["steppe.role"] = "client"
	if c.IsServer {
		attrs["steppe.role"] = "server"
	}
	n := &model.Node{
		ID: id, SecretID: secret, Datacenter: c.Datacenter, Name: name, HTTPAddr: c.HTTPAddr, TLSEnabled: c.TLS,
		Attributes: attrs, NodeResources: f.Resources, Links: map[string]string{}, Meta: maps.Clone(c.Meta),
		NodeClass: c.NodeClass, NodePool: c.NodePool, CgroupParent: f.CgroupParent,
		Drivers: map[string]*model.DriverInfo{}, HostVolumes: c.HostVolumes, HostNetworks: hostNetworks(c.HostNetworks),
		NodeMaxAllocs: c.NodeMaxAllocs,
		ReservedResources: &model.NodeReservedResources{
			Cpu:      model.NodeReservedCpuResources{CpuShares: uint64(c.Reserved.MHz), ReservedCpuCores: cores},
			Memory:   model.NodeReservedMemoryResources{MemoryMB: uint64(c.Reserved.MemoryMB)},
			Disk:     model.NodeReservedDiskResources{DiskMB: uint64(c.Reserved.DiskMB)},
			Networks: model.NodeReservedNetworkResources{ReservedHostPorts: c.Reserved.Ports},
		},
		Status: model.NodeStatusInit, SchedulingEligibility: model.NodeEligible, ReportsFrom: reportsFrom,
	}
	if n.Meta == nil {
		n.Meta = map[string]string{}
	}
	return &nodeDescription{base: n, node: n, changed: make(chan struct{})}, nil
}

func reservedCores(list string) ([]uint16, error) {
	if list == "" {
		return nil, nil
	}
	return model.ParseCores(list)
}

func hostNetworks(list []*model.HostNetworkInfo) map[string]*model.HostNetworkInfo {
	out := make(map[string]*model.HostNetworkInfo, len(list))
	for _, h := range list {
		out[h.Name] = h
	}
	return out
}

// drivers updates the state and attributes of the drivers.
func (b *nodeDescription) drivers(infos map[string]*model.DriverInfo, attrs map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := *b.node
	next.Attributes = maps.Clone(b.base.Attributes)
	maps.Copy(next.Attributes, attrs)
	next.Drivers = infos
	if maps.Equal(next.Attributes, b.node.Attributes) && sameDrivers(next.Drivers, b.node.Drivers) {
		return
	}
	b.replace(&next)
}

// close marks the node as ineligible for new work, and returns the new description.
func (b *nodeDescription) close() *model.Node {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := *b.node
	next.SchedulingEligibility = model.NodeIneligible
	b.replace(&next)
	return b.node
}

// replace publishes a new description. The caller holds mu.
func (b *nodeDescription) replace(next *model.Node) {
	b.node = next
	close(b.changed)
	b.changed = make(chan struct{})
}

// meta returns the node's effective metadata, the part that was set at run time, and the configured part.
func (b *nodeDescription) meta() (all map[string]string, dynamic map[string]*string, static map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.node.Meta, b.dynamic, b.base.Meta
}

// setMeta replaces the metadata that was set at run time.
func (b *nodeDescription) setMeta(dynamic map[string]*string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := *b.node
	next.Meta, b.dynamic = mergedMeta(b.base.Meta, dynamic), dynamic
	if !maps.Equal(next.Meta, b.node.Meta) {
		b.replace(&next)
	}
}

// setPool moves the node to the pool that the servers have assigned, unless the configuration has been given another since.
// Even if it stays, the node registers again, which confirms its labels.
func (b *nodeDescription) setPool(r *db.PoolRecord) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if r != nil && r.Configured == b.base.NodePool {
		next := *b.node
		next.NodePool = r.Assigned
		b.replace(&next)
	}
}

// sameDrivers compares two sets of drivers, ignoring their update times.
func sameDrivers(a, b map[string]*model.DriverInfo) bool {
	return maps.EqualFunc(a, b, func(x, y *model.DriverInfo) bool {
		xc := *x
		yc := *y
		xc.UpdateTime = yc.UpdateTime
		return reflect.DeepEqual(xc, yc)
	})
}

// ServesTLS marks the node as serving TLS, so that API clients that call it directly use https.
func (c *Client) ServesTLS() {
	c.description.mu.Lock()
	defer c.description.mu.Unlock()
	if next := *c.description.node; !next.TLSEnabled {
		next.TLSEnabled = true
		c.description.replace(&next)
	}
}

// Registered reports whether the node has registered with the servers since the agent started.
func (c *Client) Registered() bool { return wake.Closed(c.started) }

package client

import (
	"maps"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
)

// describe updates the node's description with the state of its drivers, networks, ingress, disks and memory.
func (c *Client) describe() {
	c.describing.Lock() // so that an older state cannot overwrite a newer one
	defer c.describing.Unlock()
	infos, attrs := c.drivers.Infos()
	maps.Copy(attrs, c.networks.Attributes())
	maps.Copy(attrs, c.named.Attributes())
	c.storage.Announce(attrs)
	c.csi.Announce(attrs)
	if problem := c.catalog.Problem(); problem != "" {
		attrs[model.AttrServicesProblem] = problem
	}
	if c.cfg.Kubelet.Metrics {
		attrs[msg.AttrKubeletMetrics] = "1"
	}
	c.describeIngress(attrs)
	c.describePeering(attrs)
	c.describeDevices(attrs)
	c.describeShipper(attrs)
	if problem := c.DiskProblem(); problem != "" {
		attrs[model.AttrDiskFull] = "1"
		attrs[model.AttrDiskProblem] = problem
	}
	if text := c.volumeGrowth(); text != "" {
		attrs[alert.AttrVolumeGrowth] = text
	}
	if problem := c.memoryProblem.Load(); problem != nil && *problem != "" {
		attrs[model.AttrMemoryShort] = "1"
		attrs[model.AttrMemoryProblem] = *problem
	}
	if ids := c.missing.Load(); ids != nil && *ids != "" {
		attrs[model.AttrVolumesMissing] = *ids
	}
	if keys := c.written.Keys(); keys != "" {
		attrs[apps.AttrWritten] = keys
	}
	c.description.drivers(infos, attrs)
}

// announceResizes says whose tasks the node can resize. It is called before anything runs, because restored tasks ask before the
// drivers have reported.
func (c *Client) announceResizes() {
	if cgroup.Detect().Version() == cgroup.None {
		return
	}
	infos, _ := c.drivers.Infos()
	c.description.base.Attributes[model.AttrResizes] = strings.Join(seq.Select(seq.SortedKeys(infos), c.builtIn), " ")
	c.description.drivers(c.description.current().Drivers, nil)
}

package client

import (
	"context"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/device"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/device/cdi"
	"github.com/steppe-project/steppe/drivers/device/kubelet"
	"github.com/steppe-project/steppe/model"
)

// assembleDevices prepares the CDI files, and the device plugins with these names.
func (c *Client) assembleDevices(local *driverset.Local, names []string) error {
	dirs, err := cdi.Dirs(c.cfg.Plugins[cdi.Name].Config)
	if err != nil {
		return model.Errorf(model.CodeInvalid, "%w", err)
	}
	kubeletDir := ""
	if block, wanted := c.cfg.Plugins[kubelet.Name]; wanted {
		if kubeletDir, err = kubelet.Dir(block.Config); err != nil {
			return model.Errorf(model.CodeInvalid, "%w", err)
		}
	}
	c.devices = device.New(device.Config{
		CDIDirs: dirs, KubeletDir: kubeletDir, Programs: local.Programs(), Plugins: names, File: filepath.Join(c.cfg.StateDir, "devices.json"),
		Changed: c.describe, Logger: c.log,
	})
	return nil
}

// describeDevices updates the node's devices, and adds their problems to its attributes.
func (c *Client) describeDevices(attrs map[string]string) {
	groups, problems := c.devices.Fingerprint()
	if len(problems) > 0 {
		attrs[model.AttrDeviceProblems] = strings.Join(problems, "\n")
	}
	c.description.devices(groups)
}

// devices replaces the node's devices.
func (b *nodeDescription) devices(groups []*model.NodeDeviceResource) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if reflect.DeepEqual(groups, b.node.NodeResources.Devices) {
		return
	}
	resources := *b.node.NodeResources
	resources.Devices = groups
	next := *b.node
	next.NodeResources = &resources
	b.replace(&next)
}

// addDeviceStats adds the statistics of each task's devices to an allocation's usage.
func (c *Client) addDeviceStats(ctx context.Context, r *alloc.Runner, usage *msg.AllocResourceUsage) {
	var all device.Stats
	for name, t := range usage.Tasks {
		granted := r.GrantedDevices(name)
		if len(granted) == 0 {
			continue
		}
		if all == nil {
			all = c.devices.Stats(ctx)
		}
		t.ResourceUsage.DeviceStats = all.Of(granted).JSON()
		usage.ResourceUsage.DeviceStats = append(usage.ResourceUsage.DeviceStats, t.ResourceUsage.DeviceStats...)
	}
}

package container

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// permissions returns the permissions that the agent's plugin block grants to tasks.
func (c config) permissions() footprint.Permissions {
	var out footprint.Permissions
	if c.privileged {
		out = append(out, footprint.Privileged)
	}
	if c.hostNetworkAdmin {
		out = append(out, footprint.HostNetworkAdmin)
	}
	if c.volumes {
		out = append(out, footprint.Volumes)
	}
	for _, pattern := range c.allowDevices {
		out = append(out, footprint.Device(pattern))
	}
	return append(out, oci.CapPermissions(c.allowCaps)...)
}

func checkDevicePatterns(patterns []string) error {
	for _, pattern := range patterns {
		_, err := path.Match(pattern, "")
		if err != nil || !path.IsAbs(pattern) || path.Clean(pattern) == "/" || strings.Contains(pattern, ",") {
			return fmt.Errorf(`allow_devices: %q is not a device, a directory or a pattern, such as "/dev/net/tun", "/dev/dri" or "/dev/ttyUSB*"`, pattern)
		}
	}
	return nil
}

func footprintOf(c *plugins.TaskConfig, network *plugins.NetworkIsolation) footprint.Footprint {
	return footprint.Of(footprint.Task{Driver: Name, Config: settings.Values(c.Msgpack), Network: oci.NetworkMode(network), OnNode: true})
}

// permit checks the task against the node's permissions. It either returns an error or removes the forbidden
// settings from the task's config.
func (p *planner) permit() error {
	verdict, err := tasks.Permit(footprintOf(p.c, p.network()), p.conf.permissions())
	if err != nil {
		return err
	}
	p.plan.Warnings = append(p.plan.Warnings, verdict.Warnings...)
	t := p.t
	for _, take := range verdict.Withheld {
		switch {
		case take.Kind == footprint.Traffic:
			t.capDrop = append(slices.Clone(t.capDrop), "net_raw")
		case take.Kind == footprint.Priority:
			t.limits.oomScoreAdj = max(0, t.limits.oomScoreAdj)
			maps.DeleteFunc(t.ulimits, func(name, _ string) bool { return footprint.IsPriorityLimit(name) })
		case take.Kind == footprint.Protection && !strings.Contains(take.Setting, "systempaths"):
			t.unfiltered = false
			if t.apparmor == unconfined {
				t.apparmor = ""
			}
		case take.Kind == footprint.Protection:
			t.unmasked = false
		}
	}
	if err := t.checkNames(); err != nil {
		return err
	}
	return oci.CheckNetworkNames(p.c)
}

// checkNames rejects values that would inject extra lines into /etc/hosts or resolv.conf.
func (t *taskConfig) checkNames() error {
	return oci.CheckNames(map[string][]string{
		"hostname": {t.hostname}, "extra_hosts": t.extraHosts,
		"dns_servers": t.dnsServers, "dns_search_domains": t.dnsSearch, "dns_options": t.dnsOption,
	})
}

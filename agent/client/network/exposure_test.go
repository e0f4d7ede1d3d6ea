package network

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// opened returns the ports that a node publishes for a network block, whose ports have been granted.
func opened(e Exposure, block *model.NetworkResource, granted ...model.PortMapping) []plugins.PublishedPort {
	a := attach.Alloc{Alloc: &model.Allocation{AllocatedResources: &model.AllocatedResources{}}}
	a.Group = &model.TaskGroup{Networks: []*model.NetworkResource{block}}
	a.Job, a.Alloc.AllocatedResources.Shared.Ports = &model.Job{TaskGroups: []*model.TaskGroup{a.Group}}, granted
	return e.open(a, publish(granted, nil))
}

func TestExposure(t *testing.T) {
	block := &model.NetworkResource{
		ReservedPorts: []model.Port{{Label: "web", Value: 80}}, DynamicPorts: []model.Port{{Label: "db", HostNetwork: "private"}, {Label: "cache"}},
	}
	granted := []model.PortMapping{
		{Label: "web", HostIP: "10.0.0.1", Value: 80}, {Label: "db", HostIP: "10.0.0.1", Value: 5432}, {Label: "cache", HostIP: "10.0.0.1", Value: 6379},
	}
	const db, cache = "10.0.0.1:5432 127.0.0.1:5432 ", "10.0.0.1:6379! 127.0.0.1:6379!"
	for want, e := range map[string]Exposure{
		"10.0.0.1:80 127.0.0.1:80 " + db + cache:              {},
		"10.0.0.1:80 192.0.2.1:80 127.0.0.1:80 " + db + cache: {Cluster: netip.MustParseAddr("10.0.0.1"), Public: netip.MustParseAddr("192.0.2.1")},
		":80 " + db + ":6379!":                                {Wildcard: true},
	} {
		var got []string
		for _, p := range opened(e, block, granted...) {
			got = append(got, fmt.Sprint(p.HostIP, ":", p.HostPort, map[bool]string{true: "!"}[p.MembersOnly]))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%+v: %s, want %s", e, got, want)
		}
	}
}

func TestExposureOfIPv6(t *testing.T) {
	machine := &model.NodeResources{NodeNetworks: []*model.NodeNetworkResource{{Addresses: []model.NodeNetworkAddress{
		{Alias: "default", Address: "10.0.0.1"}, {Alias: "default", Address: "fd00::1"}, {Alias: "other", Address: "2001:db8::1"},
	}}}}
	for _, c := range []struct {
		assigned, network, mode string
		confined                bool
		want                    string
	}{
		{assigned: "10.0.0.1", want: "10.0.0.1 ::? 127.0.0.1?"},
		{assigned: "fd00::1", want: ":: 127.0.0.1?"},
		{assigned: "10.0.0.1", confined: true, want: "10.0.0.1 fd00::1? 127.0.0.1?"},
		{assigned: "fd00::1", confined: true, want: "fd00::1 127.0.0.1?"},
		{assigned: "10.0.0.1", network: "private", want: "10.0.0.1 127.0.0.1?"},
		{assigned: "10.0.0.1", mode: "cni/lan", want: "10.0.0.1 127.0.0.1?"},
		{assigned: "127.0.0.1", want: "127.0.0.1"},
	} {
		block := &model.NetworkResource{Mode: c.mode, ReservedPorts: []model.Port{{Label: "web", Value: 80, HostNetwork: c.network}}}
		e := Exposure{IPv6: ExposureIPv6(machine, c.confined)}
		var got []string
		for _, p := range opened(e, block, model.PortMapping{Label: "web", HostIP: c.assigned, Value: 80}) {
			got = append(got, p.HostIP+map[bool]string{true: "?"}[p.Soft])
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

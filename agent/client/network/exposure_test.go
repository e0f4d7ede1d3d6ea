package network

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
)

func TestExposure(t *testing.T) {
	a := attach.Alloc{Group: &model.TaskGroup{Networks: []*model.NetworkResource{{DynamicPorts: []model.Port{{Label: "web"},
		{Label: "db", HostNetwork: "private"}}}}}}
	ports := publish([]model.PortMapping{{Label: "web", HostIP: "10.0.0.1", Value: 80}, {Label: "db", HostIP: "10.0.0.1", Value: 5432}}, nil)
	const db = "10.0.0.1:5432 127.0.0.1:5432"
	for want, e := range map[string]Exposure{
		"10.0.0.1:80 127.0.0.1:80 " + db:              {},
		"10.0.0.1:80 192.0.2.1:80 127.0.0.1:80 " + db: {Cluster: netip.MustParseAddr("10.0.0.1"), Public: netip.MustParseAddr("192.0.2.1")},
		":80 " + db: {Wildcard: true},
	} {
		var got []string
		for _, p := range e.widen(a, ports) {
			got = append(got, fmt.Sprint(p.HostIP, ":", p.HostPort))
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
		block := &model.NetworkResource{Mode: c.mode, DynamicPorts: []model.Port{{Label: "web", HostNetwork: c.network}}}
		a := attach.Alloc{Group: &model.TaskGroup{Networks: []*model.NetworkResource{block}}}
		e := Exposure{IPv6: ExposureIPv6(machine, c.confined)}
		var got []string
		for _, p := range e.widen(a, publish([]model.PortMapping{{Label: "web", HostIP: c.assigned, Value: 80}}, nil)) {
			got = append(got, p.HostIP+map[bool]string{true: "?"}[p.Soft])
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}

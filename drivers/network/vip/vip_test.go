package vip

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/plugins"
)

func TestSlots(t *testing.T) {
	type endpoints = []plugins.Endpoint
	for name, c := range map[string]struct {
		preferLocal       bool
		endpoints         endpoints
		service, instance string // slots of each endpoint
	}{
		"equal weights":   {false, endpoints{{Ready: true, Weight: 100}, {Ready: true, Weight: 100, Local: true}}, "[1 1]", "[0 0]"},
		"weights":         {false, endpoints{{Ready: true, Weight: 30}, {Ready: true, Weight: 20}}, "[3 2]", "[0 0]"},
		"extreme weights": {false, endpoints{{Ready: true, Weight: 1 << 30}, {Ready: true, Weight: 1}}, "[256 1]", "[0 0]"},
		"weight zero":     {false, endpoints{{Ready: true}, {Ready: true, Weight: 1}}, "[0 1]", "[0 0]"},
		"local":           {true, endpoints{{Ready: true, Instance: "0"}, {Ready: true, Local: true}}, "[0 1]", "[1 0]"},
		"local not ready": {true, endpoints{{Ready: true}, {Local: true, Instance: "0"}}, "[1 0]", "[0 1]"},
	} {
		addr := netip.MustParseAddr("240.96.0.1")
		for i := range c.endpoints {
			c.endpoints[i].Port, c.endpoints[i].Target = 80, netip.AddrPortFrom(netip.MustParseAddr("192.0.2.1"), uint16(i+1))
		}
		unusable := endpoints{{Port: 80, Ready: true, Weight: 1}, {Port: 80, Ready: true, Weight: 1, Target: netip.MustParseAddrPort("[2001:db8::1]:1")}}
		slots := slotsOf(&plugins.Service{Address: addr, Instances: map[string]netip.Addr{"0": addr.Next()},
			PreferLocal: c.preferLocal, Endpoints: append(unusable, c.endpoints...)})
		for at, want := range map[netip.Addr]string{addr: c.service, addr.Next(): c.instance} {
			var counts [2]int
			for _, target := range slots[netip.AddrPortFrom(at, 80)] {
				counts[target.Port()-1]++
			}
			if fmt.Sprint(counts) != want {
				t.Errorf("%s: %s has the slots %v, want %s", name, at, counts, want)
			}
		}
	}
}

func TestSourceRanges(t *testing.T) {
	s := &plugins.Service{Endpoints: []plugins.Endpoint{
		{NodePort: 1, Tags: []string{"steppe-from_192-0-2-0_24", "steppe-from_none"}}, {NodePort: 2, Tags: []string{"steppe-from_none"}}, {NodePort: 3},
	}}
	if got, want := fmt.Sprint(sourcesOf(s)), "map[1:[192.0.2.0/24] 2:[]]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestLocalPolicyHoldsOnlyForNodePorts(t *testing.T) {
	here := plugins.Endpoint{Port: 80, NodePort: 80, Ready: true, Local: true, Tags: []string{"steppe-local"}, Target: netip.MustParseAddrPort("192.0.2.1:1")}
	there := here
	there.Local, there.Target = false, netip.MustParseAddrPort("192.0.2.2:1")
	addr := netip.MustParseAddrPort("240.96.0.1:80")
	slots := slotsOf(&plugins.Service{Address: addr.Addr(), Endpoints: []plugins.Endpoint{here, there}})
	if got := slots[firewall.NodePort(80)]; len(got) != 1 || got[0] != here.Target || len(slots[addr]) != 2 {
		t.Errorf("got the slots %v", slots)
	}
}

package config

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

func TestOutward(t *testing.T) {
	const up = net.FlagUp | net.FlagRunning
	with := func(name string, flags net.Flags, addr string) link {
		return link{net.Interface{Name: name, Flags: flags}, []netip.Addr{netip.MustParseAddr(addr)}}
	}
	got := outward([]link{
		with("lo", up|net.FlagLoopback, "198.51.100.1"),
		with("eno1", 0, "10.1.0.1"),
		with("eno2", net.FlagUp, "10.2.0.1"),
		with("docker0", up, "172.17.0.1"),
		with("br-0123456789ab", up, "172.18.0.1"),
		with("steppe0", up, "172.26.64.1"),
		with("eth0", up, "2001:db8::1"),
		with("br0", up, "10.3.0.1"),
	})
	if want := "[10.3.0.1 2001:db8::1 198.51.100.1]"; fmt.Sprint(got) != want {
		t.Errorf("%v, want %s", got, want)
	}
}

func TestLinksOfTasksLeadToNoOtherMachine(t *testing.T) {
	for name, want := range map[string]bool{"stac1a4002": true, "stwg-1": true, "stsvc-1": true, "storage0": false} {
		if got := IsInnerLink(name); got != want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}

//go:build linux

package cluster

import (
	"net/netip"
	"testing"
)

func TestJoinAdvertisesNoTemporaryAddress(t *testing.T) {
	addr := netip.MustParseAddr
	temporary := []netip.Addr{addr("2001:db8:2::abcd"), addr("2001:db8:3::abcd")}
	stable := []netip.Addr{addr("192.0.2.1"), addr("2001:db8:1::1"), addr("2001:db8:2::1")}
	for source, want := range map[string]netip.Addr{"192.0.2.1": stable[0], "2001:db8:2::abcd": stable[2], "2001:db8:3::abcd": {}} {
		if got := lasting(addr(source), temporary, stable); got != want {
			t.Errorf("from %s: got %v, want %v", source, got, want)
		}
	}
}

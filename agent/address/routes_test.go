package address

import (
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
)

func TestOverlappingRoute(t *testing.T) {
	routes := []netlink.Route{{}}
	for i, text := range []string{"0.0.0.0/0", "128.0.0.0/1", "240.96.0.0/24", "10.1.0.0/16"} {
		_, to, _ := net.ParseCIDR(text)
		routes = append(routes, netlink.Route{Dst: to, LinkIndex: i})
	}
	own := func(r *netlink.Route) bool { return r.LinkIndex == 2 }
	for text, want := range map[string]bool{"240.96.0.0/16": false, "10.2.0.0/16": false, "10.0.0.0/8": true, "10.1.5.0/24": true} {
		if to, got := overlappingRoute(netip.MustParsePrefix(text), routes, own); got != want {
			t.Errorf("%s: overlap %v with %s", text, got, to)
		}
	}
}

package fingerprint

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

func TestClusterNetwork(t *testing.T) {
	with := func(name, addr string) link {
		return link{net.Interface{Name: name}, []netip.Prefix{netip.MustParsePrefix(addr)}}
	}
	links := []link{with("eth0", "192.0.2.1/24"), with("eth1", "10.0.0.1/24"), with("eth2", "2001:db8::1/64")}
	for _, c := range []struct{ advertised, configured, networks, public string }{
		{advertised: "192.0.2.1", networks: "default=192.0.2.1"},
		{advertised: "10.0.0.1", networks: "public=192.0.2.1 default=10.0.0.1", public: "192.0.2.1"},
		{advertised: "198.51.100.1", networks: "default=192.0.2.1"}, // behind NAT
		{advertised: "2001:db8::1", networks: "default=192.0.2.1"},
		{advertised: "10.0.0.1", configured: "eth2", networks: "default=2001:db8::1"},
	} {
		f := &Facts{Resources: &model.NodeResources{}}
		name := c.configured
		if name == "" {
			name = "eth0"
		}
		found := f.describeLinks(Config{NetworkInterface: c.configured, ClusterAddr: netip.MustParseAddr(c.advertised)}, links, name)
		var networks []string
		for _, n := range f.Resources.NodeNetworks {
			for _, a := range n.Addresses {
				networks = append(networks, a.Alias+"="+a.Address)
			}
		}
		public, _ := netip.ParseAddr(c.public)
		if strings.Join(networks, " ") != c.networks+" loopback=127.0.0.1" || f.Public != public || found.attrs[model.AttrWithoutIPv4] != "" {
			t.Errorf("%+v: %s, public %s, %v", c, networks, f.Public, found)
		}
	}
}

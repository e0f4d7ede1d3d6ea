package fingerprint

import (
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/internal/seq"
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

func TestAddressesThatAppearLater(t *testing.T) {
	with := func(name string, addrs ...string) link {
		return link{net.Interface{Name: name}, seq.Map(addrs, netip.MustParsePrefix)}
	}
	collect := func(c Config, links ...link) *model.NodeResources {
		f := &Facts{Resources: &model.NodeResources{}}
		f.describeLinks(c, links, "eth0")
		return f.Resources
	}
	eth0 := with("eth0", "192.0.2.1/24")
	named := Config{HostNetworks: []*model.HostNetworkInfo{{Name: "vpn", Interface: "wg0"}, {Name: "lan", CIDR: "10.1.0.0/16"}}}
	for _, c := range []struct {
		name   string
		config Config
		now    []link
		want   string
	}{
		{"the interface of a host network", named, []link{eth0, with("wg0", "10.8.0.2/24")}, "10.8.0.2"},
		{"the range of a host network", named, []link{with("eth0", "192.0.2.1/24", "10.1.0.7/16")}, "10.1.0.7"},
		{"the configured interface", Config{NetworkInterface: "eth0"}, []link{with("eth0", "192.0.2.1/24", "2001:db8::1/64")}, "2001:db8::1"},
		{"no configured network", named, []link{with("eth0", "192.0.2.1/24", "192.0.2.2/24"), with("br0", "172.17.0.1/16")}, ""},
	} {
		want, _ := netip.ParseAddr(c.want)
		if got, found := unusedAddress(c.config, collect(c.config, eth0), c.now); got != want || found != want.IsValid() {
			t.Errorf("%s: %v, want %v", c.name, got, want)
		}
		if got, found := unusedAddress(c.config, collect(c.config, c.now...), c.now); found {
			t.Errorf("%s: the next agent would restart for %v again", c.name, got)
		}
	}
}

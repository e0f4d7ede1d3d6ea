package bridge

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/plugins"
)

// Fingerprint implements plugins.Fingerprinter. Each call begins with a trial, a self-test with a real network.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	d.wantTrial()
	out := make(chan *plugins.Fingerprint)
	go func() {
		defer close(out)
		var last *plugins.Fingerprint
		for {
			looked := d.changes()
			next := d.fingerprint()
			if !reflect.DeepEqual(next, last) {
				select {
				case out <- next:
					last = next
				case <-ctx.Done():
					return
				}
			}
			select {
			case <-looked:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out, nil
}

func (d *Driver) fingerprint() *plugins.Fingerprint {
	c := d.settings()
	if !isRoot() {
		return &plugins.Fingerprint{Health: plugins.Undetected, Description: errNotRoot.Error()}
	}
	if !d.hasWork() {
		if err := overlap(c); err != nil {
			return &plugins.Fingerprint{Health: plugins.Unhealthy, Description: err.Error()}
		}
	}
	found := d.tried()
	if found.err != nil {
		return found.failure()
	}
	return d.healthy(found)
}

// healthy returns the fingerprint to report after a successful self-test.
func (d *Driver) healthy(found trialResult) *plugins.Fingerprint {
	c := d.settings()
	words := []string{"Healthy"}
	if servers, _ := d.forwarders(); len(servers) == 0 {
		words = append(words, "this machine has no name server, so containers resolve services only: set client { dns_forwarders }")
	}
	if found.withoutNames {
		words = append(words, "the name server was not tried, because it starts with the first container")
	}
	addresses, problem := d.describeIPv6()
	if problem != nil {
		words = append(words, "containers and their ports have no IPv6: "+problem.Error())
	}
	name, subnet := c.bridge, c.subnet.String()
	if used := d.used(); used.Bridge != "" && (used.Bridge != c.bridge || used.Subnet != c.subnet) {
		words = append(words, fmt.Sprintf("bridge %s with %s is created once the last network of the earlier configuration is removed", name, subnet))
		name, subnet = used.Bridge, used.Subnet.String()
	}
	f := &plugins.Fingerprint{
		Health: plugins.Healthy, Description: strings.Join(words, "; "),
		Attributes: map[string]plugins.Attribute{
			"network.bridge.name":         {String: &name},
			"network.bridge.subnet":       {String: &subnet},
			"network.bridge.hairpin_mode": {Bool: &c.hairpin},
			"network.dns.address":         {String: new(plugins.HostResolver)},
			"network.dns.bridge_address":  {String: new(plugins.BridgeResolver)},
		},
	}
	if addresses != "" {
		f.Attributes[attrIPv6] = plugins.Attribute{String: &addresses}
	}
	if found.remarks != "" {
		f.Attributes[plugins.AttrFirewall] = plugins.Attribute{String: &found.remarks}
	}
	return f
}

// used returns the state of the bridge in use. It is the zero value while there are no networks.
func (d *Driver) used() sharedState {
	d.base.Lock()
	defer d.base.Unlock()
	return d.shared
}

// checkKernel returns an error that names a missing kernel feature. It tries to create a bridge, a veth pair and the
// rules in a new network namespace.
func checkKernel(c config) error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("cannot create network namespaces on this machine: %w", err)
	}
	links := []netlink.Link{
		&netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: c.bridge, TxQLen: -1}},
		netlink.NewVeth(netlink.LinkAttrs{Name: "trial0", TxQLen: -1}),
	}
	links[1].(*netlink.Veth).PeerName = "trial1"
	for _, link := range links {
		if err := netlink.LinkAdd(link); err != nil {
			return fmt.Errorf("the kernel cannot create links of type %s: load the module %s (%w)", link.Type(), link.Type(), err)
		}
	}
	f := firewall.New()
	defer f.Close()
	if err := f.Install(firewall.Config{Bridge: c.bridge, Subnet: c.subnet, AllowAgentPorts: c.allowAgentPorts}); err != nil {
		return fmt.Errorf("the kernel's nftables lack what published ports need (modules nf_tables, "+
			"nft_chain_nat, nft_fib_ipv4, nft_masq and nft_reject_ipv4): %w", err)
	}
	return nil
}

// Check implements plugins.NetworkAttacher.
func (d *Driver) Check(_ context.Context, id string) error {
	if !validID(id) {
		return fmt.Errorf("network %q: there is none", id)
	}
	n := d.lockNetwork(id)
	defer d.unlockNetwork(n)
	if n.record == nil {
		return fmt.Errorf("network %q: there is none", id)
	}
	missing := d.missing(n)
	if len(missing) == 0 {
		return nil
	}
	return fmt.Errorf("network %q: %s", id, strings.Join(missing, "; "))
}

// missing describes each part of a network that is missing.
func (d *Driver) missing(n *network) []string {
	path := d.files.namespace(n.id)
	if !netns.Exists(path) {
		return []string{"its namespace is gone"}
	}
	var out []string
	if n.record.Isolated {
		return out
	}
	if err := netns.Within(path, func() error { return d.inside(n.record) }); err != nil {
		out = append(out, err.Error())
	}
	out = append(append(out, d.compare()...), firewall.Legacy(d.settings().bridge)...)
	if link, err := netlink.LinkByName(hostLinkName(n.record.Address)); err != nil {
		out = append(out, fmt.Sprintf("its link %s is gone", hostLinkName(n.record.Address)))
	} else if a := link.Attrs(); a.MasterIndex == 0 || a.Flags&unix.IFF_UP == 0 {
		out = append(out, fmt.Sprintf("its link %s is not on the bridge, or down", a.Name))
	}
	for _, p := range n.record.Ports {
		if n.reserved[hostAddr(p)] == nil {
			out = append(out, fmt.Sprintf("port %d (%q) is taken by another program of this machine%s", p.HostPort, p.Label, portOwner(p.HostPort, "tcp")))
		}
	}
	return out
}

// inside checks a network's interface, address and default route. The calling thread must be in its namespace.
func (d *Driver) inside(r *record) error {
	link, err := netlink.LinkByName(containerLink)
	if err != nil {
		return fmt.Errorf("its interface %s is gone", containerLink)
	}
	if link.Attrs().Flags&unix.IFF_UP == 0 {
		return fmt.Errorf("its interface %s is down", containerLink)
	}
	addrs, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err != nil {
		return err
	}
	found := false
	for _, a := range addrs {
		found = found || a.IP.Equal(r.Address.AsSlice())
	}
	if !found {
		return fmt.Errorf("its address %s is gone", r.Address)
	}
	list, err := netlink.RouteListFiltered(netlink.FAMILY_V4, &netlink.Route{}, netlink.RT_FILTER_DST)
	if err != nil {
		return err
	}
	if len(list) == 0 {
		return errors.New("its default route is gone")
	}
	return nil
}

//go:build linux

package cluster

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"

	"github.com/steppe-project/steppe/agent/address"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
)

// privateRanges are the ranges that init tries for the network, in this order. Many clouds and VPNs route all of
// 10.0.0.0/8, and Docker takes its networks from 172.17.0.0 upwards. Amazon's default VPC is 172.31.0.0/16.
var privateRanges = []string{mesh.DefaultRange, "10.176.0.0/12", "10.144.0.0/12", "172.28.0.0/15", "172.20.0.0/14", "192.168.128.0/17"}

// checkNetworkFlags refuses options that would have no effect.
func (c *initCmd) checkNetworkFlags() error {
	ranged := base.Given(c.flags, "network-range")
	switch {
	case base.Given(c.flags, "restore") && (ranged || base.Given(c.flags, "network")):
		return refuse("the backup has the settings of the network: leave out -network and -network-range")
	case ranged && !c.network.on:
		return refuse("-network-range does not go with -network=false")
	case ranged && c.noStart:
		return refuse("-network-range needs a running agent: leave it out, and once the agent runs use steppe network enable -range")
	case !ranged:
		return nil
	}
	if _, err := mesh.ParseRange(c.network.addresses); err != nil {
		return refuse("-network-range: %w", err)
	}
	return nil
}

// planNetwork chooses the address range of the cluster's network before anything on the machine is changed, and arranges for
// the network to be turned on once the agent is running.
func (c *initCmd) planNetwork(o *base.IO) error {
	// Leave the network off by default if the agent binds to loopback: no other machine can join, and several agents on this
	// machine cannot share the network's routes.
	bound, _ := netip.ParseAddr(c.bind)
	if !c.network.on || bound.IsLoopback() && !base.Given(c.flags, "network") && c.network.addresses == "" {
		return nil
	}
	if c.noStart {
		o.Say("Once the agent runs, turn on the encrypted network between nodes with: steppe network enable")
		return nil
	}
	if err := c.network.choose(c.obstacle); err != nil {
		return err
	}
	c.founded = func(ctx context.Context, client *api.Client) error {
		// The cluster works without its network, so a failure here must not abort init and lose the operator's token.
		if err := c.network.turnOn(ctx, o, client.Network()); err != nil {
			o.Say("The network is off, so traffic between nodes is in the clear: %v\nTo turn it on: steppe network enable", err)
		}
		return nil
	}
	return nil
}

// obstacle describes what an address range conflicts with on this machine, or returns "" if it is free.
func (m *machine) obstacle(p netip.Prefix) (string, error) {
	for _, setting := range [][2]string{
		{"service_range", cmp.Or(m.cfg.Server.ServiceRange, model.DefaultServiceRange)}, {"bridge_network_subnet", m.cfg.Client.BridgeNetworkSubnet},
	} {
		if used, _ := netip.ParsePrefix(setting[1]); used.Overlaps(p) {
			return fmt.Sprintf("the %s %s", setting[0], used), nil
		}
	}
	to, found, err := address.RouteInto(p)
	if err != nil {
		return "", fmt.Errorf("this machine's routes cannot be read: %w. To go on without the network, give -network=false", err)
	}
	if !found {
		return "", nil
	}
	return "this machine's route to " + to.String(), nil
}

// warnOfOverlap warns a joining machine if an overlap with the cluster network's range keeps it from joining that network. The
// range may be "".
func warnOfOverlap(o *base.IO, addresses string, obstacle func(netip.Prefix) (string, error)) {
	p, err := netip.ParsePrefix(addresses)
	if err != nil {
		return
	}
	if what, _ := obstacle(p); what != "" { // error ignored: if the routes cannot be read, the agent reports that
		o.Say("Warning: the range %s of the cluster's network overlaps %s. Until that is removed, this node stays outside the network, "+
			"and its traffic to other nodes is in the clear, or fails if the route is a VPN's.", p, what)
	}
}

// choose validates the address range that the user gave. Without one, it takes the first free range of privateRanges, if any.
func (n *firstNetwork) choose(obstacle func(netip.Prefix) (string, error)) error {
	candidates := privateRanges
	if n.addresses != "" {
		candidates = []string{n.addresses}
	}
	for _, candidate := range candidates {
		what, err := obstacle(netip.MustParsePrefix(candidate))
		switch {
		case err != nil:
			return err
		case what == "":
			n.addresses = candidate
			return nil
		case n.addresses != "":
			return refuse("-network-range %s overlaps %s: choose a range that no machine of the cluster uses", candidate, what)
		}
		n.note = cmp.Or(n.note, fmt.Sprintf("%s overlaps %s", candidate, what))
	}
	return nil
}

// turnOn turns the cluster's network on, unless it is already configured. It skips the connectivity test, because the cluster
// has only one machine.
func (n *firstNetwork) turnOn(ctx context.Context, o *base.IO, network api.Network) error {
	status, err := network.Status(ctx)
	if err != nil {
		return err
	}
	if now := status.Config; now.ModifyIndex != 0 {
		o.Say("The network keeps its settings: it is %s, with the range %s.", now.Mode, now.Range)
		return nil
	}
	if n.addresses == "" {
		return fmt.Errorf("%s, and the other usual ranges are taken too; choose one with -range", n.note)
	}
	stored, err := network.Set(ctx, mesh.Config{Mode: mesh.On, Range: n.addresses, Port: mesh.DefaultPort})
	if err != nil {
		return err
	}
	if n.note != "" {
		o.Say("The network takes the range %s, because %s.", stored.Range, n.note)
	}
	o.Say("The encrypted network between nodes is on. Further machines need %d/udp open to each other and to this one.", stored.Port)
	return nil
}

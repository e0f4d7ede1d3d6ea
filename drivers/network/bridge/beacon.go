package bridge

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/drivers/network/tunnel"
	"github.com/steppe-project/steppe/internal/netns"
)

// beaconID is the ID of the beacon: the network that sends and receives connectivity probes between machines. Like trialID, it
// is deliberately invalid, so no real network can have it.
const beaconID = "(beacon)"

// beacon returns the address of the machine's beacon, an empty container network that other machines probe to test
// connectivity. The address is invalid if there are no other machines.
func (l lease) beacon() netip.Addr {
	if !l.Peers {
		return netip.Addr{}
	}
	return tunnel.BeaconAddress(l.Blocks)
}

// ensureBeacon creates or repairs the beacon, if the machine needs one. The beacon is an empty container network that other
// machines probe to test connectivity. The caller holds mesh.mu.
func (d *Driver) ensureBeacon() error {
	addr := d.lease().beacon()
	if !addr.IsValid() {
		return nil
	}
	b, err := d.ensureUp()
	if err != nil {
		return err
	}
	link, err := netlink.LinkByName(hostLinkName(addr))
	if d.mesh.beaconMade && err == nil && link.Attrs().MasterIndex == b.index && link.Attrs().Flags&net.FlagUp != 0 {
		return nil
	}
	err = d.connect(beaconID, addr, b)
	d.mesh.beaconMade = err == nil
	if err != nil {
		return fmt.Errorf("the network for probes between nodes: %w", err)
	}
	return nil
}

func (d *Driver) removeBeacon(addr netip.Addr) error {
	return errors.Join(removeLinks(map[netip.Addr]bool{addr: true}), netns.Remove(d.files.namespace(beaconID)))
}

package tunnel

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/firewall"
	"github.com/steppe-project/steppe/internal/netns"
)

// knockTime allows for two retransmissions of a TCP handshake.
const knockTime = 3500 * time.Millisecond

// BeaconAddress returns the address of a machine's beacon: the first address of the machine's first subnet. A beacon is a
// container network without a process, which peers probe because its packets take the same path as those of real instances.
func BeaconAddress(blocks []netip.Prefix) netip.Addr { return blocks[0].Addr() }

// tryBeacon tests the connection to a peer's beacon, an empty container network that exists to be probed. from is the path of
// the network namespace to test from. It returns what is wrong, or "".
func tryBeacon(ctx context.Context, from string, blocks []netip.Prefix) string {
	var failure error
	err := netns.Within(from, func() error {
		failure = reach(ctx, BeaconAddress(blocks))
		return nil
	})
	const advice = ": run steppe doctor on both nodes. With firewalld, run firewall-cmd --permanent --zone=trusted --add-interface=" +
		firewall.Tunnels + " && firewall-cmd --reload"
	switch {
	case err != nil:
		return "the tunnel answers, but the way between containers cannot be tested: " + err.Error()
	case errors.Is(failure, unix.EHOSTUNREACH):
		return "the tunnel answers, but the packets of containers are rejected" + advice
	case failure != nil:
		return "the tunnel answers, but the packets of containers do not arrive" + advice
	}
	return ""
}

// reach succeeds only if both TCP and ICMP get through. Either alone could mislead: firewalls often allow only ping, and some
// reject with a TCP reset.
func reach(ctx context.Context, addr netip.Addr) error {
	if err := knock(ctx, addr); err != nil {
		return err
	}
	e, err := newEcho(addr)
	if err != nil {
		return err
	}
	defer e.conn.Close()
	defer context.AfterFunc(ctx, func() { e.conn.Close() })()
	if e.try(headers, contactTries, contactWait) == 0 {
		return unix.ETIMEDOUT
	}
	return nil
}

// knock tests reachability by connecting to a closed port. It succeeds if the connection is refused.
func knock(ctx context.Context, addr netip.Addr) error {
	dialer := net.Dialer{Timeout: knockTime}
	conn, err := dialer.DialContext(ctx, "tcp4", netip.AddrPortFrom(addr, firewall.BeaconPort).String())
	switch {
	case err == nil:
		return conn.Close()
	case errors.Is(err, unix.ECONNREFUSED):
		return nil
	}
	return err
}

package agent

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// addressSettle is how long to wait after an address change, so that related changes, such as the routes of a new DHCP lease, can finish.
	addressSettle = 200 * time.Millisecond
	// addressPoll is the polling interval, for when netlink notifications are unavailable or lost.
	addressPoll = 5 * time.Second
)

// AwaitMove blocks until the machine loses an address that the agent uses and gains a replacement, and then
// returns true. The caller then stops the agent and creates a new one; tasks keep running. reread returns the
// configuration that the new agent would have. AwaitMove returns false when ctx ends.
func (a *Agent) AwaitMove(ctx context.Context, reread func() (*config.Config, error)) bool {
	notices := addressNotices(ctx)
	used := a.usedAddresses()
	used = slices.DeleteFunc(used, func(addr netip.Addr) bool { return !slices.Contains(a.localAtStart, addr) })
	for told := ""; ; {
		now := localAddresses()
		lost := slices.DeleteFunc(slices.Clone(used), func(addr netip.Addr) bool { return slices.Contains(now, addr) })
		var outward []netip.Addr
		if len(lost) > 0 { // listing them takes a dump of all addresses for each link
			outward = config.OutwardIPs()
		}
		if from, to, ok := successor(lost, a.localAtStart, outward); ok {
			obstacle := moveObstacle(reread, lost)
			if obstacle == "" {
				a.log.Warn("the machine's address has changed: the agent is restarting, and its tasks keep running", "from", from, "to", to)
				a.vacate()
				return true
			}
			if obstacle != told {
				a.log.Error("the machine's address has changed, and the agent cannot follow: "+obstacle, "from", from, "to", to)
			}
			told = obstacle
		}
		select {
		case <-notices:
		case <-time.After(addressPoll):
		case <-ctx.Done():
			return false
		}
		if !wake.Sleep(ctx, addressSettle) {
			return false
		}
	}
}

// vacate prepares the agent to stop after the machine has lost its address. Connections from that address are dead, so it opens
// new ones, which are needed to tell the servers that the agent is restarting.
func (a *Agent) vacate() {
	a.pool.Redial()
	if err := a.gossip.Vacate(); err != nil {
		a.log.Debug("the other agents will accept the new address only after the old one times out", "error", err)
	}
}

// successor finds an address that the machine has lost, and a new one of the same IP family that replaces it. If an interface
// is only temporarily down, there is no new address, so nothing is found.
func successor(lost, before, outward []netip.Addr) (from, to netip.Addr, ok bool) {
	for _, from := range lost {
		for _, to := range outward {
			if to.Is4() == from.Is4() && !slices.Contains(before, to) {
				return from, to, true
			}
		}
	}
	return from, to, false
}

// moveObstacle returns the reason why restarting the agent at the machine's new address would fail, or "" if it would
// work.
func moveObstacle(reread func() (*config.Config, error), lost []netip.Addr) string {
	cfg, err := reread()
	if err != nil {
		return "its configuration files have faults: a restart of the agent names them" // omit the error itself, which may quote a secret key
	}
	ends, err := resolve(cfg)
	if err != nil {
		return err.Error()
	}
	for _, addr := range ends.addresses() {
		if slices.Contains(lost, addr) {
			return "its configuration names " + addr.String() + " in advertise, addresses or bind_addr: write the new address there, or leave the setting out"
		}
	}
	return ""
}

// addresses returns the addresses that the agent binds and advertises.
func (e endpoints) addresses() []netip.Addr {
	var out []netip.Addr
	for _, at := range []string{e.http.bind, e.http.advertise, e.rpc.bind, e.rpc.advertise, e.serf.bind, e.serf.advertise} {
		if p, err := netip.ParseAddrPort(at); err == nil {
			out = append(out, p.Addr().Unmap())
		}
	}
	return out
}

// usedAddresses returns the agent's addresses plus the node's IPv4 addresses. The node's IPv6 addresses are left out, because
// they may be temporary ones that change every day.
func (a *Agent) usedAddresses() []netip.Addr {
	out := a.ends.addresses()
	if a.cl == nil {
		return out
	}
	for _, link := range a.cl.client.Node().NodeResources.NodeNetworks {
		for _, at := range link.Addresses {
			if addr, err := netip.ParseAddr(at.Address); err == nil && addr.Is4() {
				out = append(out, addr)
			}
		}
	}
	return out
}

func localAddresses() []netip.Addr {
	all, _ := net.InterfaceAddrs() // on an error, no replacement address is found either
	var out []netip.Addr
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p.Addr().Unmap())
		}
	}
	return out
}

// addressNotices returns a channel that signals when an IPv4 address is added or removed, until ctx ends. It is
// nil if netlink is not permitted. IPv6 is left to polling, because every new link may add a link-local address.
func addressNotices(ctx context.Context) <-chan struct{} {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_ROUTE)
	if err != nil {
		return nil
	}
	socket := os.NewFile(uintptr(fd), "netlink")
	context.AfterFunc(ctx, func() { _ = socket.Close() })
	if unix.Bind(fd, &unix.SockaddrNetlink{Family: unix.AF_NETLINK, Groups: unix.RTMGRP_IPV4_IFADDR}) != nil {
		return nil
	}
	notices := make(chan struct{}, 1)
	go func() { // ends with the socket
		for buffer := make([]byte, 512); ; {
			if _, err := socket.Read(buffer); err != nil {
				return
			}
			wake.Signal(notices)
		}
	}()
	return notices
}

package address

import (
	"context"
	"log/slog"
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

// Watch says which changes of the machine's addresses call for a new agent.
type Watch struct {
	// Used has the agent's addresses, and AtStart what Local returned when it started.
	Used, AtStart []netip.Addr
	// Unused, if set, returns an address that a new agent would use besides.
	Unused func() (netip.Addr, bool)
	// Reread returns the configuration that a new agent would have.
	Reread func() (*config.Config, error)
	Log    *slog.Logger
}

// AwaitMove blocks until the machine loses one of the used addresses and gains a replacement, or has an unused one. It then returns true,
// with the used addresses that are gone. It returns false when ctx ends.
func (w Watch) AwaitMove(ctx context.Context) (lost []netip.Addr, moved bool) {
	notices := addressNotices(ctx)
	used := slices.DeleteFunc(w.Used, func(addr netip.Addr) bool { return !slices.Contains(w.AtStart, addr) })
	for told := ""; ; {
		now := Local()
		lost := slices.DeleteFunc(slices.Clone(used), func(addr netip.Addr) bool { return slices.Contains(now, addr) })
		if change, details := w.change(lost); change != "" {
			obstacle := moveObstacle(w.Reread, lost)
			if obstacle == "" {
				w.Log.Warn(change+": the agent is restarting, and its tasks keep running", details...)
				return lost, true
			}
			if obstacle != told {
				w.Log.Error(change+", and the agent cannot follow: "+obstacle, details...)
			}
			told = obstacle
		}
		select {
		case <-notices:
		case <-time.After(addressPoll):
		case <-ctx.Done():
			return nil, false
		}
		if !wake.Sleep(ctx, addressSettle) {
			return nil, false
		}
	}
}

// change describes for the log what calls for a new agent, or returns "".
func (w Watch) change(lost []netip.Addr) (change string, details []any) {
	if len(lost) > 0 { // listing the outward addresses takes a dump of all addresses for each link
		if from, to, ok := successor(lost, w.AtStart, config.OutwardIPs()); ok {
			return "the machine's address has changed", []any{"from", from, "to", to}
		}
	}
	if w.Unused != nil {
		if addr, ok := w.Unused(); ok {
			return "a configured network has a new address", []any{"address", addr}
		}
	}
	return "", nil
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
	ends, err := Resolve(cfg)
	if err != nil {
		return err.Error()
	}
	for _, addr := range ends.Addresses() {
		if slices.Contains(lost, addr) {
			return "its configuration names " + addr.String() + " in advertise, addresses or bind_addr: write the new address there, or leave the setting out"
		}
	}
	return ""
}

// Addresses returns the addresses that the agent binds and advertises.
func (e Endpoints) Addresses() []netip.Addr {
	var out []netip.Addr
	for _, at := range []string{e.HTTP.Bind, e.HTTP.Advertise, e.RPC.Bind, e.RPC.Advertise, e.Serf.Bind, e.Serf.Advertise} {
		if p, err := netip.ParseAddrPort(at); err == nil {
			out = append(out, p.Addr().Unmap())
		}
	}
	return out
}

// Local returns the addresses of this machine.
func Local() []netip.Addr {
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

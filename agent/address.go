package agent

import (
	"cmp"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/model"
)

// endpoint holds the address that a listener binds to, and the address that it advertises.
type endpoint struct {
	bind      string // host:port
	advertise string
}

type endpoints struct{ http, rpc, serf, wan endpoint }

// resolve computes each listener's bind and advertise addresses from the configuration.
func resolve(cfg *config.Config) (endpoints, error) {
	var e endpoints
	for _, x := range []struct {
		name           string
		into           *endpoint
		bind, announce string
		port           int
	}{
		{"http", &e.http, cfg.Addresses.HTTP, cfg.Advertise.HTTP, cfg.Ports.HTTP},
		{"rpc", &e.rpc, cfg.Addresses.RPC, cfg.Advertise.RPC, cfg.Ports.RPC},
		{"serf", &e.serf, cfg.Addresses.Serf, cfg.Advertise.Serf, cfg.Ports.Serf},
		{"wan", &e.wan, cfg.Addresses.WAN, cfg.Advertise.WAN, max(cfg.Ports.WAN, 0)},
	} {
		host := cmp.Or(x.bind, cfg.BindAddr)
		port := strconv.Itoa(x.port)
		x.into.bind = net.JoinHostPort(host, port)
		announce, err := announced(x.announce, host)
		if err != nil && x.into == &e.wan && !cfg.WantsWAN() { // WAN gossip is off, so do not require an advertise address for it
			announce, _, err = net.SplitHostPort(e.serf.advertise)
		}
		if err != nil {
			return e, model.Errorf(model.CodeInvalid, "advertise.%s: %w", x.name, err)
		}
		if h, p, err := net.SplitHostPort(announce); err == nil {
			announce, port = h, p
		}
		if ip := net.ParseIP(strings.Trim(announce, "[]")); ip != nil && ip.IsUnspecified() {
			return e, model.Errorf(model.CodeInvalid,
				"advertise.%s: %s is no address at which others can reach this agent: set it to an address of this machine", x.name, announce)
		}
		x.into.advertise = net.JoinHostPort(strings.Trim(announce, "[]"), port)
	}
	return e, nil
}

// announced returns the address to advertise: the configured one if there is one, and otherwise the bind address. If the bind
// address is a wildcard, it uses the machine's outward-facing address.
func announced(configured, bound string) (string, error) {
	if configured != "" {
		return configured, nil
	}
	if ip := net.ParseIP(bound); ip != nil && !ip.IsUnspecified() {
		return bound, nil
	}
	ip := config.OutwardIP()
	if ip == "" && loopbackOnly() {
		return "127.0.0.1", nil
	}
	if ip == "" {
		return "", model.Errorf(model.CodeInvalid, "this machine has no address that others can reach: set advertise, or bind_addr")
	}
	return ip, nil
}

// loopbackOnly reports whether the machine has no network interface that leads to other machines, as in a sandbox. An
// interface that has no address yet still counts as leading to them, because the machine may be booting.
func loopbackOnly() bool {
	links, err := net.Interfaces()
	return err == nil && !slices.ContainsFunc(links, func(l net.Interface) bool {
		return l.Flags&(net.FlagBroadcast|net.FlagPointToPoint) != 0 && !config.IsInnerLink(l.Name)
	})
}

// listen opens a TCP port. Its error explains the likely cause and the setting to change.
func listen(name, addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		hint := ""
		if errors.Is(err, syscall.EADDRINUSE) {
			hint = ": another process uses the port; stop it, or set ports." + name
			if strings.HasSuffix(addr, ":"+strconv.Itoa(config.DefaultWANPort)) {
				hint += " (a Steppe server takes this port unless its ports.wan says otherwise)"
			}
		} else if errors.Is(err, syscall.EADDRNOTAVAIL) {
			hint = ": this machine does not have that address; set bind_addr"
		}
		return nil, model.Errorf(model.CodeInvalid, "cannot listen on %s for %s%s: %w", addr, name, hint, err)
	}
	return l, nil
}

// anyPort returns the same endpoint with port 0, so that the kernel chooses a free port.
func (e endpoint) anyPort() endpoint {
	zero := func(addr string) string { return addr[:strings.LastIndexByte(addr, ':')] + ":0" }
	return endpoint{zero(e.bind), zero(e.advertise)}
}

// withPort replaces the port in addr with the one that l listens on.
func withPort(addr string, l net.Listener) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port != "0" {
		return addr
	}
	_, port, err = net.SplitHostPort(l.Addr().String())
	if err != nil {
		return addr
	}
	return net.JoinHostPort(host, port)
}

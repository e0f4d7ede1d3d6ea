// Package address works out where an agent listens and what it advertises, and notices when the machine's addresses change.
package address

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

// Endpoint holds the address that a listener binds to, and the address that it advertises.
type Endpoint struct {
	Bind      string // host:port
	Advertise string
}

// Endpoints are those of all of an agent's listeners.
type Endpoints struct{ HTTP, RPC, Serf, WAN Endpoint }

// Resolve computes each listener's bind and advertise addresses from the configuration.
func Resolve(cfg *config.Config) (Endpoints, error) {
	var e Endpoints
	for _, x := range []struct {
		name           string
		into           *Endpoint
		bind, announce string
		port           int
	}{
		{"http", &e.HTTP, cfg.Addresses.HTTP, cfg.Advertise.HTTP, cfg.Ports.HTTP},
		{"rpc", &e.RPC, cfg.Addresses.RPC, cfg.Advertise.RPC, cfg.Ports.RPC},
		{"serf", &e.Serf, cfg.Addresses.Serf, cfg.Advertise.Serf, cfg.Ports.Serf},
		{"wan", &e.WAN, cfg.Addresses.WAN, cfg.Advertise.WAN, max(cfg.Ports.WAN, 0)},
	} {
		host := cmp.Or(x.bind, cfg.BindAddr)
		port := strconv.Itoa(x.port)
		x.into.Bind = net.JoinHostPort(host, port)
		announce, err := announced(x.announce, host)
		if err != nil && x.into == &e.WAN && !cfg.WantsWAN() { // WAN gossip is off, so do not require an advertise address for it
			announce, _, err = net.SplitHostPort(e.Serf.Advertise)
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
		x.into.Advertise = net.JoinHostPort(strings.Trim(announce, "[]"), port)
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

// Listen opens a TCP port. Its error explains the likely cause and the setting to change.
func Listen(name, addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		hint := ""
		if errors.Is(err, syscall.EADDRINUSE) {
			hint = ": another process uses the port; stop it, or set ports." + name
			if strings.HasSuffix(addr, ":"+strconv.Itoa(config.DefaultWANPort)) {
				hint += " (a Steppe server takes this port unless its ports.WAN says otherwise)"
			}
		} else if errors.Is(err, syscall.EADDRNOTAVAIL) {
			hint = ": this machine does not have that address; set bind_addr"
		}
		return nil, model.Errorf(model.CodeInvalid, "cannot listen on %s for %s%s: %w", addr, name, hint, err)
	}
	return l, nil
}

// AnyPort returns the same endpoint with port 0, so that the kernel chooses a free port.
func (e Endpoint) AnyPort() Endpoint {
	zero := func(addr string) string { return addr[:strings.LastIndexByte(addr, ':')] + ":0" }
	return Endpoint{zero(e.Bind), zero(e.Advertise)}
}

// WithPort replaces the port in addr with the one that l listens on.
func WithPort(addr string, l net.Listener) string {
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

// WithDefaultPort adds a port to an address that has none.
func WithDefaultPort(addr string, port int) string {
	if _, _, err := net.SplitHostPort(addr); err == nil {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), strconv.Itoa(port))
}

// Gossip converts a join address to a gossip address. It accepts host, host:port, or a host with the RPC port
// as in Nomad's configuration.
func Gossip(addr string) string {
	if host, port, err := net.SplitHostPort(addr); err == nil && port == strconv.Itoa(config.DefaultRPCPort) {
		return net.JoinHostPort(host, strconv.Itoa(config.DefaultSerfPort))
	}
	return WithDefaultPort(addr, config.DefaultSerfPort)
}

// WAN adds the default WAN port to an address that has none.
func WAN(addr string) string { return WithDefaultPort(addr, config.DefaultWANPort) }

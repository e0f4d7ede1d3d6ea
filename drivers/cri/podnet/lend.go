package podnet

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
)

// loopback is the index of that interface in every namespace.
const loopback = 1

// addresses returns the IPv4 addresses of the calling thread's namespace, apart from those of its loopback.
func addresses() []netlink.Addr {
	list, _ := netlink.AddrList(nil, netlink.FAMILY_V4) // a namespace that cannot be read has none
	return slices.DeleteFunc(list, func(a netlink.Addr) bool { return a.LinkIndex == loopback })
}

// silence is the routing rule that marks a lent network. It keeps the kernel from answering packets that are meant for the
// sandbox, and comes after the rule for local addresses.
func silence() *netlink.Rule {
	r := netlink.NewRule()
	r.Family, r.Priority, r.Type = netlink.FAMILY_V4, 1, unix.FR_ACT_BLACKHOLE
	return r
}

func silenced() bool {
	rules, _ := netlink.RuleList(netlink.FAMILY_V4)
	return slices.ContainsFunc(rules, func(r netlink.Rule) bool { return r.Priority == silence().Priority && r.Table == unix.RT_TABLE_UNSPEC })
}

// Lend notes how a network is set up, before a sandbox starts in it. Call settle after the start, also after a failed one. If the
// sandbox has taken the interface, settle silences the kernel and gives it the addresses and routes back. So the network's plugin
// finds nothing to repair, and the next sandbox finds what it needs.
func Lend(path string) (settle func() error, err error) {
	var had []netlink.Addr
	var routes []netlink.Route
	err = netns.Within(path, func() (err error) {
		had = addresses()
		routes, err = netlink.RouteList(nil, netlink.FAMILY_V4)
		return err
	})
	slices.SortStableFunc(routes, func(a, b netlink.Route) int { return len(a.Gw) - len(b.Gw) }) // a gateway needs a route first
	return func() error {
		return netns.Within(path, func() error {
			if len(had) == 0 || len(addresses()) >= len(had) && !hasMachine() || silenced() {
				return nil
			}
			rule := silence()
			rule.Src = netlink.NewIPNet(had[0].IP) // a rule for all sources would also hide the gateway from new routes
			errs := []error{netlink.RuleAdd(rule)}
			for _, a := range had {
				errs = append(errs, netlink.AddrReplace(&netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: a.LinkIndex, Name: a.Label}}, &a))
			}
			for _, r := range routes {
				r.Flags &= unix.RTNH_F_ONLINK
				errs = append(errs, netlink.RouteReplace(&r))
			}
			if err := errors.Join(errs...); err != nil {
				return fmt.Errorf("the network that the sandbox has taken: %w", err)
			}
			return nil
		})
	}, err
}

// hasMachine reports whether Kata has redirected the interface to a virtual machine, which leaves the addresses in place.
func hasMachine() bool {
	links, _ := netlink.LinkList()
	return slices.ContainsFunc(links, func(l netlink.Link) bool { return strings.HasSuffix(l.Attrs().Name, "_kata") })
}

// Reclaim gives a network back to the kernel after its sandbox has ended.
func Reclaim(path string) error {
	if !netns.Exists(path) {
		return nil
	}
	return netns.Within(path, func() error {
		if !silenced() {
			return nil
		}
		return netlink.RuleDel(silence())
	})
}

// Lent returns the address of a network that a sandbox has taken, and "" for any other. Its ports cannot be reached from inside
// the namespace, but only at that address from outside.
func Lent(path string) (address string) {
	if path == "" {
		return ""
	}
	_ = netns.Within(path, func() error { // a network that is gone is not lent
		if !silenced() {
			return nil
		}
		if list := addresses(); len(list) > 0 {
			address = list[0].IP.String()
		}
		return nil
	})
	return address
}

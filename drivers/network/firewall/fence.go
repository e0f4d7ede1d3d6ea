package firewall

import (
	"errors"
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/network/nat64"
)

// Fence keeps the programs of a network from the cluster's instances and services. Unlike a policy, it allows nothing that
// another rule forbids, and it works without the cluster's network. The programs must lack net_admin and net_raw.
type Fence struct {
	Ranges []netip.Prefix
	// Metadata has the ranges of clouds' metadata services, of which only the name servers can be reached.
	Metadata []netip.Prefix
	// Machines can be reached only at the ports of the ingress, whose routes are open to anybody.
	Machines []netip.Addr
}

const fenceTable = "steppe-fence"

// Install replaces the rules in the calling thread's network namespace. Name servers stay reachable. There are rules for IPv6 even
// if the network has none, because it may get it at any time.
func (f Fence) Install() error {
	var s socket
	err := f.install(&s, &nftables.Table{Family: nftables.TableFamilyIPv4, Name: fenceTable})
	if err == nil {
		err = f.install(&s, &nftables.Table{Family: nftables.TableFamilyIPv6, Name: fenceTable})
		if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.ENOENT) {
			err = nil // the kernel lacks what the bridge's own rules for IPv6 need, so no network gets it
		}
	}
	return errors.Join(err, s.disconnect())
}

// FencedForIPv4Only reports whether the calling thread's network namespace has the Fence of a version without IPv6.
func FencedForIPv4Only() bool {
	var s socket
	defer func() { _ = s.disconnect() }() // it has only asked
	has := func(family nftables.TableFamily) bool {
		return s.hasTable(&nftables.Table{Family: family, Name: fenceTable})
	}
	return has(nftables.TableFamilyIPv4) && !has(nftables.TableFamilyIPv6)
}

func (f Fence) install(s *socket, t *nftables.Table) error {
	const prohibited4, prohibited6 = 13, 1
	resolvers, ranges := []netip.Addr{Resolver, dockerAlias}, f.Ranges
	reject := &expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: prohibited4}
	if isIPv6(t) {
		resolvers, ranges, reject.Code = nil, append([]netip.Prefix{nat64.Private}, ranges...), prohibited6
	}
	exists := s.hasTable(t)
	return s.run(func(c *nftables.Conn) error {
		if exists { // a deletion waits for the kernel's readers, so avoid a needless one
			c.DelTable(t)
		}
		c.AddTable(t)
		machines := &nftables.Set{Table: t, ID: 1, Name: "machines", KeyType: addressType(t)}
		err := errors.Join(c.AddSet(machines, nil), chunked(c.SetAddElements, machines, membersBut(inFamily(t, f.Machines), nil)))
		accept := verdict(expr.VerdictAccept, "")
		rules := []rule{{ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, "lo"), accept}}
		refuse := func(to []expr.Any) {
			rules = append(rules, rule{to, protocol(unix.IPPROTO_TCP), {&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}}, rule{to, {reject}})
		}
		for _, resolver := range resolvers { // these are addresses of the machine too
			rules = append(rules, rule{single(destAddr, resolver), toPort(DNSPort), accept})
			refuse(single(destAddr, resolver))
		}
		for _, r := range ranges {
			if familyOf(r.Addr()) == t.Family {
				refuse(address(destAddr, r))
			}
		}
		for _, r := range f.Metadata {
			if familyOf(r.Addr()) == t.Family {
				rules = append(rules, rule{address(destAddr, r), toPort(DNSPort), accept})
				refuse(address(destAddr, r))
			}
		}
		rules = append(rules, rule{toPort(80), accept}, rule{toPort(443), accept})
		refuse(isOneOf(destAddr, machines))
		chainsOf(c, t)("outgoing", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter, rules...)
		return err
	})
}

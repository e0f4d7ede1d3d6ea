// Package firewall maintains the nftables rules of a container bridge: published ports, masquerading, and the
// filters that restrict containers and other machines. Services is the table for virtual addresses, Policy that for
// network policies, and Inside holds the rules within a network's own namespace.
//
//	t := firewall.New()
//	err := t.Install(firewall.Config{Bridge: "steppe0", Subnet: subnet})
//	err = t.Publish(map[firewall.Port]firewall.Target{
//		{Proto: unix.IPPROTO_TCP, Addr: netip.IPv4Unspecified(), Port: 8080}: {Addr: inside, Port: 80, Network: "web"},
//	})
//	words, err := t.Differences() // what others have changed; Install mends it
//
// Invariants:
//   - A table changes in one transaction or not at all. While one is replaced, a copy stands in for it.
//   - A published port is one element of one map, in each family.
//   - A bridge's table is named "steppe-" plus the bridge's name. Other tables are changed only to let the
//     bridge's traffic through chains that would block it, with rules in a form that their owners can parse.
//     Remove undoes that.
//   - Every rule survives being printed and loaded again by nft, because operators save the whole ruleset. A
//     Janitor removes the stale copies that loading brings back.
//   - Tables that only their owner may change, and those of iptables-legacy, are left alone. Blame and Remarks
//     name the commands that open them.
package firewall

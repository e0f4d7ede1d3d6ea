// Package firewall keeps the nftables rules of one bridge that containers are on:
// published ports, masquerading, and what containers and other machines do not reach.
// Services is the table of virtual addresses, Inside that within a network.
//
//	t := firewall.New()
//	err := t.Install(firewall.Config{Bridge: "steppe0", Subnet: subnet})
//	err = t.Publish(map[firewall.Port]firewall.Target{
//		{Proto: unix.IPPROTO_TCP, Addr: netip.IPv4Unspecified(), Port: 8080}: {Addr: inside, Port: 80, Network: "web"},
//	})
//	words, err := t.Differences() // what others have changed; Install mends it
//
// Invariants: a table changes in one transaction, or not at all; a published port is
// one element of one map; the table of a bridge is called "steppe-" and the bridge's
// name, and no other table is touched but to let the bridge through chains that would
// cut containers off, in the form in which their owners read it; Remove undoes that.
// nft prints every rule in a form that it loads again, because operators save the whole ruleset;
// a Janitor removes the copies that come back.
// Tables that only their owner may change, and those of iptables-legacy, are left alone:
// Blame and Remarks name the commands that open them.
package firewall

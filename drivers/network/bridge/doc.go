// Package bridge is the network plugin "bridge": each network is a Linux network
// namespace with an address on a bridge of this machine, and has ports published at
// the machine's own addresses. It needs root, netlink and nftables, and no programs.
//
//	func main() { bridge.Serve("/run/steppe/networks/0") }
//
// The way of a packet to a published port, here 8080 of the machine to 80 inside:
//
//	another machine ──── 192.0.2.1:8080 ─┐   chains of nftables' table steppe-steppe0
//	a container ──── any address:8080 ───┼─► incoming ┐
//	this machine ──── 127.0.0.1:8080 ────┴─► local ───┴─► publish: map ports
//	                                                     0.0.0.0 . tcp . 8080 → 172.26.64.2 . 80
//	┌─ namespace ────────────┐                            │
//	│ eth0 172.26.64.2:80 ◄──┼── st… ◄── bridge steppe0 ◄─┘ outgoing: masquerades what comes
//	└────────────────────────┘           172.26.64.1        from containers and from 127.0.0.0/8
//
// Invariants:
//
//   - A port is one element of one map, for each of TCP and UDP. The rules do not grow.
//   - A published port is also bound by two sockets of this process, which never
//     listen: no other program can take it, and one that is taken is refused. While the
//     rule is missing, connections are refused.
//   - Clients' addresses stay. Only containers and 127.0.0.0/8 are masqueraded.
//   - Other machines reach published ports only. Containers do not reach the TCP ports
//     4646 to 4649 of the machine, those of agents, unless allow_agent_ports is set.
//   - An address is of one network at a time, and is used again only when the range
//     has been gone through.
//   - Networks outlive the process. The next one finds them by the records in its
//     folder, the namespaces mounted there and the aliases of links, and holds their
//     ports before it answers.
//   - What others remove of bridge, links, addresses, routes, settings and rules is
//     back within seconds, and in the log. A namespace that is gone is left to Attach.
//   - With the last network everything goes: bridge, table, settings, records.
//   - The balancer (package vip) and the name server (package dns) run while there is a
//     service or a network that needs names. The next process serves the last catalogue.
//   - Docker's 127.0.0.11, upstreams and loopback ports are rules inside the network's own namespace.
//
// Where another firewall would cut containers off, the bridge is let through by rules in
// its chains (package firewall). The fingerprint rests on a trial: a real network, from
// which the name server, the machine and the uplink must be reached. The trial is repeated
// when another firewall changes, and while it fails. A failure names the command that helps.
//
// Ports are published at IPv4 addresses only, and containers have no IPv6.
// bridge_network_hairpin_mode = false keeps a container from its own published ports and
// service where the kernel shows bridged packets to iptables (br_netfilter).
package bridge

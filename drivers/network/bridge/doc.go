// Package bridge is the network plugin "bridge": each network is a Linux network
// namespace with an address on a bridge of this machine, and has ports published at
// the machine's own addresses. It needs root, netlink and nftables, and no programs.
//
//	func main() { bridge.Serve("/run/steppe/networks/0") }
//
// The path of a packet to a published port, here from host port 8080 to port 80 in the container:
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
//   - Each port is one map element for TCP and one for UDP, so the number of rules is constant.
//   - This process also binds each published port with two sockets that never listen. Other programs cannot take
//     the port, and a port in use is detected. While the rule is missing, connections are refused.
//   - Client addresses are preserved. Only containers and 127.0.0.0/8 are masqueraded.
//   - Other machines can reach only published ports. Containers cannot reach the agents' TCP ports 4646 to 4649 on
//     the host unless allow_agent_ports is set.
//   - An address belongs to one network at a time, and is reused only after the whole subnet has been cycled
//     through.
//   - Networks outlive the process. Its successor finds them by the records in its directory, the namespaces
//     mounted there and the aliases of links, and reserves their ports before it serves requests.
//   - If another program removes the bridge, links, addresses, routes, sysctls or rules, they are restored within
//     seconds and the repair is logged. A missing namespace is left for Attach to recreate.
//   - A few seconds after the last network, or when the process ends, the bridge, table, sysctls and records are removed too.
//   - The balancer (package vip) and the name server (package dns) run while there is a service or a network that
//     needs DNS. A new process serves the last saved catalogue.
//   - Docker's 127.0.0.11, upstreams and loopback ports are implemented by rules inside the network's own
//     namespace.
//
// If another firewall would block containers, rules that accept the bridge's traffic are added to its chains
// (package firewall). The fingerprint is based on a trial: the plugin creates a real network and checks that it
// reaches the name server, the host and the uplink. The trial is repeated when another firewall changes, and for
// as long as it fails. Its error names the command that fixes the problem.
//
// Once the machine has IPv6, each network also gets a private IPv6 address, from which it reaches other machines. Nothing can
// connect to that address. IPv6 clients of ports, and services with IPv6 targets, go through package nat64.
//
// With bridge_network_hairpin_mode = false, a container cannot reach its own published ports and service if the kernel passes
// bridged packets to iptables (br_netfilter).
package bridge

package firewall

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
)

// NodePort returns the key in Slots for a port on all addresses of the machine.
func NodePort(port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.IPv4Unspecified(), port) }

// passMark is the packet mark on node port and service traffic. Our rules in other programs' chains accept it.
const passMark uint32 = 0x1000

// masked builds the nft expression "meta mark & mask ^ xor".
func masked(mask, xor uint32) []expr.Any {
	return []expr.Any{
		&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: binaryutil.NativeEndian.PutUint32(mask), Xor: binaryutil.NativeEndian.PutUint32(xor)},
	}
}

func setPassMark() []expr.Any {
	return append(masked(^passMark, passMark), &expr.Meta{Key: expr.MetaKeyMARK, Register: 1, SourceRegister: true})
}

func hasPassMark() []expr.Any {
	return append(masked(passMark, 0), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binaryutil.NativeEndian.PutUint32(passMark)})
}

// nodeDestination matches packets addressed to this machine ("fib daddr type local"), and loads the lookup key of a node port
// ("0.0.0.0 . th dport").
func nodeDestination() []expr.Any {
	return slices.Concat(toMachine(), constant(netip.IPv4Unspecified()), destination()[1:])
}

// isNodePort matches if the port that the argument load reads from the packet is a node port that has a target.
func (s *Services) isNodePort(load expr.Any) []expr.Any {
	return []expr.Any{load, &expr.Lookup{SourceRegister: second, SetName: s.nodePorts.Name, SetID: s.nodePorts.ID}}
}

// viaNodePort matches the packets of DNATed connections whose original destination port is a node port.
func (s *Services) viaNodePort(proto byte) []expr.Any {
	return slices.Concat(translated(expr.CmpOpNeq), protocol(proto), s.isNodePort(&expr.Ct{Register: second, Key: expr.CtKeyPROTODST}))
}

// rewrite is "ip saddr set ADDR" or "ip daddr set ADDR".
func rewrite(offset uint32, addr netip.Addr) []expr.Any {
	const checksum = 10
	return []expr.Any{&expr.Immediate{Register: 1, Data: addr.AsSlice()}, &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4,
		CsumType: expr.CsumTypeInet, CsumOffset: checksum, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR,
	}}
}

// addNodePorts adds the chains for node ports. The kernel does not route packets from 127.0.0.1 to another
// machine, and route_localnet would expose the loopback whenever the rules are flushed. So the source of such
// packets is rewritten to Resolver before connection tracking, and the replies are rewritten back.
func (s *Services) addNodePorts(c *nftables.Conn, lookup []expr.Any) {
	var disguise, pass []rule
	balance := append([]rule{s.skipClosed(nodeDestination())}, s.addSourceRanges(c)...)
	for _, proto := range protocols {
		balance = append(balance, rule{protocol(proto), nodeDestination(), lookup})
		disguise = append(disguise, rule{
			single(sourceAddr, localhost), single(destAddr, localhost), protocol(proto), s.isNodePort(destination()[1]), rewrite(sourceAddr, Resolver),
		})
		pass = append(pass, rule{s.viaNodePort(proto), setPassMark()})
	}
	disguised := single(sourceAddr, Resolver)
	disguised[0] = &expr.Ct{Register: 1, Key: expr.CtKeySRC} // "ct original saddr"
	chain := chainsOf(c, s.table)
	chain("node-ports", "", nil, nil, balance...)
	chain("from-loopback", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityRaw, disguise...)
	chain("to-loopback", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource+10),
		rule{single(destAddr, Resolver), single(sourceAddr, localhost), disguised, rewrite(destAddr, localhost)})
	chain("passing", nftables.ChainTypeFilter, nftables.ChainHookForward, beforePorts, pass...)
}

// addSourceRanges adds a chain for each node port that has Sources, and returns the rules that jump to those.
func (s *Services) addSourceRanges(c *nftables.Conn) (jumps []rule) {
	for _, port := range slices.Sorted(maps.Keys(s.Sources)) {
		rules := seq.Map(s.Sources[port], func(block netip.Prefix) rule {
			return rule{address(sourceAddr, block), verdict(expr.VerdictReturn, "")}
		})
		name := fmt.Sprint("sources-", port)
		chainsOf(c, s.table)(name, "", nil, nil, append(rules, rule{verdict(expr.VerdictDrop, "")})...)
		for _, proto := range protocols {
			jumps = append(jumps, rule{protocol(proto), toPort(port), toMachine(), verdict(expr.VerdictJump, name)})
		}
	}
	return jumps
}

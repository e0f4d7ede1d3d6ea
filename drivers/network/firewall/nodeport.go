package firewall

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// NodePort is the key in Slots of a port at all addresses of the machine.
func NodePort(port uint16) netip.AddrPort { return netip.AddrPortFrom(netip.IPv4Unspecified(), port) }

// passMark lets packets of node ports and of services through other programs' chains.
const passMark uint32 = 0x1000

// masked loads "meta mark & mask ^ xor".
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

// nodeDestination is "fib daddr type local", and loads "0.0.0.0 . th dport".
func nodeDestination() []expr.Any {
	return append(toMachine(), &expr.Immediate{Register: first, Data: make([]byte, 4)}, destination()[1])
}

// hasTarget matches if the loaded address and port have a slot.
func (s *Services) hasTarget() []expr.Any {
	return []expr.Any{
		&expr.Immediate{Register: third, Data: make([]byte, 4)},
		&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: s.endpoints.Name, SetID: s.endpoints.ID},
	}
}

// viaNodePort matches the packets of translated connections that dialled a node port's number.
func (s *Services) viaNodePort() []expr.Any {
	load := append(translated(expr.CmpOpNeq), &expr.Immediate{Register: first, Data: make([]byte, 4)}, &expr.Ct{Register: second, Key: expr.CtKeyPROTODST})
	return append(load, s.hasTarget()...)
}

// rewrite is "ip saddr set ADDR" or "ip daddr set ADDR".
func rewrite(offset uint32, addr netip.Addr) []expr.Any {
	const checksum = 10
	return []expr.Any{&expr.Immediate{Register: 1, Data: addr.AsSlice()}, &expr.Payload{
		OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: offset, Len: 4,
		CsumType: expr.CsumTypeInet, CsumOffset: checksum, CsumFlags: unix.NFT_PAYLOAD_L4CSUM_PSEUDOHDR,
	}}
}

// addNodePorts adds the chains of node ports. The kernel routes nothing from 127.0.0.1 to another
// machine, and route_localnet would expose the loopback whenever the rules are flushed. So such
// packets get the source Resolver before they are tracked, and their answers are changed back.
func (s *Services) addNodePorts(c *nftables.Conn, lookup []expr.Any) {
	var balance, disguise []rule
	for _, proto := range protocols {
		balance = append(balance, rule{protocol(proto), nodeDestination(), lookup})
		disguise = append(disguise, rule{
			single(sourceAddr, localhost), single(destAddr, localhost), protocol(proto), nodeDestination(), s.hasTarget(), rewrite(sourceAddr, Resolver),
		})
	}
	disguised := single(sourceAddr, Resolver)
	disguised[0] = &expr.Ct{Register: 1, Key: expr.CtKeySRC} // "ct original saddr"
	chain := chainsOf(c, s.table)
	chain("node-ports", "", nil, nil, balance...)
	chain("from-loopback", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityRaw, disguise...)
	chain("to-loopback", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource+10),
		rule{single(destAddr, Resolver), single(sourceAddr, localhost), disguised, rewrite(destAddr, localhost)})
	chain("passing", nftables.ChainTypeFilter, nftables.ChainHookForward, beforePorts,
		rule{s.viaNodePort(), setPassMark()})
}

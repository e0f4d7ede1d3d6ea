package firewall

import (
	"encoding/binary"
	"errors"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// The addresses of the node's name server. Their port 53 is redirected to the server's sockets, so that other
// programs can still bind port 53.
var (
	// Resolver is the address that containers query. It is also the source address of the host's connections to
	// services.
	Resolver = netip.MustParseAddr(plugins.BridgeResolver)
	// HostResolver is the address that programs on the host query.
	HostResolver = netip.MustParseAddr(plugins.HostResolver)
)

// DNSPort is the port that is asked at Resolver and HostResolver.
const DNSPort = 53

// Slots maps a virtual address and port to a list of targets. Each connection picks one entry (a slot) at random, so a target
// with a higher weight appears several times.
type Slots map[netip.AddrPort][]netip.AddrPort

// OtherPorts returns the catch-all key in Slots for the ports of addr that have no entry of their own. Its targets
// are also built with OtherPorts, and connections keep their destination port.
func OtherPorts(addr netip.Addr) netip.AddrPort { return netip.AddrPortFrom(addr, 0) }

// ServicesConfig is what the rules for services depend on.
type ServicesConfig struct {
	Bridge string
	// Range is invalid while there are no services.
	Range netip.Prefix
	// ResolverUDP and ResolverTCP are the ports of the name server's sockets at Resolver.
	ResolverUDP, ResolverTCP uint16
	// BridgeOnly balances only traffic from the bridge. The host's own connections are left to another agent.
	BridgeOnly bool
}

// Services is the table that balances virtual addresses, in two lookups:
//
//	map services    240.96.0.1 . 80     → jump pick-3
//	chain pick-3    draws a slot from 0 to 2; all services with three slots share it
//	map endpoints   240.96.0.1 . 80 . 2 → 172.26.64.2 . 8080
//
// The set node-ports and the map other-ports repeat the keys of NodePort and OtherPorts, for
// the rules that need only a port or only an address.
//
// It is not safe for concurrent use.
type Services struct {
	// Sticky has the addresses whose slot follows from the client's address. After a change, the table must be installed again.
	Sticky map[netip.AddrPort]bool
	// Sources has the only clients of some node ports. It too takes effect with the next Install.
	Sources map[uint16][]netip.Prefix

	socket
	table                 *nftables.Table
	services, endpoints   *nftables.Set
	nodePorts, otherPorts *nftables.Set
	config                ServicesConfig
	closed                map[Port]bool // see SetClosed
	// chains holds the installed chains as read back from the kernel, for comparison.
	chains map[string]string
	// verified is the foreign generation in which the table was last found intact.
	verified uint32
	// ports has the published ports, and portChanges is the count of its changes when they were last read.
	ports       *Table
	portChanges uint32
	// othersPorts are those of other agents, as of a foreign generation and the name of this agent's table.
	othersPorts  map[netip.AddrPort]netip.AddrPort
	othersReadAt uint32
	skippedTable string
}

// NewServices returns the table for the link ServicesLink+id. Install creates it in the kernel.
func (f *Table) NewServices(id string) *Services {
	s := servicesIn(&nftables.Table{Family: nftables.TableFamilyIPv4, Name: servicesPrefix + id})
	s.own, s.ports = f.own, f
	return s
}

func servicesIn(t *nftables.Table) *Services {
	pair := nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetService)
	// TypeClassID holds the index of the chosen target, in host byte order; see setPriority.
	slot := nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeInetService, nftables.TypeClassID)
	hostSlot := nftables.MustConcatSetType(nftables.TypeIPAddr, nftables.TypeClassID)
	return &Services{
		table:      t,
		closed:     map[Port]bool{},
		services:   &nftables.Set{Table: t, ID: 1, Name: "services", IsMap: true, KeyType: pair, DataType: nftables.TypeVerdict},
		endpoints:  &nftables.Set{Table: t, ID: 2, Name: "endpoints", IsMap: true, KeyType: slot, DataType: pair},
		nodePorts:  &nftables.Set{Table: t, ID: 3, Name: "node-ports", KeyType: nftables.TypeInetService},
		otherPorts: &nftables.Set{Table: t, ID: 4, Name: "other-ports", IsMap: true, KeyType: hostSlot, DataType: nftables.TypeIPAddr},
	}
}

// Close closes the netlink connection. The rules stay in the kernel.
func (s *Services) Close() error { return s.disconnect() }

// Remove removes the table, if it exists.
func (s *Services) Remove() error {
	clear(s.closed)
	return s.removeTable(s.table)
}

// Install creates or replaces the table.
func (s *Services) Install(config ServicesConfig, slots Slots) error {
	s.config, s.chains = config, map[string]string{}
	var err error
	if s.verified, err = s.foreignGeneration(); err != nil {
		return err
	}
	err = s.replaceTable(s.table, func(c *nftables.Conn, t *nftables.Table) error {
		next := servicesIn(t)
		next.config, next.Sticky, next.Sources, next.closed = config, s.Sticky, s.Sources, s.closed
		return next.fill(c, slots)
	})
	if err != nil {
		return err
	}
	return s.noteChains()
}

// fill adds everything to an empty table.
func (s *Services) fill(c *nftables.Conn, slots Slots) error {
	if err := errors.Join(c.AddSet(s.services, nil), c.AddSet(s.endpoints, nil), c.AddSet(s.nodePorts, nil), c.AddSet(s.otherPorts, nil)); err != nil {
		return err
	}
	if err := errors.Join(c.AddSet(s.closedSet(), nil), chunked(c.SetAddElements, s.closedSet(), closedElements(s.closed, true))); err != nil {
		return err
	}
	s.addRules(c)
	for _, n := range s.missingPicks(slots) {
		s.addPick(c, n)
	}
	return s.changeElements(c, nil, slots)
}

// Change sets the targets of the virtual addresses in next, in one transaction. An empty list removes the address. The
// parameter was holds the targets that are currently installed.
func (s *Services) Change(was, next Slots) error {
	// Add new chains in an earlier transaction: a packet in flight during the commit would see them empty.
	if missing := s.missingPicks(next); len(missing) > 0 {
		err := s.run(func(c *nftables.Conn) error {
			for _, n := range missing {
				s.addPick(c, n)
			}
			return nil
		})
		if err := errors.Join(err, s.noteChains()); err != nil {
			return err
		}
	}
	return s.run(func(c *nftables.Conn) error { return s.changeElements(c, was, next) })
}

// Lead gives this table precedence over other agents' tables for the host's own connections. It recreates the
// chain, because the kernel runs the newest of the chains with equal priority first.
func (s *Services) Lead() error {
	return s.run(func(c *nftables.Conn) error {
		local := &nftables.Chain{Table: s.table, Name: "local"}
		c.FlushChain(local)
		c.DelChain(local)
		s.addLocal(c)
		return nil
	})
}

func (s *Services) missingPicks(slots Slots) []pick {
	missing := map[string]pick{}
	for key, targets := range slots {
		if p := (pick{len(targets), s.Sticky[key]}); p.slots > 0 && s.chains[p.name()] == "" {
			missing[p.name()] = p
		}
	}
	return seq.Map(seq.SortedKeys(missing), func(name string) pick { return missing[name] })
}

// destination loads "ip daddr . th dport".
func destination() []expr.Any {
	return []expr.Any{
		&expr.Payload{DestRegister: first, Base: expr.PayloadBaseNetworkHeader, Offset: destAddr, Len: 4},
		&expr.Payload{DestRegister: second, Base: expr.PayloadBaseTransportHeader, Offset: destPort, Len: 2},
	}
}

// setPriority builds "meta priority set VALUE", for a value in register 1. The packet's priority serves as temporary storage
// for the randomly chosen target index, because nft cannot reload a saved map whose key contains numgen. Unlike the mark, the
// priority of a connection's first packet affects neither routing nor filtering.
func setPriority(value expr.Any) []expr.Any {
	return []expr.Any{value, &expr.Meta{Key: expr.MetaKeyPRIORITY, Register: 1, SourceRegister: true}}
}

func clearPriority() []expr.Any {
	return setPriority(&expr.Immediate{Register: 1, Data: make([]byte, 4)})
}

func (s *Services) addPick(c *nftables.Conn, p pick) {
	var lookups []rule
	for _, key := range [][]expr.Any{destination(), nodeDestination()} {
		for _, proto := range protocols { // one rule per protocol: nft allows DNAT to a port only after a protocol match
			lookups = append(lookups, rule{protocol(proto), key, {
				&expr.Meta{Key: expr.MetaKeyPRIORITY, Register: third},
				&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: s.endpoints.Name, SetID: s.endpoints.ID},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: first, RegProtoMin: second, Specified: true},
			}})
		}
	}
	lookups = append(lookups, rule{{
		destination()[0], &expr.Meta{Key: expr.MetaKeyPRIORITY, Register: second},
		&expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: s.otherPorts.Name, SetID: s.otherPorts.ID},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: first},
	}})
	draw := setPriority(&expr.Numgen{Register: 1, Modulus: uint32(p.slots), Type: unix.NFT_NG_RANDOM})
	if p.sticky { // with a fixed seed, all nodes choose alike
		client := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: sourceAddr, Len: 4}
		hash := &expr.Hash{SourceRegister: 1, DestRegister: 1, Length: 4, Modulus: uint32(p.slots), Seed: 1, Type: expr.HashTypeJenkins}
		draw = append([]expr.Any{client}, setPriority(hash)...)
	}
	// Fall back to the first target (slot 0) if the randomly chosen one was removed between the two map lookups.
	chainsOf(c, s.table)(p.name(), "", nil, nil, slices.Concat([]rule{{draw}}, lookups, []rule{{clearPriority()}}, lookups)...)
}

// balanceChain is the name of the chain that looks up virtual addresses.
const balanceChain = "balance"

// beforePorts is a chain priority ahead of the published ports, one of which may be port 53 on all addresses.
var beforePorts = nftables.ChainPriorityRef(*nftables.ChainPriorityNATDest - 10)

func (s *Services) addRules(c *nftables.Conn) {
	chain := chainsOf(c, s.table)
	lookup := []expr.Any{&expr.Lookup{SourceRegister: first, IsDestRegSet: true, SetName: s.services.Name, SetID: s.services.ID}}
	balance := []rule{s.skipClosed(destination())}
	for _, proto := range protocols {
		port := s.config.ResolverUDP
		if proto == unix.IPPROTO_TCP {
			port = s.config.ResolverTCP
		}
		balance = append(balance, rule{protocol(proto), destination(), lookup})
		for _, addr := range []netip.Addr{Resolver, HostResolver, dockerAlias} {
			balance = append(balance, rule{single(destAddr, addr), protocol(proto), toPort(DNSPort), dnat(netip.AddrPortFrom(Resolver, port))})
		}
	}
	anyPort := &expr.Bitwise{SourceRegister: second, DestRegister: second, Len: 2, Mask: []byte{0, 0}, Xor: []byte{0, 0}}
	balance = append(balance, rule{destination(), {anyPort}, lookup}) // the key of OtherPorts
	chain(balanceChain, "", nil, nil, balance...)
	var refuse []rule
	if r := s.config.Range; r.IsValid() {
		const portUnreachable = 3
		refuse = []rule{
			{address(destAddr, r), protocol(unix.IPPROTO_TCP), {&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}}},
			{address(destAddr, r), {&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: portUnreachable}}},
		}
	}
	chain("refuse", "", nil, nil, refuse...)
	s.addNodePorts(c, lookup)
	s.addLocal(c)
	chain("incoming", nftables.ChainTypeNAT, nftables.ChainHookPrerouting, beforePorts,
		rule{ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, s.config.Bridge), verdict(expr.VerdictJump, balanceChain)},
		rule{verdict(expr.VerdictJump, "node-ports")})
	chain("unbalanced", nftables.ChainTypeFilter, nftables.ChainHookForward, beforePorts,
		rule{isNewConnection(), verdict(expr.VerdictJump, "refuse")})
	s.addSources(c)
	chain("resolver", nftables.ChainTypeFilter, nftables.ChainHookInput, nftables.ChainPriorityFilter,
		rule{single(destAddr, Resolver), ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, "lo"), isNewConnection(),
			translated(expr.CmpOpEq), verdict(expr.VerdictDrop, "")})
	// While the plugin restarts, an ICMP error would fail a container's DNS lookup. Drop it, so that the client
	// retries.
	chain("resolver-away", nftables.ChainTypeFilter, nftables.ChainHookOutput, nftables.ChainPriorityFilter,
		rule{protocol(unix.IPPROTO_ICMP), single(sourceAddr, Resolver),
			ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, s.config.Bridge), verdict(expr.VerdictDrop, "")})
}

// addSources adds the source NAT that replies need to find their way back. A local UDP server bound to 0.0.0.0
// replies from the address closest to its client, but conntrack accepts replies only from the target's address. So
// its clients are made to appear at that address.
func (s *Services) addSources(c *nftables.Conn) {
	if !s.config.Range.IsValid() {
		return
	}
	fromTarget := snatTo(destAddr)
	balanced := address(destAddr, s.config.Range)
	balanced[0] = &expr.Ct{Register: 1, Key: expr.CtKeyDST} // "ct original daddr"
	chain := chainsOf(c, s.table)
	outgoing := []rule{
		{balanced, ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, "lo"), fromTarget},
		{balanced, single(sourceAddr, Resolver), {&expr.Masq{}}},
		{single(destAddr, Resolver), verdict(expr.VerdictAccept, "")}, // 53 may be a node port, too
	}
	for _, proto := range protocols {
		outgoing = append(outgoing,
			rule{s.viaNodePort(proto), ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, "lo"), fromTarget},
			rule{s.viaNodePort(proto), ifname(expr.MetaKeyOIFNAME, expr.CmpOpNeq, s.config.Bridge), {&expr.Masq{}}})
	}
	chain("outgoing", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityNATSource, outgoing...)
	chain("drawn", nftables.ChainTypeNAT, nftables.ChainHookPostrouting, nftables.ChainPriorityRef(*nftables.ChainPriorityNATSource-10),
		rule{balanced, clearPriority()}, rule{s.viaNodePort(unix.IPPROTO_TCP), clearPriority()}, rule{s.viaNodePort(unix.IPPROTO_UDP), clearPriority()})
	chain("arriving", nftables.ChainTypeNAT, nftables.ChainHookInput, nftables.ChainPriorityNATSource,
		rule{balanced, protocol(unix.IPPROTO_UDP), fromTarget},
		rule{single(destAddr, Resolver), verdict(expr.VerdictAccept, "")},
		rule{s.viaNodePort(unix.IPPROTO_UDP), fromTarget})
}

func (s *Services) addLocal(c *nftables.Conn) {
	if s.config.BridgeOnly {
		chainsOf(c, s.table)("local", "", nil, nil)
		return
	}
	chainsOf(c, s.table)("local", nftables.ChainTypeNAT, nftables.ChainHookOutput, beforePorts,
		rule{verdict(expr.VerdictJump, balanceChain)}, rule{verdict(expr.VerdictJump, "node-ports")}, rule{verdict(expr.VerdictJump, "refuse")})
}

func pairBytes(a netip.AddrPort) []byte { return append(a.Addr().AsSlice(), service(a.Port())...) }

func slotBytes(a netip.AddrPort, slot int) []byte {
	return append(pairBytes(a), binaryutil.NativeEndian.PutUint32(uint32(slot))...)
}

func parsePair(b []byte) netip.AddrPort {
	if len(b) < 6 {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(b)), binary.BigEndian.Uint16(b[4:]))
}

func (s *Services) changeElements(c *nftables.Conn, was, next Slots) error {
	var oldServices, newServices, oldSlots, newSlots []nftables.SetElement
	for key, targets := range next {
		before := was[key]
		if len(before) != len(targets) && len(before) > 0 {
			oldServices = append(oldServices, nftables.SetElement{Key: pairBytes(key)})
		}
		if len(before) != len(targets) && len(targets) > 0 {
			newServices = append(newServices,
				nftables.SetElement{Key: pairBytes(key), VerdictData: &expr.Verdict{Kind: expr.VerdictJump, Chain: pick{len(targets), s.Sticky[key]}.name()}})
		}
		for i, target := range before {
			if i >= len(targets) || targets[i] != target {
				oldSlots = append(oldSlots, nftables.SetElement{Key: slotBytes(key, i)})
			}
		}
		for i, target := range targets {
			if i >= len(before) || before[i] != target {
				newSlots = append(newSlots, nftables.SetElement{Key: slotBytes(key, i), Val: pairBytes(target)})
			}
		}
	}
	oldPorts, oldOthers := repeated(was, next)
	newPorts, newOthers := repeated(next, next)
	return errors.Join(
		chunked(c.SetDeleteElements, s.nodePorts, oldPorts), chunked(c.SetAddElements, s.nodePorts, newPorts),
		chunked(c.SetDeleteElements, s.otherPorts, oldOthers), chunked(c.SetAddElements, s.otherPorts, newOthers),
		chunked(c.SetDeleteElements, s.services, oldServices), chunked(c.SetDeleteElements, s.endpoints, oldSlots),
		chunked(c.SetAddElements, s.endpoints, newSlots), chunked(c.SetAddElements, s.services, newServices))
}

// repeated returns the elements for the nftables sets node-ports and other-ports, which duplicate some keys of the main map of
// targets. Only the keys that are also in the second argument are included.
func repeated(slots, some Slots) (nodePorts, otherPorts []nftables.SetElement) {
	for key := range some {
		switch targets := slots[key]; {
		case len(targets) == 0:
		case key.Addr().IsUnspecified():
			nodePorts = append(nodePorts, nftables.SetElement{Key: binaryutil.BigEndian.PutUint16(key.Port())})
		case key.Port() == 0:
			for i, target := range targets {
				slot := binary.NativeEndian.AppendUint32(key.Addr().AsSlice(), uint32(i))
				otherPorts = append(otherPorts, nftables.SetElement{Key: slot, Val: target.Addr().AsSlice()})
			}
		}
	}
	return nodePorts, otherPorts
}

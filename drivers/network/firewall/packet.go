package firewall

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// packet is the first packet of a simulated connection. It is evaluated against other programs' rules to predict
// whether they would drop it. Unsupported conditions count as not matching, so the result is an estimate; a Probe
// catches what it misses.
type packet struct {
	in, out  string // interfaces
	from, to netip.Addr
	proto    byte
	// translated is true if the packet went through DNAT, and marked is true if it carries the mark from
	// setPassMark.
	translated, marked bool
	// ignored is the comment of rules to skip.
	ignored string
}

// maxJumps is the kernel's limit for nested chains.
const maxJumps = 16

// droppedBy reports whether a base chain drops the packet over TCP or over UDP.
func (p packet) droppedBy(c foreignChain) bool {
	return slices.ContainsFunc(protocols, func(proto byte) bool {
		p.proto = proto
		kind := p.walk(c.table, c.Name, maxJumps)
		return kind == expr.VerdictDrop || kind == expr.VerdictReturn && c.dropsByPolicy()
	})
}

// walk evaluates a chain for the simulated packet, and returns the verdict: accept, drop or return.
func (p packet) walk(t *foreignTable, chain string, jumps int) expr.VerdictKind {
	if jumps == 0 {
		return expr.VerdictReturn
	}
	for _, r := range t.rules[chain] {
		if p.ignored != "" && r.comment == p.ignored {
			continue
		}
		switch v := p.decide(r); v.Kind {
		case expr.VerdictAccept, expr.VerdictDrop, expr.VerdictReturn:
			return v.Kind
		case expr.VerdictGoto:
			return p.walk(t, v.Chain, jumps-1)
		case expr.VerdictJump:
			if kind := p.walk(t, v.Chain, jumps-1); kind != expr.VerdictReturn {
				return kind
			}
		}
	}
	return expr.VerdictReturn
}

// decide returns a rule's verdict. nft and iptables compare each value right after they load it,
// so one register is enough.
func (p packet) decide(r foreignRule) expr.Verdict {
	next := expr.Verdict{Kind: expr.VerdictContinue}
	var value []byte // nil if unknown
	for _, e := range r.exprs {
		switch e := e.(type) {
		case *expr.Meta, *expr.Payload, *expr.Ct:
			value = p.load(e)
		case *expr.Bitwise:
			value = bitwise(value, e)
		case *expr.Cmp:
			if value == nil || e.Op > expr.CmpOpNeq || bytes.HasPrefix(value, e.Data) != (e.Op == expr.CmpOpEq) {
				return next
			}
		case *expr.Match:
			if !p.matches(e) {
				return next
			}
		case *expr.Verdict:
			return *e
		default:
			if rejects(e) {
				return expr.Verdict{Kind: expr.VerdictDrop}
			}
			return next
		}
	}
	return next
}

func rejects(e expr.Any) bool {
	_, native := e.(*expr.Reject)
	target, ok := e.(*expr.Target)
	return native || ok && target.Name == "REJECT"
}

// load returns what an expression reads of the packet; nil if that is unknown.
func (p packet) load(e expr.Any) []byte {
	number := func(set bool, n uint32) []byte {
		if !set {
			n = 0
		}
		return binaryutil.NativeEndian.PutUint32(n)
	}
	name := func(s string) []byte { return append([]byte(s), make([]byte, unix.IFNAMSIZ)...) }
	switch e := e.(type) {
	case *expr.Meta:
		if link, byIndex := map[expr.MetaKey]string{expr.MetaKeyIIF: p.in, expr.MetaKeyOIF: p.out}[e.Key]; byIndex {
			return linkIndex(link)
		}
		return map[expr.MetaKey][]byte{
			expr.MetaKeyIIFNAME: name(p.in), expr.MetaKeyOIFNAME: name(p.out), expr.MetaKeyMARK: number(p.marked, passMark),
			expr.MetaKeyNFPROTO: {byte(familyOf(p.to))}, expr.MetaKeyL4PROTO: {p.proto},
		}[e.Key]
	case *expr.Ct:
		return map[expr.CtKey][]byte{expr.CtKeySTATE: number(true, expr.CtStateBitNEW), expr.CtKeySTATUS: number(p.translated, dstNAT)}[e.Key]
	case *expr.Payload:
		const protocolAt, protocolAt6 = 9, 6
		if e.Base == expr.PayloadBaseNetworkHeader && p.to.Is6() && e.Len <= 16 {
			return map[uint32][]byte{protocolAt6: {p.proto}, sourceAddr6: p.from.AsSlice(), destAddr6: p.to.AsSlice()}[e.Offset]
		}
		if e.Base == expr.PayloadBaseNetworkHeader && e.Len <= 4 {
			return map[uint32][]byte{protocolAt: {p.proto}, sourceAddr: p.from.AsSlice(), destAddr: p.to.AsSlice()}[e.Offset]
		}
	}
	return nil
}

// linkIndex is the index of an interface as a register holds it; 0 if there is none.
func linkIndex(name string) []byte {
	index := make([]byte, 4)
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return index
	}
	defer unix.Close(fd)
	if r, err := unix.NewIfreq(name); err == nil && unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, r) == nil {
		binary.NativeEndian.PutUint32(index, r.Uint32())
	}
	return index
}

func bitwise(value []byte, e *expr.Bitwise) []byte {
	if len(value) < len(e.Mask) || len(e.Mask) != len(e.Xor) || len(e.Mask) == 0 {
		return nil
	}
	out := make([]byte, len(e.Mask))
	for i := range out {
		out[i] = value[i]&e.Mask[i] ^ e.Xor[i]
	}
	return out
}

// matches reports whether an iptables match is known to be true for the packet.
func (p packet) matches(m *expr.Match) bool {
	if kind, ok := m.Info.(*xt.AddrTypeV1); ok { // ufw checks this before the user's rules
		return *kind == xt.AddrTypeV1{Dest: 1 << unix.RTN_LOCAL} && p.out == ""
	}
	info, ok := m.Info.(*xt.ConntrackMtinfo3)
	if !ok {
		return m.Name == "comment"
	}
	state := uint16(xt.ConntrackState)
	onlyState := info.MatchFlags&^uint16(xt.ConntrackStateAlias) == state
	return onlyState && (uint32(info.StateMask)&expr.CtStateBitNEW != 0) != (info.InvertFlags&state != 0)
}

// mayDrop reports whether some packet could be dropped in a chain or in those that it leads to.
func (t *foreignTable) mayDrop(chain string, seen map[string]bool) bool {
	if seen[chain] {
		return false
	}
	seen[chain] = true
	for _, r := range t.rules[chain] {
		for _, e := range r.exprs {
			v, isVerdict := e.(*expr.Verdict)
			lookup, isLookup := e.(*expr.Lookup)
			switch {
			case rejects(e), isLookup && lookup.IsDestRegSet && lookup.DestRegister == unix.NFT_REG_VERDICT:
				return true
			case isVerdict && (v.Kind == expr.VerdictDrop || v.Chain != "" && t.mayDrop(v.Chain, seen)):
				return true
			}
		}
	}
	return false
}

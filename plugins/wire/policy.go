package wire

import (
	"net/netip"
	"slices"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/network"
)

// maxShortcuts bounds those of one message.
const maxShortcuts = 10_000

// ToPolicyUpdate converts an update to the messages of a stream.
func ToPolicyUpdate(u *plugins.PolicyUpdate) []*network.PolicyUpdate {
	var parts []*network.PolicyUpdate
	for _, g := range u.Guards {
		routed := each(g.Routed, func(port uint16) uint32 { return uint32(port) })
		parts = append(parts, &network.PolicyUpdate{Guard: &network.Guard{
			Id: g.ID, Inbound: toFilter(g.Inbound), Outbound: toFilter(g.Outbound), Routed: routed, Remote: packAddresses(g.Remote),
			Published: each(g.Published, addressText),
		}})
	}
	for i, set := range u.Sets {
		part := &network.PolicyUpdate{Set: packAddresses(set)}
		if i < len(u.Locals) {
			part.Locals = u.Locals[i]
		}
		parts = append(parts, part)
	}
	for some := range slices.Chunk(u.Shortcuts, maxShortcuts) {
		part := &network.PolicyUpdate{}
		for _, s := range some {
			part.Shortcuts = append(part.Shortcuts, s.From.String(), s.To.String())
		}
		parts = append(parts, part)
	}
	if len(u.Metadata) > 0 {
		parts = append(parts, &network.PolicyUpdate{Metadata: each(u.Metadata, addressText), MetadataNamespaces: u.MetadataNamespaces})
	}
	return parts
}

// AddPolicyUpdate merges one message of a stream into u.
func AddPolicyUpdate(u *plugins.PolicyUpdate, p *network.PolicyUpdate) {
	if g := p.GetGuard(); g != nil {
		routed := each(g.GetRouted(), func(port uint32) uint16 { return uint16(port) })
		u.Guards = append(u.Guards, plugins.Guard{
			ID: g.GetId(), Inbound: fromFilter(g.GetInbound()), Outbound: fromFilter(g.GetOutbound()), Routed: routed, Remote: unpackAddresses(g.GetRemote()),
			Published: each(g.GetPublished(), fromAddrPort),
		})
		return
	}
	if texts := p.GetShortcuts(); len(texts) > 0 {
		for i := 1; i < len(texts); i += 2 {
			u.Shortcuts = append(u.Shortcuts, plugins.Shortcut{From: fromAddrPort(texts[i-1]), To: fromAddrPort(texts[i])})
		}
		return
	}
	if len(p.GetMetadata()) > 0 {
		u.Metadata, u.MetadataNamespaces = each(p.GetMetadata(), fromPrefix), p.GetMetadataNamespaces()
		return
	}
	u.Sets, u.Locals = append(u.Sets, unpackAddresses(p.GetSet())), append(u.Locals, p.GetLocals())
}

func packAddresses(all []netip.Addr) (packed []byte) {
	for _, addr := range all {
		packed = append(packed, addr.AsSlice()...)
	}
	return packed
}

func unpackAddresses(packed []byte) (all []netip.Addr) {
	for bytes := range slices.Chunk(packed, 4) {
		if addr, ok := netip.AddrFromSlice(bytes); ok {
			all = append(all, addr)
		}
	}
	return all
}

func toFilter(f *plugins.Filter) *network.Filter {
	if f == nil {
		return nil
	}
	toPorts := func(p plugins.PortRange) *network.PortRange {
		return &network.PortRange{Protocol: uint32(p.Protocol), First: uint32(p.First), Last: uint32(p.Last)}
	}
	return &network.Filter{Rules: each(f.Rules, func(r plugins.FilterRule) *network.FilterRule {
		return &network.FilterRule{Set: int32Of(r.Set), Range: addressText(r.Range), Except: each(r.Except, addressText),
			Machines: r.Machines, Ports: each(r.Ports, toPorts)}
	})}
}

func fromFilter(f *network.Filter) *plugins.Filter {
	if f == nil {
		return nil
	}
	fromPorts := func(p *network.PortRange) plugins.PortRange {
		return plugins.PortRange{Protocol: uint8(p.GetProtocol()), First: uint16(p.GetFirst()), Last: uint16(p.GetLast())}
	}
	return &plugins.Filter{Rules: each(f.GetRules(), func(r *network.FilterRule) plugins.FilterRule {
		return plugins.FilterRule{Set: int(r.GetSet()), Range: fromPrefix(r.GetRange()),
			Except: each(r.GetExcept(), fromPrefix), Machines: r.GetMachines(), Ports: each(r.GetPorts(), fromPorts)}
	})}
}

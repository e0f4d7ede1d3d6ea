package wire

import (
	"net/netip"
	"time"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/network"
)

// ToMeshUpdate converts an update to its message.
func ToMeshUpdate(u *plugins.MeshUpdate) *network.MeshUpdate {
	return &network.MeshUpdate{
		Range: addressText(u.Range), Blocks: each(u.Blocks, addressText), InUse: u.InUse, Address: addressText(u.Address),
		Port: int32Of(u.Port), Mtu: int32Of(u.MTU), PrivateKey: u.PrivateKey, Keepalive: u.Keepalive,
		Full: u.Full, Peers: each(u.Peers, toMeshPeer), Removed: u.Removed,
	}
}

// FromMeshUpdate is the inverse of ToMeshUpdate.
func FromMeshUpdate(p *network.MeshUpdate) *plugins.MeshUpdate {
	return &plugins.MeshUpdate{
		MeshSettings: plugins.MeshSettings{
			Range: fromPrefix(p.GetRange()), Blocks: each(p.GetBlocks(), fromPrefix), InUse: p.GetInUse(), Address: fromAddr(p.GetAddress()),
			Port: int(p.GetPort()), MTU: int(p.GetMtu()), PrivateKey: p.GetPrivateKey(), Keepalive: p.GetKeepalive(),
		},
		Full: p.GetFull(), Peers: each(p.GetPeers(), fromMeshPeer), Removed: filled(p.GetRemoved()),
	}
}

func fromPrefix(text string) netip.Prefix {
	prefix, _ := netip.ParsePrefix(text)
	return prefix
}

func toMeshPeer(p plugins.MeshPeer) *network.MeshPeer {
	return &network.MeshPeer{
		Id: p.ID, PublicKey: p.PublicKey, Endpoint: addressText(p.Endpoint), Via: p.Via, Blocks: each(p.Blocks, addressText), Mtu: int32Of(p.MTU),
	}
}

func fromMeshPeer(p *network.MeshPeer) plugins.MeshPeer {
	return plugins.MeshPeer{
		ID: p.GetId(), PublicKey: p.GetPublicKey(), Endpoint: fromAddrPort(p.GetEndpoint()), Via: p.GetVia(),
		Blocks: each(p.GetBlocks(), fromPrefix), MTU: int(p.GetMtu()),
	}
}

// ToMeshStatus converts a status to its message.
func ToMeshStatus(s *plugins.MeshStatus) *network.MeshStatus {
	p := &network.MeshStatus{Mtu: int32Of(s.MTU), Needed: int32Of(s.Needed), Aliases: map[string]string{}, Kernel: s.Kernel, Problem: s.Problem}
	for own, alias := range s.Aliases {
		p.Aliases[own.String()] = alias.String()
	}
	return p
}

// FromMeshStatus is the inverse of ToMeshStatus.
func FromMeshStatus(p *network.MeshStatus) *plugins.MeshStatus {
	s := &plugins.MeshStatus{MTU: int(p.GetMtu()), Needed: int(p.GetNeeded()), Aliases: map[netip.Addr]netip.Addr{},
		Kernel: p.GetKernel(), Problem: p.GetProblem()}
	for own, alias := range p.GetAliases() {
		s.Aliases[fromAddr(own)] = fromAddr(alias)
	}
	return s
}

// ToMeshLinks converts the results of a probe to their message.
func ToMeshLinks(links []plugins.MeshLink) *network.ProbeMeshResponse {
	return &network.ProbeMeshResponse{Links: each(links, func(l plugins.MeshLink) *network.MeshLink {
		p := &network.MeshLink{Id: l.ID, Endpoint: addressText(l.Endpoint), Via: l.Via, RoundTrip: int64(l.RoundTrip), Mtu: int32Of(l.MTU), Problem: l.Problem}
		if !l.Handshake.IsZero() {
			p.Handshake = l.Handshake.UnixNano()
		}
		return p
	})}
}

// FromMeshLinks is the inverse of ToMeshLinks.
func FromMeshLinks(r *network.ProbeMeshResponse) []plugins.MeshLink {
	return each(r.GetLinks(), func(p *network.MeshLink) plugins.MeshLink {
		l := plugins.MeshLink{
			ID: p.GetId(), Endpoint: fromAddrPort(p.GetEndpoint()), Via: p.GetVia(), RoundTrip: time.Duration(p.GetRoundTrip()),
			MTU: int(p.GetMtu()), Problem: p.GetProblem(),
		}
		if p.GetHandshake() != 0 {
			l.Handshake = time.Unix(0, p.GetHandshake())
		}
		return l
	})
}

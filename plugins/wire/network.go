package wire

import (
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/network"
)

// ToNetworkRequest converts a network request.
func ToNetworkRequest(r *plugins.NetworkRequest) *network.AttachRequest {
	if r == nil {
		return nil
	}
	return &network.AttachRequest{
		Id: r.ID, Isolated: r.Isolated, Ports: each(r.Ports, toPublished),
		Namespace: r.Namespace, Upstreams: each(r.Upstreams, toUpstream), HostDns: r.HostDNS, Search: r.Search, Forwarders: r.Forwarders,
		Networks: r.Networks, Pod: r.Pod,
		Name: r.Name, Args: r.Args, Adopt: r.Adopt,
	}
}

// FromNetworkRequest converts a network request.
func FromNetworkRequest(p *network.AttachRequest) *plugins.NetworkRequest {
	if p == nil {
		return nil
	}
	return &plugins.NetworkRequest{
		ID: p.Id, Isolated: p.Isolated, Ports: each(p.Ports, fromPublished),
		Namespace: p.Namespace, Upstreams: each(p.Upstreams, fromUpstream), HostDNS: p.HostDns, Search: p.Search, Forwarders: p.Forwarders,
		Networks: p.Networks, Pod: p.Pod,
		Name: p.Name, Args: p.Args, Adopt: p.Adopt,
	}
}

func toUpstream(u plugins.Upstream) *network.Upstream {
	return &network.Upstream{Address: u.Address, Port: int32Of(u.Port), Namespace: u.Namespace, Service: u.Service}
}

func fromUpstream(p *network.Upstream) plugins.Upstream {
	return plugins.Upstream{Address: p.GetAddress(), Port: int(p.GetPort()), Namespace: p.GetNamespace(), Service: p.GetService()}
}

func toPublished(p plugins.PublishedPort) *network.PublishedPort {
	return &network.PublishedPort{
		Label: p.Label, HostIp: p.HostIP, HostPort: int32Of(p.HostPort), To: int32Of(p.To),
		Soft: p.Soft, MembersOnly: p.MembersOnly, Loopback: p.Loopback, Protocol: p.Protocol, Family: p.Family,
	}
}

func fromPublished(p *network.PublishedPort) plugins.PublishedPort {
	return plugins.PublishedPort{
		Label: p.GetLabel(), HostIP: p.GetHostIp(), HostPort: int(p.GetHostPort()), To: int(p.GetTo()),
		Soft: p.GetSoft(), MembersOnly: p.GetMembersOnly(), Loopback: p.GetLoopback(), Protocol: p.GetProtocol(), Family: p.GetFamily(),
	}
}

// ToNetworkStatus converts a network's status.
func ToNetworkStatus(s *plugins.NetworkStatus) *network.AttachResponse {
	if s == nil {
		return nil
	}
	return &network.AttachResponse{
		Id: s.ID, Path: s.Path,
		Interface: s.Interface, Address: s.Address, Gateway: s.Gateway,
		Dns: toDNS(s.DNS), Chosen: eachValue(s.Chosen, int32Of), Direct: s.Direct,
	}
}

// FromNetworkStatus converts a network's status.
func FromNetworkStatus(p *network.AttachResponse) *plugins.NetworkStatus {
	if p == nil {
		return nil
	}
	return &plugins.NetworkStatus{
		ID: p.Id, Path: p.Path,
		Interface: p.Interface, Address: p.Address, Gateway: p.Gateway,
		DNS: fromDNS(p.Dns), Chosen: eachValue(p.Chosen, func(n int32) int { return int(n) }), Direct: p.Direct,
	}
}

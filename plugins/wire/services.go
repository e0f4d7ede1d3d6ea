package wire

import (
	"iter"
	"net/netip"

	"google.golang.org/protobuf/proto"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/network"
)

// partBytes is the size after which an update continues in a new message.
const partBytes = 1 << 20

// ToServiceUpdate converts an update to the messages of a stream, at least one.
func ToServiceUpdate(u *plugins.ServiceUpdate) iter.Seq[*network.ServiceUpdate] {
	return func(yield func(*network.ServiceUpdate) bool) {
		part := &network.ServiceUpdate{Full: u.Full, Range: addressText(u.Range),
			Removed: each(u.Removed, toServiceName), Members: each(u.Members, addressText), Zones: each(u.Zones, toZone)}
		size := 0
		for _, s := range u.Services {
			if size > partBytes {
				if !yield(part) {
					return
				}
				part = &network.ServiceUpdate{}
				size = 0
			}
			p := toService(s)
			part.Services, size = append(part.Services, p), size+proto.Size(p)
		}
		yield(part)
	}
}

// AddServiceUpdate merges one message of a stream into u. An address that cannot be parsed becomes the zero value.
func AddServiceUpdate(u *plugins.ServiceUpdate, p *network.ServiceUpdate) {
	u.Full = u.Full || p.GetFull()
	if prefix := fromPrefix(p.GetRange()); prefix.IsValid() {
		u.Range = prefix
	}
	u.Services = append(u.Services, each(p.GetServices(), fromService)...)
	u.Removed = append(u.Removed, each(p.GetRemoved(), fromServiceName)...)
	u.Members = append(u.Members, each(p.GetMembers(), fromAddr)...)
	u.Zones = append(u.Zones, each(p.GetZones(), fromZone)...)
}

func toZone(z plugins.Zone) *network.Zone {
	return &network.Zone{Name: z.Name, Open: z.Open, Trusted: z.Trusted, Public: z.Public}
}

func fromZone(p *network.Zone) plugins.Zone {
	return plugins.Zone{Name: p.GetName(), Open: p.GetOpen(), Trusted: p.GetTrusted(), Public: p.GetPublic()}
}

func addressText[T interface {
	IsValid() bool
	String() string
}](v T) string {
	if !v.IsValid() {
		return ""
	}
	return v.String()
}

func fromAddr(text string) netip.Addr {
	addr, _ := netip.ParseAddr(text)
	return addr
}

func fromAddrPort(text string) netip.AddrPort {
	addr, _ := netip.ParseAddrPort(text)
	return addr
}

func toServiceName(n plugins.ServiceName) *network.ServiceName {
	return &network.ServiceName{Namespace: n.Namespace, Name: n.Name}
}

func fromServiceName(p *network.ServiceName) plugins.ServiceName {
	return plugins.ServiceName{Namespace: p.GetNamespace(), Name: p.GetName()}
}

func toService(s *plugins.Service) *network.Service {
	return &network.Service{
		Name: toServiceName(s.ServiceName), Address: addressText(s.Address), Instances: eachValue(s.Instances, addressText),
		Headless: s.Headless, PreferLocal: s.PreferLocal, Unused: s.Unused, Endpoints: each(s.Endpoints, toEndpoint),
		Networks: s.Networks,
	}
}

func fromService(p *network.Service) *plugins.Service {
	return &plugins.Service{
		ServiceName: fromServiceName(p.GetName()), Address: fromAddr(p.GetAddress()), Instances: eachValue(p.GetInstances(), fromAddr),
		Headless: p.GetHeadless(), PreferLocal: p.GetPreferLocal(), Unused: p.GetUnused(), Endpoints: each(p.GetEndpoints(), fromEndpoint),
		Networks: p.GetNetworks(),
	}
}

func toEndpoint(e plugins.Endpoint) *network.Endpoint {
	return &network.Endpoint{
		Port: int32Of(e.Port), Target: addressText(e.Target), Announced: addressText(e.Announced), NodePort: int32Of(e.NodePort),
		Local: e.Local, Ready: e.Ready, Weight: int32Of(e.Weight), Instance: e.Instance, Tags: e.Tags, Direct: e.Direct,
		Alias: addressText(e.Alias), Sole: e.Sole,
	}
}

func fromEndpoint(p *network.Endpoint) plugins.Endpoint {
	return plugins.Endpoint{
		Port: int(p.GetPort()), Target: fromAddrPort(p.GetTarget()), Announced: fromAddrPort(p.GetAnnounced()), NodePort: int(p.GetNodePort()),
		Local: p.GetLocal(), Ready: p.GetReady(), Weight: int(p.GetWeight()), Instance: p.GetInstance(), Tags: filled(p.GetTags()), Direct: p.GetDirect(),
		Alias: fromAddr(p.GetAlias()), Sole: p.GetSole(),
	}
}

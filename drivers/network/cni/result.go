package cni

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/containernetworking/cni/pkg/types"
	current "github.com/containernetworking/cni/pkg/types/100"

	"github.com/steppe-project/steppe/drivers/network/resolvconf"
	"github.com/steppe-project/steppe/plugins"
)

// statusOf reads the result of ADD. The address is the first one inside the namespace, IPv4 before IPv6.
func statusOf(result types.Result) (*plugins.NetworkStatus, error) {
	r, err := current.NewResultFromResult(result)
	if err != nil {
		return nil, fmt.Errorf("the result of its programs: %w", err)
	}
	s := &plugins.NetworkStatus{Interface: insideLink, DNS: dnsOf(r.DNS)}
	for _, ip := range r.IPs {
		if ip == nil || ip.Address.IP == nil {
			continue
		}
		link := insideLink
		if i := ip.Interface; i != nil && *i >= 0 && *i < len(r.Interfaces) && r.Interfaces[*i] != nil {
			if r.Interfaces[*i].Sandbox == "" {
				continue // this interface is on the host's side
			}
			link = r.Interfaces[*i].Name
		}
		is4 := ip.Address.IP.To4() != nil
		if ip.Address.IP.IsLoopback() || s.Address != "" && !is4 {
			continue
		}
		s.Interface = link
		s.Address = ip.Address.IP.String()
		s.Gateway = ""
		if ip.Gateway != nil {
			s.Gateway = ip.Gateway.String()
		}
		if is4 {
			break
		}
	}
	return s, nil
}

// dnsOf returns the result's DNS settings. If they name no server, it adds those of the machine that can be reached
// from another namespace.
func dnsOf(d types.DNS) *plugins.DNSConfig {
	out := &plugins.DNSConfig{Servers: d.Nameservers, Searches: d.Search, Options: d.Options}
	if len(out.Searches) == 0 && d.Domain != "" {
		out.Searches = []string{d.Domain}
	}
	for _, path := range []string{"/etc/resolv.conf", "/run/systemd/resolve/resolv.conf"} {
		if len(out.Servers) > 0 {
			break
		}
		machine := resolvconf.Read(path)
		out.Servers = slices.DeleteFunc(machine.Servers, func(text string) bool {
			addr, err := netip.ParseAddr(text)
			return err != nil || addr.IsLoopback()
		})
		if len(out.Searches) == 0 {
			out.Searches = machine.Searches
		}
	}
	return out
}

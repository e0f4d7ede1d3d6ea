package cluster

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/ssh"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/routing"
)

// A probe is a TCP connection that a machine tries. If Word is set, the other end must say it, because the same private address
// may lead to a stranger.
type probe struct{ Address, Word string }

// try returns for each probe why it has failed, or "".
func (h *host) try(ctx context.Context, probes []probe) (faults []string, err error) {
	if err := h.link.Call(ctx, probeCall, probes, &faults, nil); err != nil {
		return nil, err
	}
	if len(faults) != len(probes) {
		return nil, errors.New("it has not tried all addresses")
	}
	return seq.Map(faults, base.Clean), nil
}

// candidates returns the addresses that a machine could advertise, the best first. Private ones are preferred, because some traffic is not encrypted.
func (s *setup) candidates(h *host) ([]netip.Addr, error) {
	if h.Authority != "" || s.opts.advertise != "" && !s.within.IsValid() {
		return []netip.Addr{h.Advertised}, nil
	}
	private := func(a netip.Addr) bool { return a.Is4() && a.IsPrivate() }
	list := append(seq.Select(h.Addresses, private), seq.Select(h.Addresses, func(a netip.Addr) bool { return !private(a) })...)
	name, _ := ssh.Host(h.name) // newSetup has checked it
	if outer, err := netip.ParseAddr(name); err == nil && !outer.IsLoopback() && !slices.Contains(list, outer) {
		list = append(list, outer) // a provider's NAT may lead from there to the machine
	}
	if s.within.IsValid() {
		if list = seq.Select(list, s.within.Contains); len(list) == 0 {
			return nil, fmt.Errorf("it has no address in %s, only %v", s.within, h.Addresses)
		}
	}
	if len(list) == 0 {
		return nil, errors.New("it has no network address")
	}
	return list, nil
}

// addressBeforeNAT returns the public address at which SSH has reached a new machine that has none of its own, as on AWS and GCP.
// Otherwise it returns the zero address. A destination with a port does not count, since a router may forward only that port.
func (h *host) addressBeforeNAT() netip.Addr {
	public := func(a netip.Addr) bool { return a.Is4() && routing.PublicAddress(a) }
	outer := ssh.Address(h.name)
	if h.Authority != "" || !public(outer) || slices.ContainsFunc(h.Addresses, public) {
		return netip.Addr{}
	}
	return outer
}

// advertise has a new machine use an address. One that has no other is not tied to it, so that it may change.
func (h *host) advertise(a netip.Addr) {
	if h.Authority == "" && !slices.Equal(h.Addresses, []netip.Addr{a}) {
		h.order.Args = append(h.order.Args, "-advertise="+a.String())
	}
}

// followRange gives each machine its address in the range of -advertise, if there is one.
func (s *setup) followRange(hosts []*host) error {
	if !s.within.IsValid() {
		return nil
	}
	return each(hosts, func(h *host) error {
		list, err := s.candidates(h)
		if err == nil {
			h.advertise(list[0])
		}
		return err
	})
}

// chooseAddresses finds for each server of a new cluster an address at which all other machines reach it. Clients need none: they may
// be behind NAT, and join takes the address that has a route to the servers.
func (s *setup) chooseAddresses(ctx context.Context) error {
	servers := seq.Select(s.hosts, func(h *host) bool { return h.order.Server })
	if err := s.followRange(s.hosts[len(servers):]); err != nil {
		return err
	}
	if len(s.hosts) == 1 {
		return s.followRange(servers)
	}
	if err := each(servers, func(h *host) error {
		if h.Authority != "" {
			return nil
		}
		h.order.Word = rand.Text()
		return h.link.Call(ctx, listenCall, h.order, nil, nil)
	}); err != nil {
		return err
	}
	return each(servers, func(h *host) error {
		list, err := s.candidates(h)
		if err != nil || h.Authority != "" && !h.Running { // it is about to be repaired, at the address that it has
			return err
		}
		return s.chooseAddress(ctx, h, list)
	})
}

func (s *setup) chooseAddress(ctx context.Context, server *host, list []netip.Addr) error {
	var probes []probe
	for _, a := range list {
		for _, port := range []int{server.RPC, server.Gossip} {
			probes = append(probes, probe{netip.AddrPortFrom(a, uint16(port)).String(), server.order.Word})
		}
	}
	faults := make([][]string, len(s.hosts))
	if err := each(s.hosts, func(h *host) (err error) {
		if h != server {
			faults[slices.Index(s.hosts, h)], err = h.try(ctx, probes)
		}
		return err
	}); err != nil {
		return fmt.Errorf("its addresses could not be tried from %w", err)
	}
	var reasons []string
	for i, a := range list {
		failed := func(of []string) bool { return of != nil && of[2*i]+of[2*i+1] != "" }
		j := slices.IndexFunc(faults, failed)
		if j < 0 {
			s.o.Say("%s: the others reach it at %s", server.name, a)
			server.advertise(a)
			return nil
		}
		reasons = append(reasons, fmt.Sprintf("from %s: %s", s.hosts[j].name, strings.Trim(faults[j][2*i]+"; "+faults[j][2*i+1], "; ")))
	}
	open := fmt.Sprintf("Open %d/tcp, and %d/tcp and udp, between the machines, in their firewalls and in the provider's", server.RPC, server.Gossip)
	return fmt.Errorf("the other machines do not reach it:\n%s\n%s", strings.Join(reasons, "\n"), adviceFor(reasons, open))
}

// adviceFor returns what to do about connections that have failed. Firewalls are not the cause if none of them had a route.
func adviceFor(faults []string, aboutFirewalls string) string {
	if len(faults) == 0 || slices.ContainsFunc(faults, func(f string) bool { return !strings.Contains(f, "network is unreachable") }) {
		return aboutFirewalls
	}
	return "There is no route to these addresses. All machines need IPv4, or all need IPv6 and servers that advertise such an address"
}

// reachServers has each new machine find a server that it reaches, given their RPC addresses.
func (s *setup) reachServers(ctx context.Context, servers []string) error {
	if err := s.followRange(s.hosts); err != nil {
		return err
	}
	return each(s.hosts, func(h *host) error {
		others := seq.Select(servers, func(a string) bool {
			return !h.IsServer || a != h.rpcAddress()
		})
		faults, err := h.try(ctx, seq.Map(others, func(a string) probe { return probe{Address: a} }))
		if err != nil || len(others) == 0 { // the only server needs no other
			return err
		}
		i := slices.Index(faults, "")
		if i < 0 {
			const open = "Open that port to it, in the servers' firewalls and in the provider's"
			return fmt.Errorf("it reaches no server:\n%s\n%s", strings.Join(faults, "\n"), adviceFor(faults, open))
		}
		h.order.Address = others[i]
		return nil
	})
}

package state

import (
	"cmp"
	"iter"
	"net/netip"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// The tables of the service catalogue.
const (
	TableRegistrations    Table = "service_registrations"
	TableServiceAddresses Table = "service_addresses"
	TableServiceNetwork   Table = "service_network"
	TableAddressCursor    Table = "service_address_cursor"
)

// Positions of the secondary indexes.
const (
	addressesByValue = 1
	addressesUnused  = 2
)

var registrationSchema = declare(schema[model.ServiceRegistration]{
	name: TableRegistrations, section: 30,
	key: func(r *model.ServiceRegistration) string { return r.Namespace + "/" + r.ServiceName + "/" + r.ID },
	indexes: []index[model.ServiceRegistration]{{order: func(a, b *model.ServiceRegistration) int {
		return cmp.Or(comparePair(a.Namespace, a.ServiceName, b.Namespace, b.ServiceName), strings.Compare(a.ID, b.ID))
	}}},
})

var addressSchema = declare(schema[model.ServiceAddress]{
	name: TableServiceAddresses, section: 31,
	key: func(a *model.ServiceAddress) string { return a.Namespace + "/" + a.Name + "/" + a.Instance },
	indexes: []index[model.ServiceAddress]{
		{order: func(a, b *model.ServiceAddress) int {
			return cmp.Or(comparePair(a.Namespace, a.Name, b.Namespace, b.Name), strings.Compare(a.Instance, b.Instance))
		}},
		{order: func(a, b *model.ServiceAddress) int { return addressOf(a).Compare(addressOf(b)) }},
		{
			order: func(a, b *model.ServiceAddress) int {
				return cmp.Or(cmp.Compare(a.UnusedSince, b.UnusedSince), strings.Compare(a.Address, b.Address))
			},
			has: func(a *model.ServiceAddress) bool { return a.UnusedSince != 0 },
		},
	},
})

func addressOf(a *model.ServiceAddress) netip.Addr {
	ip, _ := netip.ParseAddr(a.Address) // always valid, because apply wrote it
	return ip
}

var cursorSchema = declare(keyed(TableAddressCursor, 33, func(*AddressCursor) string { return "last" }))

var serviceNetworkSchema = declare(keyed(TableServiceNetwork, 32, func(*model.ServiceNetwork) string { return "range" }).called("services"))

// AllRegistrations yields the whole catalogue by namespace, service and id.
func (s *Snapshot) AllRegistrations() iter.Seq[*model.ServiceRegistration] {
	return registrationSchema.tree(s, byKey).Scan(nil, nil, false)
}

// Registrations yields the instances of a service by id, ready or not.
func (s *Snapshot) Registrations(namespace, name string) iter.Seq[*model.ServiceRegistration] {
	return registrationSchema.tree(s, byKey).Scan(func(r *model.ServiceRegistration) int {
		return comparePair(r.Namespace, r.ServiceName, namespace, name)
	}, nil, false)
}

// AllServiceAddresses yields the virtual addresses by namespace, service and instance.
func (s *Snapshot) AllServiceAddresses() iter.Seq[*model.ServiceAddress] {
	return addressSchema.tree(s, byKey).Scan(nil, nil, false)
}

// ServiceNetwork returns the range of virtual addresses, nil before the first service.
func (s *Snapshot) ServiceNetwork() *model.ServiceNetwork {
	return serviceNetworkSchema.only(s)
}

// Registration returns one instance of a service, or nil.
func (s *Snapshot) Registration(namespace, name, id string) *model.ServiceRegistration {
	return registrationSchema.tree(s, byKey).Get(func(r *model.ServiceRegistration) int {
		return cmp.Or(comparePair(r.Namespace, r.ServiceName, namespace, name), strings.Compare(r.ID, id))
	})
}

// ServiceAddress returns the virtual address of one instance of a service, or of the service itself if instance is
// "". It returns nil if there is none.
func (s *Snapshot) ServiceAddress(namespace, name, instance string) *model.ServiceAddress {
	return addressSchema.tree(s, byKey).Get(func(a *model.ServiceAddress) int {
		return cmp.Or(comparePair(a.Namespace, a.Name, namespace, name), strings.Compare(a.Instance, instance))
	})
}

// ServiceAddresses yields the address of a service, then those of its instances.
func (s *Snapshot) ServiceAddresses(namespace, name string) iter.Seq[*model.ServiceAddress] {
	return addressSchema.tree(s, byKey).Scan(func(a *model.ServiceAddress) int { return comparePair(a.Namespace, a.Name, namespace, name) }, nil, false)
}

// LongestUnusedAddress returns the address that has been unused for the longest time, or nil.
func (s *Snapshot) LongestUnusedAddress() *model.ServiceAddress {
	for a := range addressSchema.tree(s, addressesUnused).All() {
		return a
	}
	return nil
}

// FreeAddresses counts the addresses of the range that no service has. The first and the last
// address of the range are never given out.
func (s *Snapshot) FreeAddresses() int {
	p := s.ServiceNetwork().Prefix()
	if !p.IsValid() {
		return 0
	}
	return 1<<(32-p.Bits()) - 2 - addressSchema.size(s)
}

// NextAddress returns the first free address after the cursor, wrapping around at the end of the range. It returns
// the zero Addr if none is free. A full cycle of the cursor skips each taken address only once.
func (s *Snapshot) NextAddress() netip.Addr {
	if s.FreeAddresses() <= 0 {
		return netip.Addr{}
	}
	p := s.ServiceNetwork().Prefix()
	if c := cursorSchema.only(s); c != nil {
		if last, _ := netip.ParseAddr(c.Last); p.Contains(last) {
			if ip := s.freeAfter(last); p.Contains(ip.Next()) {
				return ip
			}
		}
	}
	return s.freeAfter(p.Addr())
}

func (s *Snapshot) freeAfter(last netip.Addr) netip.Addr {
	ip := last.Next()
	from := func(a *model.ServiceAddress) int { return addressOf(a).Compare(last.Next()) }
	for a := range addressSchema.tree(s, addressesByValue).Scan(nil, from, false) {
		if addressOf(a) != ip {
			break
		}
		ip = ip.Next()
	}
	return ip
}

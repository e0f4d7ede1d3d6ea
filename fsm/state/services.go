package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// The tables of the catalogue.
const (
	TableRegistrations    Table = "service_registrations"
	TableServiceAddresses Table = "service_addresses"
	TableServiceNetwork   Table = "service_network"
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
	indexes: []index[model.ServiceAddress]{{order: func(a, b *model.ServiceAddress) int {
		return cmp.Or(comparePair(a.Namespace, a.Name, b.Namespace, b.Name), strings.Compare(a.Instance, b.Instance))
	}}},
})

var serviceNetworkSchema = declare(schema[model.ServiceNetwork]{
	name: TableServiceNetwork, section: 32,
	key:     func(*model.ServiceNetwork) string { return "range" },
	indexes: []index[model.ServiceNetwork]{{order: func(_, _ *model.ServiceNetwork) int { return 0 }}},
})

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
	return serviceNetworkSchema.tree(s, byKey).Get(func(*model.ServiceNetwork) int { return 0 })
}

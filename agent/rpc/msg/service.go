package msg

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// ServiceQuery asks about one service, those of a job or an allocation, or all.
type ServiceQuery struct {
	QueryOptions
	Name    string
	JobID   string
	AllocID string
	Choose  string // "<count>|<key>": that many instances, the same ones for the same key
}

// ServiceListResponse lists services by namespace and name.
type ServiceListResponse struct {
	QueryMeta
	Namespaces []*model.NamespaceServices
}

// RegistrationsResponse lists ready instances.
type RegistrationsResponse struct {
	QueryMeta
	Registrations []*model.ServiceRegistration
}

// ServiceStatusResponse describes services in full.
type ServiceStatusResponse struct {
	QueryMeta
	Catalog *insight.Catalog
}

// ServiceDeleteRequest takes an instance out of the catalogue.
type ServiceDeleteRequest struct {
	WriteOptions
	Name string
	ID   string
}

// ServiceRenumberRequest moves the virtual addresses of all services into Range. Range must match the leader's service_range setting.
type ServiceRenumberRequest struct {
	WriteOptions
	Range string
}

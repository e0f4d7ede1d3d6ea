package msg

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// NodePoolsResponse lists node pools.
type NodePoolsResponse struct {
	QueryMeta
	Pools []*model.NodePool
}

// NodePoolUpsertRequest creates or changes a node pool.
type NodePoolUpsertRequest struct {
	WriteOptions
	Pool *model.NodePool
}

// NameRequest deletes a node pool, a namespace or a quota.
type NameRequest struct {
	WriteOptions
	Name string
	// Forever erases a namespace instead of moving it to the trash.
	Forever bool `msg:",omitempty"`
}

// NamespacesResponse lists namespaces.
type NamespacesResponse struct {
	QueryMeta
	Namespaces []*tenancy.Namespace
	// LacksOwn is set if the request's own namespace does not exist. Only those learn it who could see that namespace.
	LacksOwn bool `msg:",omitempty"`
}

// NamespaceUpsertRequest creates or changes a namespace.
type NamespaceUpsertRequest struct {
	WriteOptions
	Tenant *tenancy.Namespace
	// DropRules says that the client knows rules such as NoRoot, so that a Tenant without them is meant to remove them.
	DropRules bool `msg:",omitempty"`
	// DropContainerRules says the same of the later rules, such as SignedImages.
	DropContainerRules bool `msg:",omitempty"`
}

// QuotasResponse lists quotas.
type QuotasResponse struct {
	QueryMeta
	Quotas []*tenancy.Quota
}

// QuotaUpsertRequest creates or changes a quota.
type QuotaUpsertRequest struct {
	WriteOptions
	Quota *tenancy.Quota
	// DropLimits says that the client knows the limits on stored data, so that a Quota without them is meant to remove them.
	DropLimits bool `msg:",omitempty"`
}

// UsagesResponse tells how much of quotas is in use.
type UsagesResponse struct {
	QueryMeta
	Usages []*tenancy.Usage
}

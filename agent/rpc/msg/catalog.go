package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file catalog.go -tests=false -io=false

// A node asks these before it signals a task that had services.
var (
	CatalogWithdrawn = rpc.Method[WithdrawnRequest, WithdrawnResponse]{Name: "Catalog.Withdrawn", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	CatalogReached   = rpc.Method[ReachedRequest, CountResponse]{Name: "Catalog.Reached", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// CatalogUpdate is what nodes need of the catalogue, or a change of it. Rows apply in order.
type CatalogUpdate struct {
	Index uint64
	// Full begins a whole catalogue; More says that it goes on in the next update.
	Full      bool               `msg:",omitempty"`
	More      bool               `msg:",omitempty"`
	Range     string             `msg:",omitempty"` // with Full
	Addresses []*CatalogAddress  `msg:",omitempty"`
	Endpoints []*CatalogEndpoint `msg:",omitempty"`
	Nodes     []*CatalogNode     `msg:",omitempty"`
}

// CatalogAddress is a virtual address; an empty Address removes it.
type CatalogAddress struct {
	Namespace, Name string
	Instance        string `msg:",omitempty"`
	Address         string
	// Unused is set while the address is only kept for a service that no job has any more.
	Unused bool `msg:",omitempty"`
}

// CatalogEndpoint is a registration.
type CatalogEndpoint struct {
	Namespace, Name, ID string
	Removed             bool `msg:",omitempty"`
	NodeID              string
	Address             string
	Port                int
	Route               model.ServiceRoute
	Ready               bool
	Tags                []string `msg:",omitempty"` // those that can be part of a name
}

// CatalogNode is a member of the cluster; without addresses it is removed.
type CatalogNode struct {
	ID        string
	Addresses []string
	Away      bool `msg:",omitempty"`
}

// WithdrawnRequest asks whether all nodes have taken registrations out. Index is that of an
// earlier answer, so that later changes are not waited for.
type WithdrawnRequest struct {
	AllocID string
	IDs     []string
	Index   uint64
}

// WithdrawnResponse answers it. Index is 0 while the state has the registrations.
type WithdrawnResponse struct {
	Index uint64
	Done  bool
	// Restarting tells of a node whose agent has just ended, and is expected back.
	Restarting bool
}

// ReachedRequest asks a server how many of its nodes follow the catalogue of Index.
type ReachedRequest struct{ Index uint64 }

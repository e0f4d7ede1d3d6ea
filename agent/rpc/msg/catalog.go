package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/mesh"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
	"github.com/steppe-project/steppe/model/routing"
)

//go:generate go tool msgp -file catalog.go -tests=false -io=false

// Before a node signals a task that had services, it uses these to wait until all nodes have stopped routing to
// the task.
var (
	CatalogWithdrawn = rpc.Method[WithdrawnRequest, WithdrawnResponse]{Name: "Catalog.Withdrawn", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	CatalogReached   = rpc.Method[ReachedRequest, ReachedResponse]{Name: "Catalog.Reached", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// CatalogUpdate is the part of the service catalogue that nodes need, either in full or as a delta. Rows apply in
// order.
type CatalogUpdate struct {
	Index uint64
	// Full marks the start of a whole catalogue. More is set if the catalogue continues in the next update.
	Full      bool               `msg:",omitempty"`
	More      bool               `msg:",omitempty"`
	Range     string             `msg:",omitempty"` // the range of virtual addresses; set only with Full
	Addresses []*CatalogAddress  `msg:",omitempty"`
	Endpoints []*CatalogEndpoint `msg:",omitempty"`
	Nodes     []*CatalogNode     `msg:",omitempty"`

	Routes       []*CatalogRoute       `msg:",omitempty"`
	Certificates []*CatalogCertificate `msg:",omitempty"`
	Ingress      *CatalogIngress       `msg:",omitempty"` // nil if it has not changed
	// Logins is sent only while a route has a login.
	Logins *CatalogLogins `msg:",omitempty"`

	Mesh *mesh.Config `msg:",omitempty"` // set only with Full; nil while the cluster's overlay network is off
	// Peers are the nodes of the cluster's overlay network. An entry without a PublicKey means that the peer was removed.
	Peers []*mesh.Peer `msg:",omitempty"`

	// PolicyIndex is that of state.Snapshot, or 0 if this update does not change it.
	PolicyIndex uint64           `msg:",omitempty"`
	Policies    []*CatalogPolicy `msg:",omitempty"`
	// Boundaries is set only with Full.
	Boundaries *reach.Boundaries `msg:",omitempty"`
	// Jobs are sent with Boundaries.
	Jobs []*CatalogJob `msg:",omitempty"`
	// Instances are sent only while a policy or a boundary is enforced, and carry the labels that policy rules use. An instance without
	// Addresses is removed.
	Instances []*policy.Instance `msg:",omitempty"`
}

// CatalogPolicy is a network policy; a nil Policy removes it.
type CatalogPolicy struct {
	Key    string
	Policy *policy.Policy
}

// CatalogJob says where the bare names of a job's services resolve. Kubernetes workloads have none. One without Services is removed.
type CatalogJob struct {
	Namespace, ID string
	Services      []string `msg:",omitempty"`
	// Networks is the result of reach.NameNetworks.
	Networks []string `msg:",omitempty"`
}

// CatalogRoute is a route that serves or blocks a path. A nil Entry removes the route.
type CatalogRoute struct {
	Key   string
	Entry *routing.Entry
}

// CatalogCertificate announces a host's certificate, which nodes fetch with IngressSecrets. A KeyIndex of 0 means that
// there is none.
type CatalogCertificate struct {
	Host      string
	KeyIndex  uint64
	Redirects bool               `msg:",omitempty"` // whether HTTP redirects to HTTPS by default; see routing.Certificate
	Challenge *routing.Challenge `msg:",omitempty"`
}

// CatalogIngress is the part of the ingress's settings that nodes need.
type CatalogIngress struct {
	TrustedProxies  []string
	AccessLog       bool
	FloatingAddress string `msg:",omitempty"`
}

// CatalogLogins changes the node's routing.Logins.
type CatalogLogins struct {
	// Keys replaces all keys, unless it is empty.
	Keys []*model.SigningKey `msg:",omitempty"`
	// Members has an empty value for a token that is deleted.
	Members map[string]string `msg:",omitempty"`
}

// CatalogAddress is a virtual address; an empty Address removes it.
type CatalogAddress struct {
	Namespace, Name string
	Instance        string `msg:",omitempty"`
	Address         string
	// Unused is set while the address is only kept for a service that no job has any more.
	Unused bool `msg:",omitempty"`
}

// CatalogEndpoint is one registered instance of a service.
type CatalogEndpoint struct {
	Namespace, Name, ID string
	Removed             bool `msg:",omitempty"`
	NodeID              string
	Address             string
	Port                int
	Route               model.ServiceRoute
	Ready               bool
	Tags                []string `msg:",omitempty"` // only the tags that can be part of a DNS name
	JobID               string   `msg:",omitempty"`
	Canary              bool     `msg:",omitempty"`
	Claimed             bool     `msg:",omitempty"` // the job chose this address itself, so it is untrusted; see routing.Claimed
	// Failover marks a ready instance of another region. Ready is not set.
	Failover bool `msg:",omitempty"`
	// LimitedPort is the node port of a service with source ranges. Route lacks it.
	LimitedPort int `msg:",omitempty"`
	// Returns is set with Removed if the instance is being replaced or restarted, so that requests may wait for the next one.
	Returns bool `msg:",omitempty"`
}

// CatalogNode is a node of the cluster. An entry without addresses means that the node was removed.
type CatalogNode struct {
	ID        string
	Addresses []string
	Away      bool `msg:",omitempty"`
	Down      bool `msg:",omitempty"` // reported only while the cluster's overlay network is active
}

// WithdrawnRequest asks whether all nodes have removed the given service registrations. On a retry, Index comes
// from the previous response, so that the wait does not extend to later changes.
type WithdrawnRequest struct {
	AllocID string
	IDs     []string
	Index   uint64
}

// WithdrawnResponse answers a WithdrawnRequest. Index is 0 while the registrations are still in the state.
type WithdrawnResponse struct {
	Index uint64
	Done  bool
	// Restarting is set if a node's agent has just stopped and is expected back.
	Restarting bool
	// Draining is set while the ingress of some node has requests in flight to one of the instances.
	Draining bool `msg:",omitempty"`
}

// ReachedRequest asks a server how many of its nodes have applied the catalogue up to Index.
type ReachedRequest struct {
	Index uint64
	IDs   []string `msg:",omitempty"` // the registrations to report on in ReachedResponse.Draining
}

// ReachedResponse answers a ReachedRequest.
type ReachedResponse struct {
	Count    int
	Draining bool `msg:",omitempty"`
}

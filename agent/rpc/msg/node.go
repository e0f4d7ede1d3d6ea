package msg

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kinds"
)

//go:generate go tool msgp -file node.go -tests=false -io=false

// NodeUp is a message of a node to its server over the session stream. Exactly one
// field is set. The first one is Register.
type NodeUp struct {
	Register *NodeRegister
	Renew    *NodeRenew
	Report   *NodeReport
	Update   *model.Node // the node's description changed
	Synced   uint64      `msg:",omitempty"` // the catalogue index that the node has applied
	// Draining is sent together with Synced. It lists the deregistered service instances to which the node's ingress still has
	// requests in flight.
	Draining []string `msg:",omitempty"`
}

// NodeRegister opens a session. The server always answers with the node's full set of allocations.
type NodeRegister struct {
	Node *model.Node // with SecretID
}

// NodeRenew extends the node's lease. Seq comes back in NodeDown.Renewed.
type NodeRenew struct{ Seq uint64 }

// NodeReport carries allocation statuses; Seq comes back in NodeDown.Reported
// once they are committed.
type NodeReport struct {
	Seq     uint64
	Updates []*model.AllocUpdate
}

// NodeDown is a message of a server to a node.
type NodeDown struct {
	Registered *NodeRegistered
	Assign     *NodeAssign
	Renewed    *NodeRenewed
	Reported   *NodeReported
	Move       *NodeMove
	Catalog    *CatalogUpdate `msg:",omitempty"`
	Guarded    bool           `msg:",omitempty"` // access control is on; may be set together with any field above
}

// NodeRegistered answers NodeRegister once the node is in the state.
type NodeRegistered struct {
	Index    uint64
	LeaseTTL time.Duration
	Servers  []string      // RPC addresses of all servers
	Every    time.Duration // how often to renew; 0 = a third of LeaseTTL
}

// NodeAssign tells a node which allocations to run. With Full, it replaces the node's whole set. Otherwise it
// carries the changed allocations, with their jobs, and the IDs of removed ones.
type NodeAssign struct {
	Index   uint64
	Full    bool
	Allocs  []*AssignedAlloc
	Removed []string
	Cluster string `msg:",omitempty"` // with Full: the name of the sending cluster, if it has one
	// PolicyIndex is the CatalogUpdate.PolicyIndex that the node needs before it starts these allocations. It is 0 while
	// there is no policy.
	PolicyIndex uint64 `msg:",omitempty"`
	// Labels are the pool and the meta that the node is to have before that. They are repeated until it has registered with them.
	Labels *kinds.Labels `msg:",omitempty"`
}

// AssignedAlloc is an allocation with the job version that it runs.
type AssignedAlloc struct {
	Alloc *model.Allocation
	Job   *model.Job
	// Images maps tasks to the image digests that other instances of this job version run, so that this one runs
	// the same.
	Images map[string]string `msg:",omitempty"`
	// Changes holds, by task, the variable changes after which the allocation's predecessor failed to become healthy.
	Changes map[string]*model.TemplateChange `msg:",omitempty"`
	// Trust is set if the namespace demands signed images.
	Trust *images.Trust `msg:",omitempty"`
	// MapsUsers is set if the namespace puts the allocation's containers into user namespaces. A node keeps the first value that
	// it gets, because the tasks of a group share files and processes, and must not differ.
	MapsUsers bool `msg:",omitempty"`
	// NamespaceIndex is the CreateIndex of the namespace, which tells it from others that had its name.
	NamespaceIndex uint64 `msg:",omitempty"`
	// NamespaceID is stored with the allocation's logs.
	NamespaceID string `msg:",omitempty"`
	// AppEnv tells the tasks of an app its URL, release and commit. A node keeps the first value that it gets.
	AppEnv map[string]string `msg:",omitempty"`
}

// NodeRenewed acknowledges a lease renewal that the servers have recorded.
type NodeRenewed struct {
	Seq   uint64
	Every time.Duration // how often to renew from now on; 0 = as before
	TTL   time.Duration // the duration of the renewed lease; 0 = NodeRegistered.LeaseTTL
}

// NodeMove asks the node to reconnect to another server, which has fewer nodes connected.
type NodeMove struct {
	Server string // RPC address
}

// NodeReported acknowledges reports.
type NodeReported struct{ Seq uint64 }

// NodeRegisterRequest is NodeRegister as the session's server forwards it to
// the leader.
type NodeRegisterRequest struct {
	WriteOptions
	Node *model.Node
}

// NodeAwayRequest announces that a node's agent is stopping and expects to be back within Grace.
type NodeAwayRequest struct {
	WriteOptions
	NodeID   string
	SecretID string
	Run      uint64 // identifies this run of the agent; equal to the node's ReportsFrom
	Grace    time.Duration
}

// NodeAwayResponse answers a NodeAwayRequest. Promised is how long after the request the node is guaranteed not to be marked
// down. If it is 0, there is no guarantee.
type NodeAwayResponse struct{ Promised time.Duration }

// NodeUpdateAllocsRequest is a batch of reports as servers forward them.
type NodeUpdateAllocsRequest struct {
	WriteOptions
	NodeID   string
	SecretID string
	Updates  []*model.AllocUpdate
}

// NodeReportRequest is the reports of many nodes of one server.
type NodeReportRequest struct {
	WriteOptions
	Nodes []*NodeUpdateAllocsRequest
}

// NodeReportResponse lists the reports that were rejected, by their position in Nodes. All others are committed.
type NodeReportResponse struct {
	WriteMeta
	Refused []*NodeReportRefused
}

// NodeReportRefused says why one node's report was rejected.
type NodeReportRefused struct {
	Place   int
	Code    string // model.Code
	Message string
}

// NodeRenewRequest is a batch of leases that a server saw renewed, sent to the leader.
type NodeRenewRequest struct {
	WriteOptions
	Server  string
	NodeIDs []string
	// Sessions is the number of nodes connected to the server. Addr is the address at which it accepts more, or
	// empty while its state lags behind.
	Sessions int
	Addr     string
}

// NodeRenewResponse lists the nodes that the leader considers down or does not know; they must register again. The
// other leases last for TTL.
type NodeRenewResponse struct {
	WriteMeta
	Unknown []string
	TTL     time.Duration
	// Surplus is the number of sessions that the server should hand over to a less loaded server. Less is that
	// server's RPC address.
	Surplus int
	Less    string
}

// NodeMayBeginRequest asks, after a reboot, which of these allocations must wait for their groups' dependencies.
type NodeMayBeginRequest struct{ AllocIDs []string }

// NodeMayBeginResponse lists the allocations that must wait. All others may start.
type NodeMayBeginResponse struct{ Waits []*NodeMayBeginWait }

// NodeMayBeginWait describes, for display, the dependencies that an allocation is waiting for.
type NodeMayBeginWait struct {
	AllocID string
	For     []string
}

// HasNodeRequest asks a server whether the node is connected to it, so that it can relay calls to the node.
type HasNodeRequest struct{ NodeID string }

// BoolResponse is yes or no.
type BoolResponse struct{ Value bool }

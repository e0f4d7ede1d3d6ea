package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/logsearch"
	"github.com/steppe-project/steppe/model/tenancy"
)

// LogSearch searches the logs of all instances of an app or job. Any server answers it, by asking the nodes with ClientLogSearch.
// After each frame with lines but the last, a node waits for an empty request. That bounds what a server has to buffer.
var (
	LogSearch       = rpc.StreamMethod[LogSearchRequest, logsearch.Frame]{Name: "Logs.Search", Needs: named(acl.ReadLogs, acl.ReadFS)}
	ClientLogSearch = rpc.StreamMethod[NodeLogSearchRequest, logsearch.Frame]{Name: "Client.LogSearch", Inside: true, Needs: rpc.ServerOnly}
)

// LogSearchRequest searches in the request's namespace.
type LogSearchRequest struct {
	QueryOptions
	Query logsearch.Query
}

// NodeLogSearchRequest is a search that a server has authorized for a namespace.
type NodeLogSearchRequest struct {
	Namespace string
	// MinIndex and NamespaceIDs describe the namespace, for a caller who must not get the logs of another one of its name.
	MinIndex     uint64
	NamespaceIDs []string `msg:",omitempty"`
	Query        logsearch.Query
	// Node is the node's name, and FrameBytes the size that its frames should have.
	Node       string
	FrameBytes int
}

// Reaches reports whether the search covers a record of its namespace's name; see tenancy.Namespace.Owns.
func (r *NodeLogSearchRequest) Reaches(id string, index uint64) bool {
	return r.MinIndex == 0 || (&tenancy.Namespace{Merged: r.NamespaceIDs, CreateIndex: r.MinIndex}).Owns(id, index)
}

package msg

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/usage"
)

// Methods for resource usage and its history. Every server keeps this data, so none of them needs a leader.
var (
	UsageReport = rpc.Method[UsageReportRequest, Empty]{Name: "Usage.Report", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	UsageShare  = rpc.Method[UsageShareRequest, Empty]{Name: "Usage.Share", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	UsageCopy   = rpc.Method[UsageCopyRequest, UsageCopyResponse]{Name: "Usage.Copy", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	UsageGroups = rpc.Method[UsageQuery, UsageResponse]{Name: "Usage.Groups", Idempotent: true, Needs: list(acl.ReadJob)}
	UsageRoutes = rpc.Method[UsageQuery, UsageResponse]{Name: "Usage.Routes", Idempotent: true, Needs: list(acl.ReadJob)}
	UsageNodes  = rpc.Method[UsageQuery, UsageResponse]{Name: "Usage.Nodes", Idempotent: true, Needs: nodeRead}

	UsageNamespaces = rpc.Method[UsageQuery, UsageResponse]{Name: "Usage.Namespaces", Idempotent: true, Needs: list(acl.ReadJob)}
	UsageHours      = rpc.Method[UsageHoursRequest, UsageHoursResponse]{Name: "Usage.Hours", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}

	ClientAllocUsage = rpc.Method[AllocUsageRequest, UsageResponse]{Name: "Client.AllocUsage", Idempotent: true, Needs: object(acl.ReadJob)}
	// ClientKubeletMetrics shows the pods of all namespaces.
	ClientKubeletMetrics = rpc.Method[KubeletMetricsRequest, KubeletMetricsResponse]{Name: "Client.KubeletMetrics", Idempotent: true, Needs: rpc.Management}
)

const (
	// KubeletPort is where Prometheus looks for a node's container metrics.
	KubeletPort = 10250
	// AttrKubeletMetrics is the attribute of a node that listens there.
	AttrKubeletMetrics = "kubelet.metrics"
)

// KubeletMetricsRequest asks a node for the page that a kubelet has at a path, such as /metrics/cadvisor.
type KubeletMetricsRequest struct {
	QueryOptions
	NodeID, Path string
}

// KubeletMetricsResponse has the page, in Prometheus' text format.
type KubeletMetricsResponse struct{ Text []byte }

// UsageReportRequest carries a node's newest samples. They replace all of its earlier ones.
type UsageReportRequest struct {
	NodeProof
	Report usage.Report
}

// UsageShareRequest passes on to another server the nodes' usage reports that this server has received since its previous request.
type UsageShareRequest struct {
	Reports []SharedUsage
}

// SharedUsage is a node's report. It has an age in place of a time, because the servers' clocks may differ.
type SharedUsage struct {
	NodeID string
	Age    time.Duration
	Report usage.Report
}

// UsageKey identifies a time series of resource usage. The series belongs to a node, a task group, or one ingress route of a group.
type UsageKey struct {
	NodeID                  string
	Namespace, JobID, Group string
	Route                   string
	// Created is the job's CreateIndex, which distinguishes it from a purged job of the same name.
	Created uint64
}

// UsageCopyRequest asks a server for the next page of its usage series. After is the zero key for the first page.
type UsageCopyRequest struct {
	After UsageKey
	// Routes is set if the requesting server supports usage series for routes.
	Routes bool
}

// UsageCopyResponse is a page of series, sorted by key. An empty page marks the end.
type UsageCopyResponse struct {
	Series []UsageSeries
}

// UsageSeries is a server's whole usage history for a group or node. Demands are by task.
type UsageSeries struct {
	Key      UsageKey
	Contents usage.Contents
	Demands  map[string]*usage.Demand
}

// UsageHoursRequest asks a server for its stored sums of the hours that begin at these times, in seconds since 1970.
type UsageHoursRequest struct {
	Hours []int64
	// Without Hours, it asks for the records of the last day that have samples after After and before Before.
	After, Before int64
}

// UsageHoursResponse has as many of the sums as fit into a message, by their hour and as they are stored. It is empty if there are none.
type UsageHoursResponse struct {
	Hours   []int64
	Records [][]byte
}

// UsageQuery asks for the usage of the job or node with this ID, or of all if it is empty.
type UsageQuery struct {
	QueryOptions
	ID     string
	Window usage.Window
	// Sum asks for the total over all nodes, without a history.
	Sum bool
	// App lets ID also name an app, which selects all its jobs.
	App bool
}

// AllocUsageRequest asks a node for the history of an allocation's tasks.
type AllocUsageRequest struct {
	QueryOptions
	AllocID string
	Window  usage.Window
}

// Object implements rpc.ObjectRequest.
func (r *AllocUsageRequest) Object() rpc.Object { return byAlloc(r.AllocID) }

// UsageResponse has the list that was asked for.
type UsageResponse struct {
	Groups []*usage.Group
	Routes []*usage.Route
	Nodes  []*usage.Node
	Tasks  []*usage.Task

	Namespaces []*usage.Namespace
}

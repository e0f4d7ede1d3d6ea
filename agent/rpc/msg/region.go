package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/regions"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Methods about regions.
var (
	// RegionStatus shows the names of objects only to management tokens.
	RegionStatus = rpc.Method[RegionQuery, RegionResponse]{Name: "Region.Status", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	RegionFollow = rpc.Method[RegionFollowRequest, RegionResponse]{Name: "Region.Follow", Forward: rpc.Leader, Needs: rpc.Management}

	// The leaders of other regions call these.
	RegionShared     = rpc.Method[SharedRequest, Shared]{Name: "Region.Shared", Forward: rpc.Leader, Idempotent: true, Needs: rpc.ServerOnly}
	RegionEndpoints  = rpc.Method[EndpointsRequest, EndpointsResponse]{Name: "Region.Endpoints", Forward: rpc.Leader, Idempotent: true, Needs: rpc.ServerOnly}
	RegionContents   = rpc.Method[ContentsRequest, ContentsResponse]{Name: "Region.Contents", Forward: rpc.Leader, Idempotent: true, Needs: rpc.ServerOnly}
	RegionLacksToken = rpc.Method[TokenAbsenceRequest, Empty]{Name: "Region.LacksToken", Forward: rpc.Leader, Idempotent: true, Needs: rpc.ServerOnly}
)

// RegionQuery asks for the status of a region. If AnyOf is set, the caller must have one of these capabilities in the namespace.
type RegionQuery struct {
	QueryOptions
	AnyOf []acl.Capability
}

// RegionResponse is the status of a region.
type RegionResponse struct{ Status regions.Status }

// RegionFollowRequest changes which region this one copies from.
type RegionFollowRequest struct {
	WriteOptions
	Follow regions.Follow
}

// SharedRequest asks for what a region shares. With Rows it is answered at once. Otherwise the answer has no rows, and waits a moment
// for a change after the index Changed.
type SharedRequest struct {
	Changed uint64
	Rows    bool
}

// Shared has an authoritative region's namespaces, policies, roles and global tokens, without their secrets.
type Shared struct {
	Lineage regions.Lineage
	// Index is that of the state, and Changed that of the last change to what is shared.
	Index, Changed uint64
	Level          int
	Namespaces     []*tenancy.Namespace
	Rows           []acl.Row
}

// EndpointsRequest asks for a region's own ready instances of some services.
type EndpointsRequest struct{ Services []model.NamespacedID }

// EndpointsResponse lists the services that have any.
type EndpointsResponse struct{ Services []regions.Failover }

// ContentsRequest asks what a region has in its copy of a namespace of the region Source.
type ContentsRequest struct{ Source, Namespace string }

// ContentsResponse lists kinds, such as "jobs". It is empty if the region has no such copy.
type ContentsResponse struct{ Kinds []string }

// TokenAbsenceRequest asks a region to confirm that it does not have a token. It waits a moment for the deletion of a copy.
type TokenAbsenceRequest struct{ AccessorID string }

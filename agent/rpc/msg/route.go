package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/routing"
)

// Routes and the settings of the ingress.
var (
	RouteList  = rpc.Method[RouteQuery, RouteListResponse]{Name: "Route.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	IngressGet = rpc.Method[StatusRequest, IngressSettingsResponse]{Name: "Operator.IngressGet", Forward: rpc.LeaderOrStale, Needs: operatorRead}
	IngressSet = rpc.Method[IngressSettingsRequest, CASResponse]{Name: "Operator.IngressSet", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
)

// RouteQuery asks for the routes of a job, or for all.
type RouteQuery struct {
	QueryOptions
	JobID string
	Hosts []string
	// Summary leaves the routes out.
	Summary bool
}

// RouteListResponse lists routes by host and path.
type RouteListResponse struct {
	QueryMeta
	List *routing.List
}

// IngressSettingsRequest replaces the settings. With CAS, their ModifyIndex must be the current one.
type IngressSettingsRequest struct {
	WriteOptions
	Settings routing.Settings
	CAS      bool
}

// IngressSettingsResponse carries the settings.
type IngressSettingsResponse struct {
	QueryMeta
	Settings *routing.Settings
}

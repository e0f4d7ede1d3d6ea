package httpapi

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model/usage"
)

func (s *Server) usageRoutes() []Route {
	return []Route{
		get("/v1/usage/groups",
			"List what task groups use, with a history of `since` in at most `points` values; `job` selects, and adds instances and advice. "+
				"With `app`, it may also name an app.", s.groupUsage).ofNamespace(isError),
		get("/v1/usage/namespaces", "List what namespaces have reserved and used, with a history of `since` in at most `points` values.", s.namespaceUsage).
			ofNamespace(isError),
		get("/v1/usage/routes", "List the requests, errors and latency of routes and their sums by group, "+
			"with a history of `since` in at most `points` values; `job` selects.", s.routeUsage).ofNamespace(isError),
		get("/v1/usage/nodes", "List what nodes use, with a history of `since` in at most `points` values; `node` selects. "+
			"With `sum`, one entry adds up the nodes that report, without a history.", s.nodeUsage),
		get("/v1/usage/allocation/{id}", "Read what an allocation's tasks have used, as its node remembers it; takes `since` and `points`.", s.allocUsage),
	}
}

// window returns the time range of the resource usage history that the request asks for.
func (q *request) window() (usage.Window, error) {
	var w usage.Window
	points, err := q.number("points")
	if err != nil {
		return w, err
	}
	w.Points = int(min(points, 1<<30))
	if text := q.param("since"); text != "" {
		w.Since, err = when.Ago(text, time.Now())
		if err != nil {
			return w, bad("since is %q, which is no duration: write it like 15m, 6h or 30d", text)
		}
	}
	return w, w.Validate()
}

// jobUsageQuery reads a query for the usage of groups or routes.
func (q *request) jobUsageQuery() (*msg.UsageQuery, error) {
	w, err := q.window()
	if err != nil {
		return nil, err
	}
	app, err := q.flag("app")
	return &msg.UsageQuery{QueryOptions: q.query, ID: q.param("job"), App: app, Window: w}, err
}

func (s *Server) groupUsage(q *request) (any, error) {
	query, err := q.jobUsageQuery()
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.UsageGroups, query)
	return orEmpty(out.Groups), err
}

func (s *Server) routeUsage(q *request) (any, error) {
	query, err := q.jobUsageQuery()
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.UsageRoutes, query)
	return orEmpty(out.Routes), err
}

func (s *Server) namespaceUsage(q *request) (any, error) {
	w, err := q.window()
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.UsageNamespaces, &msg.UsageQuery{QueryOptions: q.query, Window: w})
	return orEmpty(out.Namespaces), err
}

func (s *Server) nodeUsage(q *request) (any, error) {
	w, err := q.window()
	if err != nil {
		return nil, err
	}
	sum, err := q.flag("sum")
	if err != nil {
		return nil, err
	}
	if sum && (q.param("node") != "" || w != usage.Window{}) {
		return nil, bad("the sum is of all nodes and has no history: leave out node, since and points")
	}
	out, err := call(q, &msg.UsageNodes, &msg.UsageQuery{QueryOptions: q.query, ID: q.param("node"), Window: w, Sum: sum})
	return orEmpty(out.Nodes), err
}

func (s *Server) allocUsage(q *request) (any, error) {
	w, err := q.window()
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.ClientAllocUsage, &msg.AllocUsageRequest{QueryOptions: q.query, AllocID: q.r.PathValue("id"), Window: w})
	return orEmpty(out.Tasks), err
}

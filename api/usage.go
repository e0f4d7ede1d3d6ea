package api

import (
	"context"
	"net/url"
	"strconv"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/usage"
)

// UsageAPI is the API for the resource usage of groups, nodes and tasks, now and over the last 30 days.
type UsageAPI struct{ c *Client }

// Usage returns the API for usage.
func (c *Client) Usage() UsageAPI { return UsageAPI{c} }

// Groups lists the resource usage of all jobs' groups. For a single job, it also includes the instances and sizing advice.
// With the parameter app=true, here and for Routes, job may also name an app.
func (u UsageAPI) Groups(ctx context.Context, job string, w usage.Window, q *Query) ([]*usage.Group, error) {
	return withoutMeta(get[[]*usage.Group](ctx, u.c, "/v1/usage/groups", with(within(q, w), "job", job)))
}

// Routes lists the traffic of the routes of all jobs or of one job, and its sums by group.
func (u UsageAPI) Routes(ctx context.Context, job string, w usage.Window, q *Query) ([]*usage.Route, error) {
	return withoutMeta(get[[]*usage.Route](ctx, u.c, "/v1/usage/routes", with(within(q, w), "job", job)))
}

// Namespaces lists what the tasks of the query's namespace, or of all that the token may read, have reserved and used.
func (u UsageAPI) Namespaces(ctx context.Context, w usage.Window, q *Query) ([]*usage.Namespace, error) {
	return withoutMeta(get[[]*usage.Namespace](ctx, u.c, "/v1/usage/namespaces", within(q, w)))
}

// Nodes lists all nodes, or the one with this id.
func (u UsageAPI) Nodes(ctx context.Context, id string, w usage.Window, q *Query) ([]*usage.Node, error) {
	return withoutMeta(get[[]*usage.Node](ctx, u.c, "/v1/usage/nodes", with(within(q, w), "node", id)))
}

// SumOfNodes adds up the present usage and the capacity of the nodes that report. The sum has no history.
func (u UsageAPI) SumOfNodes(ctx context.Context, q *Query) (*usage.Node, error) {
	nodes, _, err := get[[]*usage.Node](ctx, u.c, "/v1/usage/nodes", with(q, "sum", "true"))
	if err != nil {
		return nil, err
	}
	if len(nodes) != 1 {
		return nil, model.Errorf(model.CodeInvalid, "the agent answered with %d sums instead of one", len(nodes))
	}
	return nodes[0], nil
}

// Tasks asks an allocation's node for the resource usage history of its tasks.
func (u UsageAPI) Tasks(ctx context.Context, allocID string, w usage.Window, q *Query) ([]*usage.Task, error) {
	return withoutMeta(get[[]*usage.Task](ctx, u.c, "/v1/usage/allocation/"+url.PathEscape(allocID), within(q, w)))
}

func within(q *Query, w usage.Window) *Query {
	return with(q, "since", w.Since.String(), "points", strconv.Itoa(w.Points))
}

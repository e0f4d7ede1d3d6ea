package api

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/timeline"
)

// Timeline returns what has happened in the query's namespace, to nodes and to the cluster, as far as the token may read it.
func (c *Client) Timeline(ctx context.Context, what timeline.Query, q *Query) (*timeline.Timeline, error) {
	q = with(during(q, what.Range), "app", what.App, "node", what.Node, "kind", strings.Join(what.Kinds, ","))
	return withoutMeta(get[*timeline.Timeline](ctx, c, "/v1/timeline", q))
}

// Audit returns the audit records of all servers. It needs a management token.
func (c *Client) Audit(ctx context.Context, what timeline.AuditQuery) (*timeline.Audit, error) {
	q := &Query{Namespace: cmp.Or(what.Namespace, model.AllNamespaces)}
	q = with(during(q, what.Range), "who", what.Who, "action", what.Action, "object", what.Object)
	return withoutMeta(get[*timeline.Audit](ctx, c, "/v1/audit", q))
}

func during(q *Query, r timeline.Range) *Query {
	text := func(at int64) string {
		if at == 0 {
			return ""
		}
		return time.Unix(0, at).UTC().Format(time.RFC3339Nano)
	}
	return with(q, "since", text(r.Since), "until", text(r.Until), "limit", strconv.Itoa(r.Limit))
}

package httpapi

import (
	"cmp"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/timeline"
)

func (s *Server) timelineRoutes() []Route {
	return []Route{
		get("/v1/timeline", "List what has happened to an `app`, on a `node` or in the cluster, from `since` to `until`, in at most `limit` folded events; "+
			"`kind` selects kinds, separated by commas.", s.readTimeline).unpaged(),
		get("/v1/audit", "List the newest `limit` audit records of all servers from `since` to `until`, by `who`, `action` and `object`.", s.readAudit).
			unpaged(),
	}
}

// span reads the range of a question about the past. A time without a zone is in UTC.
func (q *request) span() (timeline.Range, error) {
	now := time.Now().UTC()
	moment := func(name, text string) (int64, error) {
		if text == "" {
			return 0, nil
		}
		t, err := when.Parse(text, now)
		if err != nil {
			return 0, bad("%s: %.300v", name, err)
		}
		return max(t.UnixNano(), 1), nil
	}
	since, sinceErr := moment("since", q.param("since"))
	until, untilErr := moment("until", q.param("until"))
	limit, err := q.number("limit")
	return timeline.Range{Since: since, Until: until, Limit: int(limit)}, cmp.Or(sinceErr, untilErr, err)
}

func (s *Server) readTimeline(q *request) (any, error) {
	span, err := q.span()
	if err != nil {
		return nil, err
	}
	query := timeline.Query{Range: span, App: q.param("app"), Node: q.param("node")}
	if kinds := q.param("kind"); kinds != "" {
		query.Kinds = strings.Split(kinds, ",")
	}
	out, err := call(q, &msg.TimelineRead, &msg.TimelineQuery{QueryOptions: q.query, Query: query})
	if err != nil {
		return nil, err
	}
	out.Events, out.Gaps = orEmpty(out.Events), orEmpty(out.Gaps)
	return out, nil
}

func (s *Server) readAudit(q *request) (any, error) {
	span, err := q.span()
	if err != nil {
		return nil, err
	}
	query := timeline.AuditQuery{Range: span, Who: q.param("who"), Action: q.param("action"), Object: q.param("object")}
	if q.query.Namespace != model.AllNamespaces {
		query.Namespace = q.param("namespace")
	}
	out, err := call(q, &msg.AuditList, &msg.AuditQuery{QueryOptions: q.query, Query: query})
	if err != nil {
		return nil, err
	}
	out.Records, out.Missing = orEmpty(out.Records), orEmpty(out.Missing)
	return out, nil
}

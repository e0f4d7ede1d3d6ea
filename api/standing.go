package api

import (
	"context"
	"encoding/json/v2"
	"io"
	"net/http"
	"strconv"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/standing"
)

// Standings is the API for compact status lists of jobs, allocations and nodes, which are cheap enough to fetch after every change.
type Standings struct{ c *Client }

// Standings returns the API for compact lists of jobs, allocations and nodes, each with a one-word status.
func (c *Client) Standings() Standings { return Standings{c} }

// JobFilter selects one job, or the child jobs of a periodic or parameterized job. Its zero value selects all jobs except child jobs.
type JobFilter struct{ JobID, ParentID string }

// AllocFilter selects the allocations that match all of its fields that are set.
type AllocFilter struct {
	JobID, NodeID, ID string
	// All includes allocations that have ended. Failed ones without a replacement are always included.
	All bool
}

// Jobs lists jobs.
func (s Standings) Jobs(ctx context.Context, f JobFilter, q *Query) ([]*standing.JobRow, Meta, error) {
	return get[[]*standing.JobRow](ctx, s.c, "/v1/standing/jobs", with(q, "job", f.JobID, "parent", f.ParentID))
}

// Allocations lists allocations.
func (s Standings) Allocations(ctx context.Context, f AllocFilter, q *Query) ([]*standing.AllocRow, Meta, error) {
	const path = "/v1/standing/allocations"
	resp, err := s.c.Do(ctx, http.MethodGet, path, with(q, "job", f.JobID, "node", f.NodeID, "id", f.ID, "all", boolText(f.All)), nil)
	if err != nil {
		return nil, Meta{}, err
	}
	defer resp.Body.Close()
	// Decoding 10,000 rows is most of the time that steppe top needs for its first screen, so it starts while they are still arriving.
	var rows []*standing.AllocRow
	if err := json.UnmarshalRead(resp.Body, &rows); err != nil {
		return nil, Meta{}, answerFault(ctx, path, err)
	}
	return rows, metaOf(resp.Header), nil
}

// Nodes lists the node with this id, or all nodes if it is empty.
func (s Standings) Nodes(ctx context.Context, id string, q *Query) ([]*standing.NodeRow, Meta, error) {
	return get[[]*standing.NodeRow](ctx, s.c, "/v1/standing/nodes", with(q, "node", id))
}

// Changes streams the events after index that the caller may see in the query's namespace, without their payloads.
// Each line is a JSON object with Index and Events, or {} as a sign of life.
func (s Standings) Changes(ctx context.Context, index uint64, q *Query) (io.ReadCloser, error) {
	return s.c.Stream(ctx, "/v1/event/stream", with(q, "payload", "false", "index", strconv.FormatUint(index, 10)))
}

// Permissions lists what the caller may do. variable is a path in the query's namespace, or empty.
func (a ACL) Permissions(ctx context.Context, variable string, q *Query) (*acl.Permissions, error) {
	return withoutMeta(getObject[acl.Permissions](ctx, a.c, "/v1/acl/permissions", with(q, "variable", variable)))
}

// RemedyRequest names a job and the steps of a remedy: a change, suggested in the job's placement explanation, that would let
// its waiting instances be placed.
type RemedyRequest struct {
	JobID string
	Steps []*insight.Step
}

// Remedied is a job after applying a remedy, which is a suggested change that lets its waiting instances be placed.
type Remedied struct {
	// Job is nil if no step changes it.
	Job *model.Job
	// Rest lists the steps that were not applied, because they change nodes or other jobs.
	Rest []*insight.Step
}

// Remedy returns a job as it would be after a suggested change that lets its waiting instances be placed. It writes nothing:
// the caller must plan and register the result.
func (j Jobs) Remedy(ctx context.Context, r *RemedyRequest, q *Query) (*Remedied, error) {
	return put[Remedied](ctx, j.c, "/v1/explain/remedy", q, r)
}

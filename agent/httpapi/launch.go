package httpapi

import (
	"github.com/google/uuid"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// dispatchJob launches a parameterized job. Here the idempotency token identifies one child of the job, for as
// long as that child exists; on other routes it identifies one write.
func (s *Server) dispatchJob(q *request) (any, error) {
	var body struct {
		JobID            string
		Payload          []byte
		Meta             map[string]string
		IdPrefixTemplate string
		Priority         int
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	id, err := q.pathID("Job", body.JobID)
	if err != nil {
		return nil, err
	}
	options := q.writeOptions()
	options.RequestID = ""
	if q.foreign() {
		options.RequestID = uuid.NewString()
	}
	out, err := callWrite(q, &msg.JobDispatch, &msg.JobDispatchRequest{
		WriteOptions: options, JobID: id, Payload: body.Payload, Meta: body.Meta,
		IDPrefix: body.IdPrefixTemplate, Priority: body.Priority, Token: q.param("idempotency_token"),
	})
	if err != nil {
		return nil, err
	}
	return dispatchedReply{
		DispatchedJobID: out.JobID, EvalID: out.EvalID, EvalCreateIndex: out.EvalCreateIndex,
		JobCreateIndex: out.JobCreateIndex, Index: out.Index,
	}, nil
}

// forceJob launches a periodic job, whatever its schedule says.
func (s *Server) forceJob(q *request) (any, error) {
	out, err := callWrite(q, &msg.JobForce, &msg.JobForceRequest{WriteOptions: q.writeOptions(), JobID: q.r.PathValue("id")})
	return forcedReply{EvalID: out.EvalID, EvalCreateIndex: out.EvalCreateIndex, LaunchedJobID: out.JobID, Index: out.Index}, err
}

// dispatchedReply answers the dispatch of a parameterized job.
type dispatchedReply struct {
	DispatchedJobID string
	EvalID          string
	EvalCreateIndex uint64
	JobCreateIndex  uint64
	Index           uint64
}

// forcedReply answers the forced launch of a periodic job.
type forcedReply struct {
	EvalID          string
	EvalCreateIndex uint64
	LaunchedJobID   string
	Index           uint64
}

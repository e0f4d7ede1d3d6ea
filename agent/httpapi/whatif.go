package httpapi

import (
	"bytes"
	"encoding/json"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// maxRemedySteps limits the steps of a remedy in a request. It is far more than the scheduler ever proposes.
const maxRemedySteps = 256

func (s *Server) whatIfRoutes() []Route {
	return []Route{
		get("/v1/explain/job/{id}", "Explain where a job's instances are, and what keeps others from being placed.", s.explain(msg.ExplainJob)),
		get("/v1/explain/allocation/{id}", "Explain why an allocation is on its node.", s.explain(msg.ExplainAlloc)),
		get("/v1/explain/evaluation/{id}", "Explain what an evaluation could not place.", s.explain(msg.ExplainEval)),
		put("/v1/explain/remedy", "Return a job with the steps of a remedy applied, to be planned and registered. It writes nothing.", s.remedy),
		get("/v1/operator/rebalance", "Tell which running services would move to better nodes, and why.", s.rebalance),
		put("/v1/whatif", "Tell what would happen if nodes were lost, drained or added, or jobs run, scaled or stopped.", s.whatIf),
		get("/v1/whatif/losses", "Tell what the loss of each machine would cost the apps that you may read.", s.lossOutlook).unpaged(),
	}
}

// explain is not a blocking query, because its result depends on the state of the whole cluster.
func (s *Server) explain(kind string) Handler {
	return func(q *request) (any, error) {
		out, err := callRead(q, &msg.Explain, &msg.ExplainRequest{QueryOptions: q.query, Kind: kind, ID: q.r.PathValue("id")})
		return out.Explanation, err
	}
}

func (s *Server) remedy(q *request) (any, error) {
	var in api.RemedyRequest
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	if len(in.Steps) > maxRemedySteps {
		return nil, bad("a remedy has at most %d steps, and this one has %d", maxRemedySteps, len(in.Steps))
	}
	q.query.MinIndex = 0
	out, err := callRead(q, &msg.Remedy, &msg.RemedyRequest{QueryOptions: q.query, JobID: in.JobID, Steps: in.Steps})
	return api.Remedied{Job: out.Job, Rest: orEmpty(out.Rest)}, err
}

// rebalance previews a rebalancing. It is not a blocking query, because its result depends on the whole cluster.
func (s *Server) rebalance(q *request) (any, error) {
	out, err := callRead(q, &msg.Rebalance, &msg.RebalanceRequest{QueryOptions: q.query})
	if err != nil {
		return nil, err
	}
	out.Rebalancing.Moves = orEmpty(out.Rebalancing.Moves)
	return out.Rebalancing, nil
}

func (s *Server) whatIf(q *request) (any, error) {
	raw, err := q.rawBody(MaxBodyBytes)
	if err != nil {
		return nil, err
	}
	question, warnings, err := decodeWhatIf(raw)
	if err != nil {
		return nil, &statusError{http.StatusBadRequest, err.Error()}
	}
	out, err := callRead(q, &msg.WhatIf, &msg.WhatIfRequest{QueryOptions: q.query, Question: question})
	if err != nil {
		return nil, err
	}
	out.Answer.Warnings = append(warnings, out.Answer.Warnings...)
	return out.Answer, nil
}

func (s *Server) lossOutlook(q *request) (any, error) {
	out, err := call(q, &msg.LossOutlook, q.status())
	if err != nil {
		return nil, err
	}
	out.Machines = orEmpty(out.Machines)
	return out, nil
}

// decodeWhatIf reads a what-if question. Unknown fields are errors, except inside jobs, where they
// are warnings as usual.
func decodeWhatIf(raw []byte) (*insight.Question, []string, error) {
	var in struct {
		Add     []*insight.Addition
		Jobs    []json.RawMessage
		Scale   []*insight.Scaling
		Stop    []*model.NamespacedID
		Drain   []*insight.Draining
		Lose    []*insight.Selection
		Horizon time.Duration
	}
	if len(bytes.TrimSpace(raw)) == 0 {
		return nil, nil, model.Errorf(model.CodeInvalid, "Request body is empty")
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&in); err != nil {
		return nil, nil, model.Errorf(model.CodeInvalid, "%s", jsonFault(raw, err))
	}
	q := &insight.Question{Add: in.Add, Scale: in.Scale, Stop: in.Stop, Drain: in.Drain, Lose: in.Lose, Horizon: in.Horizon}
	var warnings []string
	for _, text := range in.Jobs {
		job, more, err := model.DecodeJob(text)
		if err != nil {
			return nil, nil, err
		}
		q.Jobs, warnings = append(q.Jobs, job), append(warnings, more...)
	}
	return q, warnings, nil
}

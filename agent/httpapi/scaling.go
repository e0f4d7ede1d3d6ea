package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
)

func (s *Server) listScalingPolicies(q *request) (any, error) {
	if err := checkPrefix(q.query.Prefix); err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.ScalingList, &msg.ScalingListRequest{QueryOptions: q.query, JobID: q.param("job"), Type: q.param("type")})
	if err != nil {
		return nil, err
	}
	stubs := make([]*model.ScalingPolicyStub, 0, len(out.Policies))
	for _, p := range out.Policies {
		stubs = append(stubs, p.Stub())
	}
	return stubs, nil
}

func (s *Server) getScalingPolicy(q *request) (any, error) {
	out, err := callRead(q, &msg.ScalingGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	if out.Policy == nil {
		return nil, model.Errorf(model.CodeNotFound, "policy not found")
	}
	return out.Policy, nil
}

func (s *Server) jobScaleStatus(q *request) (any, error) {
	out, err := callRead(q, &msg.JobScaleInfo, q.jobQuery())
	if err != nil {
		return nil, err
	}
	if out.Status == nil {
		return nil, errJobNotFound
	}
	return out.Status, nil
}

func (s *Server) jobAutoscaling(q *request) (any, error) {
	out, err := call(q, &msg.JobAutoscaling, q.jobQuery())
	if err != nil {
		return nil, err
	}
	return append([]*autoscale.Status{}, out.Groups...), nil
}

func (s *Server) scaleJob(q *request) (any, error) {
	var body struct {
		Target         map[string]string
		Count          *int64
		Message        string
		Error          bool
		Meta           model.RawJSON
		PolicyOverride bool
		EnforceIndex   bool
		JobModifyIndex uint64
	}
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	out, err := call(q, &msg.JobScale, &msg.JobScaleRequest{
		WriteOptions: q.writeOptions(), JobID: q.r.PathValue("id"), Group: body.Target["Group"], Count: body.Count,
		Message: body.Message, Error: body.Error, Meta: body.Meta, PolicyOverride: body.PolicyOverride,
		// existing clients send the index without EnforceIndex
		EnforceIndex: body.EnforceIndex || body.JobModifyIndex != 0, JobModifyIndex: body.JobModifyIndex,
	})
	return q.registered(out, err)
}

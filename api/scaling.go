package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
)

// Scaling is the API for scaling policies.
type Scaling struct{ c *Client }

// Scaling returns the API for scaling policies.
func (c *Client) Scaling() Scaling { return Scaling{c} }

// Policies lists scaling policies; q.Params may name a job and a type.
func (s Scaling) Policies(ctx context.Context, q *Query) ([]*model.ScalingPolicyStub, Meta, error) {
	return get[[]*model.ScalingPolicyStub](ctx, s.c, "/v1/scaling/policies", q)
}

// Policy reads a scaling policy.
func (s Scaling) Policy(ctx context.Context, id string, q *Query) (*model.ScalingPolicy, Meta, error) {
	return getObject[model.ScalingPolicy](ctx, s.c, "/v1/scaling/policy/"+esc(id), q)
}

// Autoscaling explains the current count of each of a job's groups that has scaling targets or schedules.
func (j Jobs) Autoscaling(ctx context.Context, id string, q *Query) ([]*autoscale.Status, Meta, error) {
	return get[[]*autoscale.Status](ctx, j.c, "/v1/job/"+esc(id)+"/autoscaling", q)
}

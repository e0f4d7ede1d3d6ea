package api

import (
	"context"

	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/loss"
)

// Forecasts is the read-only API that explains placements and simulates changes.
type Forecasts struct{ c *Client }

// Forecasts returns the API that explains placements and simulates changes.
func (c *Client) Forecasts() Forecasts { return Forecasts{c} }

// ExplainJob reports why a job's instances are where they are, and what keeps others
// from being placed.
func (f Forecasts) ExplainJob(ctx context.Context, id string, q *Query) (*insight.Explanation, Meta, error) {
	return f.explain(ctx, "job", id, q)
}

// ExplainAllocation reports why an allocation is on its node.
func (f Forecasts) ExplainAllocation(ctx context.Context, id string, q *Query) (*insight.Explanation, Meta, error) {
	return f.explain(ctx, "allocation", id, q)
}

// ExplainEvaluation reports what an evaluation could not place, and what would help now.
func (f Forecasts) ExplainEvaluation(ctx context.Context, id string, q *Query) (*insight.Explanation, Meta, error) {
	return f.explain(ctx, "evaluation", id, q)
}

func (f Forecasts) explain(ctx context.Context, kind, id string, q *Query) (*insight.Explanation, Meta, error) {
	return getObject[insight.Explanation](ctx, f.c, "/v1/explain/"+kind+"/"+esc(id), q)
}

// Rebalance reports which running services would move to better nodes, whether or not rebalancing is enabled.
func (f Forecasts) Rebalance(ctx context.Context, q *Query) (*insight.Rebalancing, Meta, error) {
	return getObject[insight.Rebalancing](ctx, f.c, "/v1/operator/rebalance", q)
}

// WhatIf simulates a change to the cluster and reports its effects.
func (f Forecasts) WhatIf(ctx context.Context, question *insight.Question, q *Query) (*insight.Answer, Meta, error) {
	var out insight.Answer
	m, err := f.c.Put(ctx, "/v1/whatif", q, question, &out)
	return &out, m, err
}

// Losses reports what the loss of each machine would cost.
func (f Forecasts) Losses(ctx context.Context) (*loss.Outlook, error) {
	out, _, err := getObject[loss.Outlook](ctx, f.c, "/v1/whatif/losses", nil)
	return out, err
}

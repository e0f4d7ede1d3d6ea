// This file answers what scalers ask: which groups they are to scale, and how.
//
// Contract: as of package rollout, whose calls it takes.
//
// Example:
//
//	out, err := listScalingPolicies(call)

package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// listScalingPolicies lists scaling policies.
func listScalingPolicies(c *deploymentCall) (any, error) {
	out, err := msg.ScalingList.Call(c.Context, c.Servers, &msg.ScalingListRequest{QueryOptions: c.Query, JobID: c.Param("job"), Type: c.Param("type")})
	if err != nil {
		return nil, err
	}
	c.Meta(out.QueryMeta)
	stubs := make([]*model.ScalingPolicyStub, 0, len(out.Policies))
	for _, p := range out.Policies {
		stubs = append(stubs, p.Stub())
	}
	return stubs, nil
}

// getScalingPolicy reads a scaling policy.
func getScalingPolicy(c *deploymentCall) (any, error) {
	out, err := msg.ScalingGet.Call(c.Context, c.Servers, &msg.IDQuery{QueryOptions: c.Query, ID: c.Path("id")})
	if err != nil {
		return nil, err
	}
	c.Meta(out.QueryMeta)
	if out.Policy == nil {
		return nil, model.Errorf(model.CodeNotFound, "policy not found")
	}
	return out.Policy, nil
}

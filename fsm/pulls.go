package fsm

import "github.com/steppe-project/steppe/model"

// DeploymentPull records the result of pre-pulling a group's new images. On success the group's update begins and
// Eval is created. If Error is set, the group keeps waiting. It fails with not_found, and with invalid if the
// deployment has ended or the group is not waiting for images. Value: *DeploymentResult.
type DeploymentPull struct {
	ID    string
	Group string
	Error string
	Eval  *model.Evaluation
}

func (c *DeploymentPull) apply(x *tx) (result, error) {
	now, err := x.activeDeployment(c.ID)
	if err != nil {
		return nil, err
	}
	next := now.Copy()
	s := next.TaskGroups[c.Group]
	if !s.Pulling() {
		return nil, model.Errorf(model.CodeInvalid, "group %q of deployment %s waits for no image", c.Group, c.ID)
	}
	s.PullError = c.Error
	var eval *model.Evaluation
	if c.Error == "" {
		s.PullOn = nil
		s.ResetDeadline(x.now())
		eval = c.Eval
	}
	next.StatusDescription = next.Describe()
	x.putDeployment(next)
	out := &DeploymentResult{ModifyIndex: x.index}
	return out, x.putDeploymentEval(next, eval, out)
}

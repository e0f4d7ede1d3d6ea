package model

// ScalingPolicyStub is a policy as lists show it.
type ScalingPolicyStub struct {
	ID          string
	Enabled     bool
	Type        string
	Target      map[string]string // Namespace, Job, Group
	CreateIndex uint64
	ModifyIndex uint64
}

// Stub is a policy as lists show it.
func (p *ScalingPolicy) Stub() *ScalingPolicyStub {
	return &ScalingPolicyStub{ID: p.ID, Enabled: p.Enabled, Type: p.Type, Target: p.Target, CreateIndex: p.CreateIndex, ModifyIndex: p.ModifyIndex}
}

// ClampCount is the count nearest to the one given that a group's scaling bounds let it have.
func (g *TaskGroup) ClampCount(count int) int {
	if g.Scaling == nil || !g.Scaling.Enabled {
		return count
	}
	return int(min(max(int64(count), g.Scaling.Min), g.Scaling.Max))
}

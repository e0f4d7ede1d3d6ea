package model

// SetSize sets how many nodes a group of a system job has that take part in its deployment,
// and with that how many canaries there can be; canary is what the job asks for. It tells
// whether that is news.
func (s *DeploymentState) SetSize(nodes, canary int) bool {
	canaries := s.DesiredCanaries
	if s.NeedsPromotion() {
		canaries = max(1, min(canary, nodes))
	}
	news := s.DesiredTotal != nodes || s.DesiredCanaries != canaries
	s.DesiredTotal, s.DesiredCanaries = nodes, canaries
	return news
}

// ResizeDeployment gives a deployment of a system job the sizes that a plan has for it; row is the
// one to change, which is asked for only if there is something to change. There are none
// below feature level SystemDeployments, and those of other jobs keep their sizes.
func ResizeDeployment(d, plan *Deployment, job *Job, row func(id string) *Deployment) {
	if job.Type != JobTypeSystem {
		return
	}
	for name, s := range d.TaskGroups {
		p := plan.TaskGroups[name]
		if p == nil || p.DesiredTotal == s.DesiredTotal && (!s.NeedsPromotion() || p.DesiredCanaries == s.DesiredCanaries) {
			continue
		}
		next := row(d.ID).TaskGroups[name]
		if next.DesiredTotal = p.DesiredTotal; next.NeedsPromotion() {
			next.DesiredCanaries = p.DesiredCanaries
		}
	}
}

// HasNoNodes tells whether there is no node at all that a deployment is about.
func (d *Deployment) HasNoNodes() bool {
	for _, s := range d.TaskGroups {
		if s.DesiredTotal > 0 {
			return false
		}
	}
	return true
}

// Idle tells whether nothing of a deployment is healthy. It is not done then, though no
// node may be left that is to run it.
func (d *Deployment) Idle() bool {
	for _, s := range d.TaskGroups {
		if s.HealthyAllocs > 0 {
			return false
		}
	}
	return true
}

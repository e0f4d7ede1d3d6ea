package sim

import (
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
)

// operator drains nodes, sets their eligibility and steers deployments. Each action calls next when
// its outcome is known.
type operator struct {
	engine *engine.Engine
	write  writeFunc
}

// toggleNode makes a node eligible or ineligible, or drains it, at random.
func (o operator) toggleNode(node string, next func()) {
	dice := o.engine
	if !dice.Chance(0.4) {
		o.openNode(node, next)
		return
	}
	if dice.Chance(0.5) {
		o.setEligibility(node, model.NodeIneligible, next)
		return
	}
	spec := &model.DrainSpec{IgnoreSystemJobs: dice.Chance(0.3)}
	spec.Deadline = []time.Duration{-1, 0, dice.Between(time.Second, 30*time.Second)}[dice.Rand.IntN(3)]
	o.drain(node, spec, next)
}

// openNode cancels a node's drain and makes the node eligible.
func (o operator) openNode(node string, next func()) {
	o.drain(node, nil, func() { o.setEligibility(node, model.NodeEligible, next) })
}

func (o operator) setEligibility(node, to string, next func()) {
	o.write(sending(msg.NodeEligibility, msg.NodeEligibilityRequest{NodeID: node, Eligibility: to}), func(error) { next() })
}

func (o operator) drain(node string, spec *model.DrainSpec, next func()) {
	o.write(sending(msg.NodeDrain, msg.NodeDrainRequest{NodeID: node, Spec: spec, MarkEligible: spec == nil}), func(error) { next() })
}

// steerDeployment promotes, pauses, resumes or fails a job's deployment, or reverts the job, at random. It
// ignores refusals.
func (o operator) steerDeployment(snap *state.Snapshot, job string, next func()) {
	dice := o.engine
	var active *model.Deployment
	for d := range snap.DeploymentsByJob(model.DefaultNamespace, job) {
		if d.Active() {
			active = d
		}
	}
	switch {
	case active == nil || dice.Chance(0.2):
		o.revert(snap, job, next)
	case active.Status == model.DeploymentPaused:
		o.set(active.ID, model.DeploymentRunning, next)
	case dice.Chance(0.5):
		o.promote(active.ID, next)
	case dice.Chance(0.6):
		o.set(active.ID, model.DeploymentPaused, next)
	default:
		o.set(active.ID, model.DeploymentFailed, next)
	}
}

// resumeDeployments resumes or promotes every deployment that waits for an operator, and then calls done.
func (o operator) resumeDeployments(snap *state.Snapshot, done func()) {
	left := 1
	over := func() {
		left--
		if left == 0 {
			done()
		}
	}
	for d := range snap.Deployments(state.Range{}) {
		switch {
		case d.Status == model.DeploymentPaused:
			left++
			o.set(d.ID, model.DeploymentRunning, over)
		case d.Active() && len(d.UnpromotedGroups()) > 0:
			left++
			o.promote(d.ID, over)
		}
	}
	over()
}

func (o operator) set(id, status string, next func()) {
	o.write(sending(msg.DeploymentStatus, msg.DeploymentStatusRequest{DeploymentID: id, Status: status}), func(error) { next() })
}

func (o operator) promote(id string, next func()) {
	o.write(sending(msg.DeploymentPromote, msg.DeploymentPromoteRequest{DeploymentID: id, All: true}), func(error) { next() })
}

func (o operator) revert(snap *state.Snapshot, job string, next func()) {
	var versions []uint64
	for v := range snap.JobVersions(model.DefaultNamespace, job) {
		versions = append(versions, v.Version)
	}
	if len(versions) == 0 {
		next()
		return
	}
	version := versions[o.engine.Rand.IntN(len(versions))]
	o.write(sending(msg.JobRevert, msg.JobRevertRequest{JobID: job, Version: version}), func(error) { next() })
}

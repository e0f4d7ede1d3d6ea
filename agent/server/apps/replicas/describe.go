package replicas

import (
	"cmp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
)

// Describe returns the state of a database's replica, or nil if it is to have none.
func Describe(snap *state.Snapshot, job *model.Job) *apps.Replication {
	if !apps.Replicated(job) {
		return nil
	}
	p := cmp.Or(snap.Pair(job.Namespace, job.ID), &replica.Pair{})
	nodeOf := func(m replica.Member) string { return cmp.Or(snap.Volume(m.VolumeID), &model.HostVolume{}).NodeName }
	r := &apps.Replication{Primary: nodeOf(p.Primary), Replica: nodeOf(p.Replica), InSync: p.CanTakeOver(), Problem: p.Problem, Takeover: p.Takeover}
	r.Asynchronous = p.Asynchronous
	if !r.InSync {
		r.Problem = cmp.Or(r.Problem, "the replica is not in sync yet")
	} else if r.Asynchronous {
		r.Problem = "a takeover CAN LOSE COMMITS, because synchronous_commit is off or local for the server, a database, a role or a subscription"
	}
	return r
}

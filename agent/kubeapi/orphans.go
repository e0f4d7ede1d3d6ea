package kubeapi

import (
	"slices"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// awaitsSet is a constraint that no node meets. Its words are what steppe job status shows as the reason for a missing pod.
var awaitsSet = model.Constraint{LTarget: "${node.unique.id}", Operand: "=", RTarget: "none until its StatefulSet is created again"}

// releaseOrphan prepares the deletion of a pod that a StatefulSet has left behind, so that it is not replaced. Operators delete a
// database so: first the StatefulSet with Orphan, then each pod. It reports whether the pod was the last, which ends with its job.
func (q *request) releaseOrphan(a *model.Allocation) (ended bool, err error) {
	job := q.snap.Job(a.Namespace, a.JobID)
	if job == nil || job.Stop || a.Job == nil || a.Job.CreateIndex != job.CreateIndex || q.snap.ObjectOfJob(job.Namespace, job.ID) != nil {
		return false, nil
	}
	if g := job.Group(job.ID); !g.BindsLate() || g.Stateful == nil {
		return false, nil
	}
	write, options := q.newWrite("delete"), msg.WriteOptions{Namespace: q.namespace}
	last := !seq.Any(q.snap.AllocsByJob(job.Namespace, job.ID), func(other *model.Allocation) bool {
		return other.ID != a.ID && !other.Terminal() && (!other.Migrating() || other.Rebalancing())
	})
	switch {
	case last:
		write.Purge = []msg.JobDeregisterRequest{{WriteOptions: options, JobID: job.ID, Purge: true}}
	case slices.ContainsFunc(job.Constraints, func(c *model.Constraint) bool { return *c == awaitsSet }):
		return false, nil
	default: // with on_delete, the other pods keep the version that has no such constraint
		held := job.Copy()
		held.Constraints = append(held.Constraints, new(awaitsSet))
		held.Group(job.ID).Stateful.OnDelete, held.Group(job.ID).Stateful.Partition = true, 0
		write.Jobs = []msg.JobRegisterRequest{{WriteOptions: options, Job: held, EnforceIndex: true, JobModifyIndex: job.JobModifyIndex}}
	}
	if err = q.commit(write); model.CodeOf(err) == model.CodeDenied {
		q.warn("it is replaced, although its StatefulSet is gone, because its job cannot be changed: %v", err)
		return false, nil
	}
	return last, err
}

// claimsToKeep returns rows for the claims of a StatefulSet that are only views, because these have their size and class from its
// templates. Operators enlarge the claims while the StatefulSet is gone. It returns nothing for another object.
func (q *request) claimsToKeep(set *kube.Object) (rows []msg.ObjectPut, err error) {
	volumes := set.Retention()
	if len(volumes.Sources) == 0 {
		return nil, nil
	}
	each := &request{Front: q.Front, ctx: q.ctx, snap: q.snap, res: kinds.Lookup("", kube.ClaimKind), target: target{namespace: q.namespace}}
	claims, err := q.viewOf(q.snap).List(each.res, view.Query{Namespace: q.namespace})
	for _, claim := range claims {
		each.name = claim.GetName()
		if !volumes.Covers(view.InstanceVolume(claim)) || q.snap.Object(each.key()) != nil {
			continue
		}
		e, err := each.editOf(kinds.Copy(claim), claim)
		if err != nil {
			return nil, err
		}
		rows = append(rows, msg.ObjectPut{Object: e.Row})
	}
	return rows, err
}

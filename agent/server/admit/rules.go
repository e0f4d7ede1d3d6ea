package admit

import (
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/storage/csi"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
)

// checkRules refuses a job that uses an NFS export of another namespace. It also gives the state machine's verdict on the
// namespace's rules, which plans need. job may be nil.
func checkRules(ctx context.Context, snap *state.Snapshot, job *model.Job) error {
	if job == nil || snap.Namespace(job.Namespace) == nil {
		return nil
	}
	ns := snap.Namespace(job.Namespace)
	if err := fsm.CheckViolations(snap, job, snap.Job(job.Namespace, job.ID)); err != nil {
		return err
	}
	for _, g := range job.TaskGroups {
		for _, v := range g.VolumeRequests() {
			if v.NFS == "" || ns.ExportViolation(v.NFS) != "" {
				continue
			}
			if err := csi.CheckExport(rpc.PrincipalOf(ctx), snap, ns, v.NFS); err != nil {
				return err
			}
		}
	}
	return nil
}

func firstViolations(list []string) []string { return seq.Abridge(list, fsm.MaxViolations) }

// ruleWarnings names the rules that a stored job or its running instances break.
func ruleWarnings(snap *state.Snapshot, job *model.Job) []string {
	ns := snap.Namespace(job.Namespace)
	if ns == nil {
		return nil
	}
	var allocs []*model.AllocListStub
	if ns.Capabilities.RestrictsContainers() {
		for a := range snap.AllocsByJob(job.Namespace, job.ID) {
			allocs = append(allocs, a.Stub(false, true))
		}
	}
	return firstViolations(slices.Concat(ns.Warnings(job), fsm.HostViolations(snap, ns, job), standing.Notices(allocs), uncheckedUpdates(ns, job)))
}

// uncheckedUpdates names the groups that have no deployment, which is what checks signatures before an update stops anything.
func uncheckedUpdates(ns *tenancy.Namespace, job *model.Job) (list []string) {
	if ns.SignedImages() == nil || job.Type != model.JobTypeService && job.Type != model.JobTypeSystem {
		return nil
	}
	for _, g := range job.TaskGroups {
		if job.DeploymentStrategy(g) == nil {
			list = append(list, fmt.Sprintf("group %q: with max_parallel = 0, an update stops all instances even if its image turns out not to be signed: "+
				"set max_parallel to their number instead", g.Name))
		}
	}
	return list
}

// StoredViolations checks a namespace's existing jobs against its new rules, and returns one violation for each job that breaks them.
func StoredViolations(snap *state.Snapshot, ns *tenancy.Namespace) (list []string) {
	for job := range snap.JobsIn(ns.Name) {
		if job.ParentID == "" && len(ns.Violations(job)) > 0 {
			list = append(list, ns.Warnings(job)[0])
		}
	}
	return firstViolations(list)
}

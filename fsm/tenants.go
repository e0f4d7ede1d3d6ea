package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// UpsertNamespace creates or changes a namespace. Its rules apply to jobs that are registered or launched afterwards. It fails
// with invalid if its quota or default node pool does not exist. It fails with conflict if its jobs exceed a newly assigned
// quota, or if Closed is set while the cluster network is off. It returns no value.
type UpsertNamespace struct{ Namespace *tenancy.Namespace }

func (c *UpsertNamespace) apply(x *tx) (result, error) {
	if c.Namespace == nil || c.Namespace.Name == "" || c.Namespace.Name == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, "a namespace needs a name")
	}
	next := *c.Namespace
	next.Origin, next.ID, next.Merged = "", "", nil
	if now := x.Txn.Namespace(next.Name); now != nil && x.IsCopy(now.Origin) {
		return nil, x.checkOwn(now.Origin, "namespace "+now.Name)
	} else if repos.IsSealed(now) && !next.Closed {
		return nil, sealedError(now.Name)
	}
	return nil, x.putNamespace(next)
}

// putNamespace writes a namespace. One that exists keeps its identity, and absorbs the IDs of the given one.
func (x *tx) putNamespace(given tenancy.Namespace) error {
	next := given
	next.CreateIndex, next.ModifyIndex, next.Since = x.index, x.index, 0
	now := x.Txn.Namespace(next.Name)
	if now != nil {
		next.CreateIndex, next.Since, next.ID, next.Merged = now.CreateIndex, now.Since, now.ID, now.Merged
		next.Absorb(&given)
	} else if x.Count(state.TableNamespaces) >= tenancy.MaxNamespaces {
		return model.Errorf(model.CodeConflict, "there are %d namespaces, the most there can be: delete one first", tenancy.MaxNamespaces)
	}
	if pool := next.Pool(); x.NodePool(pool) == nil {
		return model.Errorf(model.CodeInvalid, "namespace %q: its default node pool %q does not exist", next.Name, pool)
	}
	next = *x.identified(next)
	if now == nil {
		x.dropLeftovers(next.Name)
		x.takeName(&next)
	}
	x.Put(&next)
	if now == nil || now.ID != next.ID {
		x.bindNames()
	}
	if err := x.deriveClosed(&next); err != nil {
		return err
	}
	if next.Quota == "" || now != nil && now.Quota == next.Quota {
		return nil
	}
	quota := x.Quota(next.Quota)
	if quota == nil {
		return model.Errorf(model.CodeInvalid, "namespace %q: quota %q does not exist", next.Name, next.Quota)
	}
	return x.checkUse(quota, nil)
}

// checkUse returns an error if replacing the current quota, now, with next would put a limit below current usage.
func (x *tx) checkUse(next, now *tenancy.Quota) error {
	for _, l := range next.Limits {
		if err := next.CheckUse(now, l.Region, quotaUse(&x.Snapshot, next.Name, l.Region, model.NamespacedID{})); err != nil {
			return err
		}
	}
	return nil
}

// DeleteNamespace moves a namespace to the trash. It fails with not_found, with invalid for the default namespace, and with
// conflict while the namespace has jobs, volumes, variables, network policies or live allocations. From feature
// level Tenancy, dead jobs do not count and are purged with it. No value.
type DeleteNamespace struct {
	Name string
	// Forever erases the namespace with its jobs and its trash.
	Forever bool `msg:",omitempty"`
}

func (c *DeleteNamespace) apply(x *tx) (result, error) {
	if c.Name == model.DefaultNamespace {
		return nil, model.Errorf(model.CodeInvalid, "default namespace can not be deleted")
	}
	now := x.Txn.Namespace(c.Name)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "namespace %q not found", c.Name)
	}
	if err := x.checkOwn(now.Origin, "namespace "+now.Name); err != nil {
		return nil, err
	}
	if x.follows(deletedNamespaceIsEmptied) {
		if err := x.emptyNamespace(c.Name, c.Forever); err != nil {
			return nil, err
		}
	}
	for j := range x.Jobs(state.Range{Namespace: c.Name}) {
		return nil, model.Errorf(model.CodeConflict, "namespace %q has jobs, such as %q", c.Name, j.ID)
	}
	for s := range x.Sources(state.Range{Namespace: c.Name}) {
		return nil, model.Errorf(model.CodeConflict, "namespace %q has repositories: delete them first (steppe git delete -namespace %[1]s %s)", c.Name, s.App)
	}
	if err := x.discardVolumes(c.Name); err != nil {
		return nil, err
	}
	for v := range x.VolumesIn(c.Name) {
		return nil, model.Errorf(model.CodeConflict, "namespace %q has volumes, such as %q: delete them first", c.Name, v.Name)
	}
	for v := range x.CSIVolumes(state.Range{Namespace: c.Name}) {
		return nil, model.Errorf(model.CodeConflict, "namespace %q has volumes, such as %q: delete or deregister them first", c.Name, v.ID)
	}
	for _, record := range slices.Collect(x.Apps(state.Range{Namespace: c.Name})) {
		x.removeRecord(record, c.Forever)
	}
	if err := x.dropApplyRecords(c.Name, c.Forever); err != nil {
		return nil, err
	}
	for range x.Variables(state.Range{Namespace: c.Name}) {
		return nil, model.Errorf(model.CodeConflict, "namespace %q has variables: purge them first (steppe var list -namespace %[1]s)", c.Name)
	}
	for a := range x.AllocsIn(c.Name) {
		if !a.ClientTerminal() {
			// Terraform's provider for Nomad tries again only after these words.
			return nil, model.Errorf(model.CodeConflict, "namespace %q has non-terminal allocations, such as %s", c.Name, a.ID)
		}
	}
	if c.Forever && repos.OwnerOf(now) != "" && x.follows(erasedForkLosesPolicies) { // a preview or fork is confined to its end
		deleteAll(x.Txn, x.NetworkPolicies(state.Range{Namespace: c.Name}))
	}
	if err := x.dropNamespacePolicies(c.Name); err != nil {
		return nil, err
	}
	item := x.NamespaceItem(now)
	x.revokeGrants(item)
	x.dropLeftovers(c.Name)
	if c.Forever {
		x.eraseNamed("", trash.Namespace, c.Name)
		deleteAll(x.Txn, x.Trash(c.Name))
	} else {
		x.discard(item)
	}
	if err := x.dropNamespaceObjects(c.Name); err != nil {
		return nil, err
	}
	x.Delete(now)
	return nil, nil
}

// emptyNamespace purges a namespace's jobs if all are dead. Otherwise its error names the live ones.
func (x *tx) emptyNamespace(name string, forever bool) error {
	var live []string
	ended := slices.Collect(x.Jobs(state.Range{Namespace: name}))
	for _, j := range ended {
		if j.Status != model.JobStatusDead || x.hasLiveWork(j) {
			live = append(live, j.ID)
		}
	}
	if len(live) > 0 {
		return model.Errorf(model.CodeConflict, "namespace %q has %s: stop them first (steppe job stop -namespace %s JOB)", name, tenancy.Live(live), name)
	}
	for _, j := range ended {
		if !forever {
			x.discard(x.JobItem(j))
		}
		x.purgeJob(j)
	}
	return nil
}

// UpsertQuota creates or changes a quota. It fails with conflict if a limit would drop below current usage. No
// value.
type UpsertQuota struct{ Quota *tenancy.Quota }

func (c *UpsertQuota) apply(x *tx) (result, error) {
	if c.Quota == nil || c.Quota.Name == "" {
		return nil, model.Errorf(model.CodeInvalid, "a quota needs a name")
	}
	next := *c.Quota
	next.CreateIndex, next.ModifyIndex = x.index, x.index
	now := x.Quota(next.Name)
	if now != nil {
		next.CreateIndex = now.CreateIndex
	} else if x.Count(state.TableQuotas) >= tenancy.MaxQuotas {
		return nil, model.Errorf(model.CodeConflict, "there are %d quotas, the most there can be: delete one first", tenancy.MaxQuotas)
	}
	if err := x.checkUse(&next, now); err != nil {
		return nil, err
	}
	x.Put(&next)
	return nil, nil
}

// DeleteQuota removes a quota. Fails with not_found, and conflict while namespaces
// name it. No value.
type DeleteQuota struct{ Name string }

func (c *DeleteQuota) apply(x *tx) (result, error) {
	now := x.Quota(c.Name)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "quota %q not found", c.Name)
	}
	for n := range x.Namespaces(state.Range{}) {
		if n.Quota == c.Name {
			return nil, model.Errorf(model.CodeConflict, "quota %q bounds namespace %q: give that another one first, or none", c.Name, n.Name)
		}
	}
	x.Delete(now)
	return nil, nil
}

// admit checks a new job version, next, against its namespace's rules and its quota, and for dependency cycles.
// now is the current version, or nil for a new job. The check runs during apply, so of two concurrent jobs that do
// not fit together, one is refused.
func (x *tx) admit(next, now *model.Job) error {
	ns := x.Txn.Namespace(next.Namespace)
	if ns == nil {
		return model.Errorf(model.CodeNotFound, "job %q is in nonexistent namespace %q", next.ID, next.Namespace)
	}
	if err := ns.Admits(next); err != nil && !x.isPrior(next) {
		return err
	}
	if err := x.admitPolicies(next); err != nil {
		return err
	}
	if err := next.CheckDependencyCycle(x.Job); err != nil {
		return err
	}
	return x.admitQuota(next, now)
}

// admitQuota is the quota check of admit.
func (x *tx) admitQuota(next, now *model.Job) error {
	ns := x.Txn.Namespace(next.Namespace)
	if ns == nil || ns.Quota == "" {
		return nil
	}
	if quota := x.Quota(ns.Quota); quota != nil {
		return checkQuota(x.Txn, quota, next, now)
	}
	return nil
}

// admitRevivedJobs checks the quotas of dead jobs that the evaluations would restart, because dead jobs do not count against a quota.
func (x *tx) admitRevivedJobs(evals []*model.Evaluation) error {
	for _, e := range evals {
		if e == nil || e.TriggeredBy != model.TriggerJobRegister {
			continue
		}
		if job := x.Job(e.Namespace, e.JobID); job != nil && job.Status == model.JobStatusDead && !job.Stop {
			if err := x.admitQuota(job, job); err != nil {
				return err
			}
		}
	}
	return nil
}

package fsm

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// PutNetworkPolicy creates or changes a network policy. It fails with invalid, also for a derived policy, with
// not_found for an unknown namespace, and with conflict unless the network is on. No value.
type PutNetworkPolicy struct{ Policy policy.Policy }

func (c *PutNetworkPolicy) apply(x *tx) (result, error) {
	next := c.Policy
	if next.Derived() {
		return nil, derivedError(&next)
	}
	if err := next.Validate(); err != nil {
		return nil, err
	}
	if x.Namespace(next.Namespace) == nil {
		return nil, model.Errorf(model.CodeNotFound, "network policy %q is in nonexistent namespace %q", next.Name, next.Namespace)
	}
	if err := RequireNetwork(&x.Snapshot, "a network policy"); err != nil {
		return nil, err
	}
	if repos.IsSealed(x.Namespace(next.Namespace)) && next.AdmitsAddresses() {
		return nil, sealedError(next.Namespace)
	}
	x.putPolicy(&next)
	return nil, nil
}

func sealedError(namespace string) error {
	return model.Errorf(model.CodeConflict, "%s is a fork or preview with a login, and its ports would lead past that: "+
		"it stays closed, and its network policies can admit only jobs. Use its URL, with a token for scripts", namespace)
}

// DeleteNetworkPolicy removes a network policy. It fails with not_found, and with invalid for a derived policy. A derived
// policy that is only waiting for its instances to stop can be deleted, because instances on a lost machine may never report
// stopping. No value.
type DeleteNetworkPolicy struct{ Namespace, Name string }

func (c *DeleteNetworkPolicy) apply(x *tx) (result, error) {
	now := x.NetworkPolicy(c.Namespace, c.Name)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "network policy %q not found in namespace %q", c.Name, c.Namespace)
	}
	if now.Derived() && !x.outlived(now) {
		return nil, derivedError(now)
	}
	x.Delete(now)
	x.handDown(now)
	x.discardObject(x.Object(kube.Key{Namespace: c.Namespace, Group: kube.Networking, Kind: "NetworkPolicy", Name: c.Name}))
	return nil, nil
}

// handDown runs after a job-wide policy, such as a Compose service's, is deleted. If the job was purged, it copies the rules
// into per-group policies, which stay until the instances have stopped.
func (x *tx) handDown(p *policy.Policy) {
	id := p.Subject.Job
	if id == "" || p.Subject != (policy.Subject{Job: id}) || x.Job(p.Namespace, id) != nil {
		return
	}
	for _, a := range slices.Collect(x.AllocsByJob(p.Namespace, id)) {
		next := policy.OfGroup(p.Namespace, id, &model.TaskGroup{Name: a.TaskGroup, NetworkPolicy: &p.Rules})
		if !a.ClientTerminal() && x.NetworkPolicy(p.Namespace, next.Name) == nil {
			x.putPolicy(next)
		}
	}
}

func derivedError(p *policy.Policy) error {
	if p.Name == policy.ClosedName {
		return model.Errorf(model.CodeInvalid, "network policy %q belongs to its namespace: change it with steppe namespace apply -closed=true|false %s",
			p.Name, p.Namespace)
	}
	return model.Errorf(model.CodeInvalid, "network policy %q belongs to job %q: change the network_policy block of its group %q, or purge the job",
		p.Name, p.Subject.Job, p.Subject.Group)
}

// RequireNetwork returns an error unless the cluster's network is on. Without it, nodes do not enforce network policies.
func RequireNetwork(snap *state.Snapshot, what string) error {
	if snap.MeshConfig().InUse() {
		return nil
	}
	return model.Errorf(model.CodeConflict, "%s needs the cluster's network, which is not on: run steppe network enable", what)
}

// admitPolicies refuses a job with a network_policy block unless the network is on.
func (x *tx) admitPolicies(job *model.Job) error {
	if !slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return g != nil && g.NetworkPolicy != nil }) {
		return nil
	}
	return RequireNetwork(&x.Snapshot, "a network_policy block")
}

// putPolicy writes a network policy only if it differs from the stored one, because every write is sent to every node.
func (x *tx) putPolicy(next *policy.Policy) {
	now := x.NetworkPolicy(next.Namespace, next.Name)
	if samePolicy(now, next) {
		return
	}
	next.CreateIndex, next.ModifyIndex = x.index, x.index
	if now != nil {
		next.CreateIndex = now.CreateIndex
	}
	x.Put(next)
}

// samePolicy reports whether two policies are equal, ignoring their indexes. now may be nil.
func samePolicy(now, next *policy.Policy) bool {
	return now != nil && now.Subject == next.Subject && now.Owner == next.Owner &&
		sameRules(now.Rules.Inbound, next.Rules.Inbound) && sameRules(now.Rules.Outbound, next.Rules.Outbound)
}

// sameRules compares rules by their text form, so that an empty list equals nil. A snapshot restore can turn one into the other.
func sameRules(a, b *model.NetworkRules) bool {
	if a == nil || b == nil {
		return a == b
	}
	return slices.EqualFunc(a.Allow, b.Allow, func(a, b *model.NetworkRule) bool {
		return a == b || a != nil && b != nil && policy.Text(a) == policy.Text(b)
	})
}

// derivePolicies updates the policies of a job's groups to match its newest version. A child job gets no policy for a block
// that equals its parent's, so a dispatch causes no update to the nodes.
func (x *tx) derivePolicies(job *model.Job) {
	var names []string
	for _, g := range job.TaskGroups {
		next := policy.OfGroup(job.Namespace, job.ID, g)
		if next == nil {
			continue
		}
		if inherited := policy.OfGroup(job.Namespace, job.ParentID, g); samePolicy(x.NetworkPolicy(job.Namespace, inherited.Name), inherited) {
			continue
		}
		names = append(names, next.Name)
		x.putPolicy(next)
	}
	x.dropPolicies(job.Namespace, job.ID, names)
}

// dropPolicies removes the policies of a job's groups, except the named ones. The policy of a removed group stays until its
// instances have shut down.
func (x *tx) dropPolicies(namespace, id string, keep []string) {
	if !x.HasNetworkPolicies() {
		return
	}
	for _, p := range slices.Collect(x.NetworkPolicies(state.Range{Namespace: namespace, Prefix: policy.JobPrefix(id)})) {
		if p.Subject.Job == id && !slices.Contains(keep, p.Name) && !(x.outlived(p) && x.stillRuns(namespace, id, p.Subject.Group)) {
			x.Delete(p)
		}
	}
}

// outlived reports whether a derived policy belongs to a group that no longer exists, and no child job depends on it.
func (x *tx) outlived(p *policy.Policy) bool {
	if p.Subject.Job == "" {
		return false
	}
	if job := x.Job(p.Namespace, p.Subject.Job); job != nil {
		return job.Group(p.Subject.Group) == nil
	}
	return !x.hasChildren(p.Namespace, p.Subject.Job)
}

func (x *tx) hasChildren(namespace, id string) bool {
	return seq.Any(x.JobsByParent(namespace, id), func(*model.Job) bool { return true })
}

func (x *tx) stillRuns(namespace, id, group string) bool {
	return seq.Any(x.AllocsByJob(namespace, id), func(a *model.Allocation) bool { return a.TaskGroup == group && !a.ClientTerminal() })
}

// dropOutlivedPolicies removes the policies of deleted groups whose last allocations end in the given changes.
func (x *tx) dropOutlivedPolicies(changes []state.Change) {
	if !x.HasNetworkPolicies() {
		return
	}
	seen := map[*policy.Policy]bool{}
	for i := range changes {
		if changes[i].Table != state.TableAllocs {
			continue
		}
		before, after := state.Rows[model.Allocation](&changes[i])
		if before == nil || before.ClientTerminal() || after != nil && !after.ClientTerminal() {
			continue
		}
		p := x.NetworkPolicy(before.Namespace, policy.GroupName(before.JobID, before.TaskGroup))
		if p != nil && !seen[p] && x.outlived(p) && !x.stillRuns(p.Namespace, before.JobID, before.TaskGroup) {
			x.Delete(p)
		}
		seen[p] = true
	}
}

// releasePolicies cleans up policies after a job is deleted. A parent job's policies also protect its children, so they are
// removed with the last child.
func (x *tx) releasePolicies(job *model.Job) {
	if !x.HasNetworkPolicies() {
		return
	}
	for _, g := range job.TaskGroups { // a child job may still run after its parent's policy is gone
		if p := policy.OfGroup(job.Namespace, job.ID, g); p != nil && x.stillRuns(job.Namespace, job.ID, g.Name) {
			x.putPolicy(p)
		}
	}
	for _, id := range []string{job.ID, job.ParentID} {
		if id != "" && x.Job(job.Namespace, id) == nil && !x.hasChildren(job.Namespace, id) {
			x.dropPolicies(job.Namespace, id, nil)
		}
	}
}

// deriveClosed creates or removes a namespace's derived policy, depending on whether the namespace is set to be closed.
func (x *tx) deriveClosed(n *tenancy.Namespace) error {
	if !n.Closed {
		x.Delete(policy.Closed(n.Name))
		return nil
	}
	x.putPolicy(policy.Closed(n.Name))
	return RequireNetwork(&x.Snapshot, "a closed namespace")
}

// dropNamespacePolicies prepares the deletion of a namespace that has no jobs.
func (x *tx) dropNamespacePolicies(name string) error {
	x.Delete(policy.Closed(name))
	for p := range x.NetworkPolicies(state.Range{Namespace: name}) {
		return model.Errorf(model.CodeConflict,
			"namespace %q has network policies, such as %q: delete them first (steppe network policy list -namespace %[1]s)", name, p.Name)
	}
	return nil
}

// PoliciesError returns the error for turning off the cluster's network while policies exist. It lists some of the policies, one per line.
func PoliciesError(some []string) error {
	const text = "the network stays on while there are network policies: remove them first (steppe network policy list -namespace '*')"
	return model.Errorf(model.CodeConflict, "%s", strings.Join(append([]string{text}, some...), "\n  "))
}

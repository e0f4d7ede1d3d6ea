package admit

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/netpolicy"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/reach"
)

func (h *Handlers) policyPut(ctx context.Context, r *msg.NetworkPolicyPutRequest) (*msg.NetworkPolicyPutResponse, error) {
	p := r.Policy
	p.Namespace = r.RequestNamespace()
	if err := p.Validate(); err != nil {
		return nil, err
	}
	out, err := h.write(ctx, r.RequestID, &fsm.PutNetworkPolicy{Policy: p})
	if err != nil {
		return nil, err
	}
	warnings := netpolicy.NewView(ctx, h.cfg.Store.Snapshot()).Status(&p).Warnings
	return &msg.NetworkPolicyPutResponse{WriteMeta: *out, Warnings: warnings}, nil
}

func (h *Handlers) policyDelete(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	return h.write(ctx, r.RequestID, &fsm.DeleteNetworkPolicy{Namespace: r.RequestNamespace(), Name: r.Name})
}

// checkPolicies refuses a network_policy block that could not be enforced. The state machine checks that the network
// is on.
func checkPolicies(job *model.Job) error {
	for _, g := range job.TaskGroups {
		p := policy.OfGroup(job.Namespace, job.ID, g)
		if p == nil {
			continue
		}
		if job.ID == policy.Any {
			return model.Errorf(model.CodeInvalid, "a job with a network_policy block cannot have the id %q, which stands for all jobs: rename it", job.ID)
		}
		if why, _ := reach.Outside(g); why != "" {
			return model.Errorf(model.CodeInvalid, `the network_policy block of group %q cannot be enforced, because %s: `+
				`give the group network { mode = "bridge" } and its tasks no network_mode, or remove the block`, g.Name, why)
		}
		if err := p.Validate(); err != nil {
			return err
		}
	}
	return nil
}

// checkNetworks refuses Compose networks that nothing would keep apart. A project with only its default network is closed as soon as that is possible.
func checkNetworks(snap *state.Snapshot, job *model.Job) error {
	if job.Meta[reach.MetaInternal] == "true" {
		if err := fsm.RequireNetwork(snap, "an internal network"); err != nil {
			return err
		}
		return fsm.RequireNewest(snap)
	}
	if own := job.Meta[reach.MetaNetworks]; own != "" && own != append(job.SearchDomains(), "")[0] && snap.MeshConfig().InUse() {
		return fsm.RequireNewest(snap)
	}
	return nil
}

// namedPolicies limits how many policies an error message lists.
const namedPolicies = 3

// keepNetwork refuses to turn off the cluster's network while network policies exist. The state machine checks that too, but
// cannot know which policies the caller may see named in the error.
func keepNetwork(ctx context.Context, snap *state.Snapshot) error {
	for job := range snap.Jobs(state.Range{}) {
		if job.Meta[reach.MetaInternal] != "true" {
			continue
		}
		which := "a Compose service"
		if rpc.PrincipalOf(ctx).May(acl.Namespace, job.Namespace, acl.ReadJob) {
			which = fmt.Sprintf("job %q in namespace %q", job.ID, job.Namespace)
		}
		return model.Errorf(model.CodeConflict,
			"the network stays on while %s has only internal networks: apply its project without internal, or delete it", which)
	}
	if !snap.HasNetworkPolicies() {
		return nil
	}
	var some []string
	for p := range snap.NetworkPolicies(state.Range{}) {
		if len(some) < namedPolicies && rpc.PrincipalOf(ctx).May(acl.Namespace, p.Namespace, acl.ReadJob) {
			some = append(some, fmt.Sprintf("%q in namespace %q: %s", p.Name, p.Namespace, removal(snap, p)))
		}
	}
	return fsm.PoliciesError(some)
}

// removal returns instructions for removing a policy.
func removal(snap *state.Snapshot, p *policy.Policy) string {
	job := snap.Job(p.Namespace, p.Subject.Job)
	switch {
	case p.Name == policy.ClosedName:
		return "steppe namespace apply -closed=false -open=false " + p.Namespace
	case p.Derived() && job == nil && seq.Any(snap.JobsByParent(p.Namespace, p.Subject.Job), func(*model.Job) bool { return true }):
		return "it goes when the children of its job are purged"
	case !p.Derived() || job.Group(p.Subject.Group) == nil:
		return fmt.Sprintf("steppe network policy delete -namespace %s %s", p.Namespace, p.Name)
	case job.Stop:
		return fmt.Sprintf("its job is stopped, and keeps it for the next start: steppe job delete -namespace %s %s", p.Namespace, job.ID)
	}
	return "run its job without the network_policy block"
}

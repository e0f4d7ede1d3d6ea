package admit

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// WriteNamespaces writes the namespaces of a multi-object write. Call it first, because the other objects may be in them. The
// caller checks the permission.
func (h *Handlers) WriteNamespaces(ctx context.Context, r *msg.ObjectsWriteRequest) (warnings []string, err error) {
	for _, n := range r.Namespaces {
		// These writes only set labels, and must not drop the rules on containers.
		if now := h.cfg.Store.Snapshot().Namespace(n.Name); now != nil && now.Capabilities.RestrictsContainers() {
			n = new(*n)
			n.Capabilities = now.Capabilities
		}
		if _, err := h.namespaceUpsert(ctx, &msg.NamespaceUpsertRequest{Tenant: n}); err != nil {
			return nil, err
		}
		warnings = append(warnings, StoredViolations(h.cfg.Store.Snapshot(), n)...)
	}
	return warnings, nil
}

// WriteParts writes the network policies and jobs that result from a change of Kubernetes objects, one after the other. Each
// needs the same permission as it would on its own. WriteParts is meant to run on a private copy of the state, not on the live
// one.
func (h *Handlers) WriteParts(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	who, out := rpc.PrincipalOf(ctx), &msg.ObjectsWriteResponse{}
	for i := range r.Put {
		if err := h.followPause(ctx, &r.Put[i].Object); err != nil {
			return nil, err
		}
	}
	for _, purge := range r.Purge {
		purge.RequestID = ""
		if err := purge.Needs(msg.JobDeregister.Needs).Check(who, purge.RequestNamespace()); err != nil {
			return nil, err
		}
		if _, err := h.jobDeregister(ctx, &purge); err != nil {
			return nil, err
		}
	}
	for _, job := range r.Jobs {
		registered, err := h.RegisterPart(withObjects(ctx, r.Put), job)
		if err != nil {
			return nil, err
		}
		out.Jobs = append(out.Jobs, registered)
	}
	return out, h.writePolicies(ctx, r, out)
}

// RegisterPart registers one job of a change of Kubernetes objects.
func (h *Handlers) RegisterPart(ctx context.Context, r msg.JobRegisterRequest) (*msg.JobRegisterResponse, error) {
	if r.Job == nil || r.Job.Namespace == "" {
		return nil, model.Errorf(model.CodeInvalid, "a job, or its namespace, is missing")
	}
	if err := msg.JobRegister.Needs.Check(rpc.PrincipalOf(ctx), r.Job.Namespace); err != nil {
		return nil, err
	}
	r.RequestID = ""
	out, err := h.JobRegister(ctx, &r)
	if err != nil {
		return nil, model.Errorf(model.CodeOf(err), "job %q: %w", r.Job.ID, err)
	}
	return out, nil
}

// writePolicies writes the network policies. It runs after the jobs are written, to avoid false warnings that a policy's jobs are missing.
func (h *Handlers) writePolicies(ctx context.Context, r *msg.ObjectsWriteRequest, out *msg.ObjectsWriteResponse) error {
	who := rpc.PrincipalOf(ctx)
	if len(r.Policies)+len(r.DeletePolicies) > 0 && h.deploysPreview(who) {
		out.Warnings = append(out.Warnings, "the network policies are left out, because they could open the preview's namespace")
		return nil
	}
	for _, p := range r.Policies {
		put := &msg.NetworkPolicyPutRequest{WriteOptions: msg.WriteOptions{Namespace: p.Namespace}, Policy: p}
		if err := msg.NetworkPolicyPut.Needs.Check(who, put.RequestNamespace()); err != nil {
			return err
		}
		written, err := h.policyPut(ctx, put)
		if err != nil {
			return err
		}
		for _, text := range written.Warnings {
			out.Warnings = append(out.Warnings, fmt.Sprintf("network policy %s: %s", p.Name, text))
		}
	}
	for _, name := range r.DeletePolicies {
		name.RequestID = ""
		if err := msg.NetworkPolicyDelete.Needs.Check(who, name.RequestNamespace()); err != nil {
			return err
		}
		if h.cfg.Store.Snapshot().NetworkPolicy(name.RequestNamespace(), name.Name) == nil { // purging its job may already have deleted the policy
			continue
		}
		if _, err := h.policyDelete(ctx, &name); err != nil {
			return err
		}
	}
	return nil
}

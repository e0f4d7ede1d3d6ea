package whatif

import (
	"cmp"
	"context"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/tenancy"
)

// maxChecked limits the total number of namespaces, purges and jobs in one check request.
const maxChecked = 5000

// jobCheck reports which of several jobs would be refused. They are registered in order in a private copy of the state, so each
// is checked against the quota and ports that the earlier ones leave. Nothing is scheduled.
func (h *Handlers) jobCheck(ctx context.Context, r *msg.JobCheckRequest) (*msg.JobCheckResponse, error) {
	if n := len(r.Namespaces) + len(r.Purge) + len(r.Jobs); n > maxChecked {
		return nil, model.Errorf(model.CodeInvalid, "the request has %d changes to check; at most %d are allowed", n, maxChecked)
	}
	w, err := h.world(ctx, false)
	if err != nil {
		return nil, err
	}
	defer w.Close()
	resp := &msg.JobCheckResponse{WriteMeta: msg.WriteMeta{Index: w.Store.Snapshot().Index()}}
	admit := h.cfg.Admit(w)
	if err := prepareCheck(ctx, w, admit, r); err != nil {
		return nil, err
	}
	needs := msg.JobRegister.Needs
	if r.DryRun {
		needs = msg.JobCheck.Needs
	}
	for i, register := range r.Jobs {
		if register == nil || register.Job == nil {
			return nil, model.Errorf(model.CodeInvalid, "missing job to check")
		}
		err := needs.Check(rpc.PrincipalOf(ctx), cmp.Or(register.Job.Namespace, model.DefaultNamespace))
		if err == nil {
			_, err = msg.JobRegister.Call(ctx, admit, register)
		}
		if err == nil {
			err = h.checkSignatures(ctx, registeredJob(w.Store.Snapshot(), register.Job))
		}
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		if err != nil {
			resp.Refused = append(resp.Refused, &msg.RefusedJob{Position: i, Reason: err.Error()})
		}
	}
	return resp, nil
}

// prepareCheck creates the namespaces and purges the jobs that the request lists, in the private copy of the state on which the
// new jobs are then checked.
func prepareCheck(ctx context.Context, w *World, admit rpc.Caller, r *msg.JobCheckRequest) error {
	for _, name := range r.Namespaces {
		if w.Store.Snapshot().Namespace(name) != nil {
			continue
		}
		if _, err := msg.NamespaceUpsert.Call(ctx, admit, &msg.NamespaceUpsertRequest{Tenant: &tenancy.Namespace{Name: name}}); err != nil {
			return err
		}
	}
	for _, id := range r.Purge {
		// Without this check, the capacity freed by a purge would reveal a job that the caller may not see.
		if err := rpc.Can(acl.Namespace, acl.ListJobs, acl.ReadJob).Check(rpc.PrincipalOf(ctx), cmp.Or(id.Namespace, model.DefaultNamespace)); err != nil {
			return err
		}
		_, err := msg.JobDeregister.Call(ctx, admit,
			&msg.JobDeregisterRequest{WriteOptions: msg.WriteOptions{Namespace: id.Namespace}, JobID: id.ID, Purge: true})
		if err != nil && model.CodeOf(err) != model.CodeNotFound {
			return err
		}
	}
	return nil
}

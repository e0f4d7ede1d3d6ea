// Package objects writes Kubernetes objects on the leader. Each change is committed in one log entry, together with the jobs,
// variables and policies that it affects. `steppe apply` and the undoing of deletions use the same path, since they can involve
// all of these.
//
// Contract and invariants:
//
//   - Every part of a change passes the admission and needs the permission that it would by itself. The parts are
//     rehearsed on a fork of the state, and the commands that succeeded there become the steps of one command.
//   - No object is kept as a variable. MigrationTask moves those that older releases stored so.
package objects

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/admit"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/usage"
)

// Config is what Handlers needs.
type Config struct {
	Store   *state.Store
	Host    admit.Proposer
	Secrets *secrets.Handlers
	// Admission is the server's admission configuration. Its Store and Proposer are replaced for each rehearsal (a dry run on a
	// fork of the state).
	Admission admit.Config
	Now       func() time.Time
	// Front returns the Kubernetes API layer. It may be nil in tests that use neither custom resources nor workloads that wait
	// for other objects.
	Front func() Front
	// CheckSignatures, if set, refuses a job whose images are known to be unsigned.
	CheckSignatures func(context.Context, *model.Job) error
	// Derive, if set, adds an app's settings to a release of its files, and then writes that.
	Derive func(context.Context, *msg.ObjectsWriteRequest, msg.ObjectsWriter) (*msg.ObjectsWriteResponse, error)
	// KeepData, if set, fills in a release's Kept and returns notes on that, or refuses the release.
	KeepData func(context.Context, *releases.Change) (notes []string, err error)
	// Caller reaches this server's other handlers, and Answers has the ingress's counts for a route. Only releases need them.
	Caller  rpc.Caller
	Answers func(*routing.Entry) []usage.Answers
	// Base is set if Store is a fork whose writes are committed together later. It is the index at which the fork began, because
	// the later ones will mean other entries in the real log.
	Base uint64
}

// Handlers answers the calls of this package.
type Handlers struct {
	cfg   Config
	turns keylock.Set[string]
	// driven has the namespaces in which a step of a release waits for the turn.
	driven sync.Map
	probes probes
	driver *operations.Driver
}

// New makes the handlers.
func New(cfg Config) *Handlers {
	return &Handlers{cfg: cfg, turns: keylock.Set[string]{Sharers: maxSharers}, probes: newProbes(cfg)}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.ObjectsWrite, h.Write)
	rpc.Handle(srv, msg.ObjectsIndex, h.index)
	rpc.Handle(srv, msg.Rollback, h.rollback)
	rpc.Handle(srv, msg.AppDelete, h.deleteApp)
	rpc.Handle(srv, msg.TrashUndo, h.undo)
	rpc.Handle(srv, msg.TrashErase, h.erase)
}

func (h *Handlers) index(ctx context.Context, _ *msg.Empty) (*msg.WriteMeta, error) {
	_, err := h.cfg.Host.ReadIndex(ctx)
	return &msg.WriteMeta{Index: h.cfg.Store.Snapshot().Index()}, err
}

// Write answers msg.ObjectsWrite.
func (h *Handlers) Write(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	if err := authorize(rpc.PrincipalOf(ctx), r); err != nil {
		return nil, err
	}
	out, err := h.writeKeeping(ctx, r)
	if err != nil || !r.DryRun || h.cfg.CheckSignatures == nil {
		return out, err
	}
	for _, part := range r.Jobs { // after the turn, which must not wait for registries
		job := part.Job.Copy()
		job.Canonicalize()
		if err := h.cfg.CheckSignatures(ctx, job); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// derive comes before the turn, because it may wait for registries. A retry needs only the first answer.
func (h *Handlers) derive(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	if !r.Plan || r.Release == nil || h.cfg.Derive == nil || r.RequestID != "" && h.cfg.Store.Snapshot().Request(r.RequestID) != nil {
		return h.route(ctx, r)
	}
	return h.cfg.Derive(ctx, r, h.route)
}

func (h *Handlers) route(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	switch {
	case r.Plan && h.cfg.Front != nil, len(r.Custom) > 0:
		return h.writePlan(ctx, r)
	case len(r.Put) == 1 && r.Put[0].Object.Key.IsLease(): // it bears on nothing else, and must not wait
		if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
			return nil, err
		}
		return h.write(ctx, h.cfg.Store.Snapshot(), r, nil)
	case isIndependent(h.cfg.Store.Snapshot(), r):
		return h.writeIndependent(ctx, r)
	}
	return h.writeInTurn(ctx, r)
}

func (h *Handlers) writeInTurn(ctx context.Context, r *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
	snap, end, err := h.begin(ctx, namespacesOf(r)...)
	if err != nil {
		return nil, err
	}
	defer end()
	out, err := h.write(ctx, snap, new(*r), nil) // pass a copy: write adds to the request, and a retry needs the original
	if err != nil || out.Stale {
		return out, err
	}
	for _, b := range r.Bases {
		if rpc.PrincipalOf(ctx).May(acl.Namespace, b.Namespace, acl.ReadJob) {
			out.Bases = append(out.Bases, h.cfg.Store.Snapshot().ObjectBasis(b.Namespace))
		}
	}
	return out, nil
}

// write makes a change. target is the release that a rollback returns to, or nil. The caller holds the turn lock, unless the
// write is independent.
func (h *Handlers) write(ctx context.Context, snap *state.Snapshot, r *msg.ObjectsWriteRequest, target *apps.Record) (*msg.ObjectsWriteResponse, error) {
	if done := snap.Request(r.RequestID); done != nil && r.RequestID != "" {
		if kind := fsm.Kind(done.Kind); kind != fsm.KindWriteObjects && kind != fsm.KindDeleteObjects {
			return nil, model.Errorf(model.CodeConflict, "request id %q was used by another command", r.RequestID)
		}
		out := &msg.ObjectsWriteResponse{}
		for range r.Jobs {
			out.Jobs = append(out.Jobs, &msg.JobRegisterResponse{})
		}
		return h.commit(ctx, fsm.Command{Kind: fsm.Kind(done.Kind), RequestID: r.RequestID}, r.Release, out)
	}
	stores := slices.ContainsFunc(r.Variables, func(v msg.VariableRequest) bool { return len(v.Items) > 0 })
	adds := len(r.Delete) == 0 && r.Op != "delete" && (stores || r.App != nil || len(r.Jobs)+len(r.Policies)+len(r.Namespaces) > 0)
	if err := h.expand(ctx, snap, r); err != nil {
		return nil, err
	}
	write, out, err := h.rehearseRelease(ctx, snap, r, target)
	if err != nil {
		return nil, err
	}
	if !out.Stale {
		err = h.checkRoom(r, write)
	}
	if err != nil || out.Stale || r.DryRun || len(write.Steps)+len(write.Put)+len(write.Delete)+len(write.Pods) == 0 {
		return out, err
	}
	cmd, err := fsm.NewCommand(write)
	if err != nil {
		return nil, err
	}
	cmd.RequestID = r.RequestID
	if adds {
		cmd.Kind = fsm.KindWriteObjects // a server with a full disk rejects commands of this kind
	}
	return h.commit(ctx, cmd, r.Release, out)
}

// checkRoom rejects a write whose objects and variables would exceed a storage limit.
func (h *Handlers) checkRoom(r *msg.ObjectsWriteRequest, write *fsm.WriteObjects) error {
	var namespaces []string
	for i := range write.Put {
		namespaces = append(namespaces, write.Put[i].Key.Namespace)
	}
	if r.App != nil {
		namespaces = append(namespaces, r.App.Namespace)
	}
	for i := range r.Variables {
		namespaces = append(namespaces, r.Variables[i].RequestNamespace())
	}
	return proposal.Writer{Store: h.cfg.Store}.CheckRoom(write, namespaces...)
}

// commit proposes a command that has passed its dry run, and completes the response.
func (h *Handlers) commit(ctx context.Context, cmd fsm.Command, intent *apps.Intent, out *msg.ObjectsWriteResponse) (*msg.ObjectsWriteResponse, error) {
	outcomes, err := h.cfg.Host.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	result, ok := outcomes[0].Value.(*fsm.ObjectsResult)
	if !ok || result.Stale {
		// Another command changed the state after the dry run. The retry's dry run will report the reason, without revealing
		// names that the caller may not read.
		return &msg.ObjectsWriteResponse{WriteMeta: msg.WriteMeta{Index: outcomes[0].Index}, Stale: true}, nil
	}
	out.Index = outcomes[0].Index
	if result.Release != nil && intent != nil {
		if out.Release = h.begun(intent, result.Release); out.Release.Status != apps.Starting {
			for _, answer := range out.Jobs { // the rehearsal's evaluations do not exist yet
				*answer = msg.JobRegisterResponse{WriteMeta: out.WriteMeta, Warnings: answer.Warnings, Notes: answer.Notes}
			}
			return out, nil
		}
	}
	registered := result.Jobs[max(0, len(result.Jobs)-len(out.Jobs)):] // skip the results of purges, which come first
	for i, job := range registered {
		answer := out.Jobs[i]
		answer.Index, answer.JobModifyIndex = out.Index, job.JobModifyIndex
		answer.EvalID, answer.EvalCreateIndex = job.EvalID, job.EvalCreateIndex
	}
	return out, nil
}

// countParts returns how many things a request writes or deletes.
func countParts(r *msg.ObjectsWriteRequest) int {
	parts := len(r.Put) + len(r.Delete) + len(r.Variables) + len(r.Namespaces) + len(r.Jobs) + len(r.Purge) + len(r.Policies) + len(r.DeletePolicies)
	if r.Set != nil || r.Release != nil || r.App != nil {
		parts++
	}
	return parts + len(r.Pods) + len(r.Custom)
}

// authorize checks the caller's permissions for the objects, and for anything that a "stale" response would reveal. The rest of
// the request is authorized during the dry run.
func authorize(who *acl.Principal, r *msg.ObjectsWriteRequest) error {
	if countParts(r) == 0 {
		return cmp.Or(msg.JobRegister.Needs.Check(who, r.RequestNamespace()), error(model.Errorf(model.CodeInvalid, "the request has nothing to write")))
	}
	var refusal error
	if r.Release != nil {
		refusal = msg.JobRegister.Needs.Check(who, r.Release.Namespace)
	}
	if r.App != nil && who.App != "" && who.App != r.App.Name {
		refusal = model.Errorf(model.CodeDenied, "Permission denied: this repository may change only the app %q", who.App)
	}
	written := map[string]bool{}
	for i := range r.Put {
		key := r.Put[i].Object.Key
		refusal, written[key.Namespace] = cmp.Or(refusal, msg.CheckObject(who, key, acl.Write)), true
	}
	for _, ref := range r.Delete {
		refusal, written[ref.Key.Namespace] = cmp.Or(refusal, msg.CheckObject(who, ref.Key, acl.Destroy)), true
		if ref.Volume != "" {
			refusal = cmp.Or(refusal, msg.VolumeDelete.Needs.Check(who, ref.Key.Namespace))
		}
	}
	for _, e := range r.Pods {
		refusal = cmp.Or(refusal, checkPodEdit(who, e))
	}
	for i := range r.Variables { // variables are authorized when encrypted, before any comparison
		written[r.Variables[i].RequestNamespace()] = true
	}
	for i := range r.Jobs {
		if job := r.Jobs[i].Job; job != nil {
			refusal, written[job.Namespace] = cmp.Or(refusal, msg.JobRegister.Needs.Check(who, job.Namespace)), true
		}
	}
	if len(r.Namespaces) > 0 && !who.Management {
		refusal = rpc.Denied(who, "a management token")
	}
	for _, b := range r.Bases {
		if !written[b.Namespace] {
			refusal = cmp.Or(refusal, msg.JobGet.Needs.Check(who, b.Namespace))
		}
	}
	return refusal
}

// row returns the object that an ObjectPut would store, or nil if that would change nothing.
func (h *Handlers) row(ctx context.Context, snap *state.Snapshot, put *msg.ObjectPut) (*kube.Object, error) {
	next, old := put.Object, snap.Object(put.Object.Key)
	if len(next.Manifest) > kube.MaxObjectBytes {
		return nil, model.Errorf(model.CodeInvalid, "%s %q has %d bytes, and the limit is %d",
			next.Key.Kind, next.Key.Name, len(next.Manifest), kube.MaxObjectBytes)
	}
	if put.Overwrite && old != nil && old.Ending != nil {
		return nil, model.Errorf(model.CodeConflict, "the Pod %q is terminating: apply it again when it is gone", old.Key.Name)
	}
	if put.Overwrite {
		if err := checkManifest(&next); err != nil {
			return nil, model.Errorf(model.CodeInvalid, "%s %q: %w", next.Key.Kind, next.Key.Name, err)
		}
	}
	next.UID, next.CreateIndex = cmp.Or(next.UID, proposal.RandomID()), 0
	if put.Overwrite && old != nil {
		if kube.SameManifest(old.Manifest, next.Manifest) && old.Job == next.Job && maps.Equal(old.Memo, next.Memo) && old.Waiting == next.Waiting {
			return nil, nil
		}
		if next.Job != old.Job && (len(old.Owners) > 0 || old.DeleteTime != 0) { // the garbage collector would purge the newly named job
			if err := msg.CheckObject(rpc.PrincipalOf(ctx), next.Key, acl.Destroy); err != nil {
				return nil, err
			}
		}
		next.ModifyIndex, next.DeleteTime, next.Status = old.ModifyIndex, old.DeleteTime, old.Status
		next.Managers, next.Owners, next.Finalizers, next.Sealed = old.Managers, old.Owners, old.Finalizers, old.Sealed
	} else if put.Overwrite {
		next.ModifyIndex = 0
	}
	if err := markDeletion(rpc.PrincipalOf(ctx), snap, &next); err != nil {
		return nil, err
	}
	next.Ceiling = ceilingOf(rpc.PrincipalOf(ctx), snap, put)
	if put.LastApplied != "" {
		seal, err := h.cfg.Secrets.Sealer(ctx)
		if err != nil {
			return nil, err
		}
		next.Sealed = seal(next.Key.String(), put.LastApplied)
	}
	if err := next.Follow(old); err != nil {
		return nil, model.Errorf(model.CodeInvalid, "%s %q: %w", next.Key.Kind, next.Key.Name, err)
	}
	return &next, nil
}

package admit

import (
	"cmp"
	"context"
	"maps"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// nodePoolUpsert creates or changes a node pool.
func (h *Handlers) nodePoolUpsert(ctx context.Context, r *msg.NodePoolUpsertRequest) (*msg.WriteMeta, error) {
	if r.Pool == nil {
		return nil, model.Errorf(model.CodeInvalid, "missing node pool")
	}
	if err := tenancy.ValidatePool(r.Pool); err != nil {
		return nil, err
	}
	return h.write(ctx, r.RequestID, &fsm.UpsertNodePool{Pool: r.Pool})
}

func (h *Handlers) nodePoolDelete(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	return h.write(ctx, r.RequestID, &fsm.DeleteNodePool{Name: r.Name})
}

// namespaceApply is like namespaceUpsert, but keeps the Pod Security labels that the applied file does not mention. They are
// usually set with kubectl, and applying the same file again must not remove them.
func (h *Handlers) namespaceApply(ctx context.Context, r *msg.NamespaceUpsertRequest) (*msg.WriteMeta, error) {
	kept := map[string]string{}
	if r.Tenant != nil {
		if now := h.cfg.Store.Snapshot().Namespace(r.Tenant.Name); now != nil {
			if now.Capabilities.RestrictsContent() && !r.Tenant.Capabilities.RestrictsContent() && !r.DropRules {
				return nil, model.Errorf(model.CodeConflict, "this would remove the rules of namespace %q on hosts, registries, backends, exports and root, "+
					"which some clients do not know: send them too, or add ?drop_rules=true to remove them", now.Name)
			}
			if now.Capabilities.RestrictsContainers() && !r.Tenant.Capabilities.RestrictsContainers() && !r.DropContainerRules {
				return nil, model.Errorf(model.CodeConflict, "this would remove the rules of namespace %q on containers, such as signed_images, "+
					"which some clients do not know: send them too, or add ?drop_container_rules=true to remove them", now.Name)
			}
			maps.Copy(kept, now.Meta)
		}
	}
	maps.DeleteFunc(kept, func(key, _ string) bool { return !strings.HasPrefix(key, tenancy.PodSecurityPrefix) })
	if len(kept) > 0 {
		maps.Copy(kept, r.Tenant.Meta)
		r = &msg.NamespaceUpsertRequest{WriteOptions: r.WriteOptions, Tenant: new(*r.Tenant)}
		r.Tenant.Meta = kept
	}
	return h.namespaceUpsert(ctx, r)
}

// namespaceUpsert creates or changes a namespace.
func (h *Handlers) namespaceUpsert(ctx context.Context, r *msg.NamespaceUpsertRequest) (*msg.WriteMeta, error) {
	if r.Tenant == nil {
		return nil, model.Errorf(model.CodeInvalid, "missing namespace")
	}
	if err := r.Tenant.Validate(); err != nil {
		return nil, err
	}
	next := *r.Tenant
	if h.cfg.Store.Snapshot().Boundaries() == nil { // it is open until the upgrade is finished, which then writes that
		next.Open = false
	}
	return h.write(ctx, r.RequestID, &fsm.UpsertNamespace{Namespace: &next})
}

// quotaUpsert creates or changes a quota. A limit that names no region is for this one.
func (h *Handlers) quotaUpsert(ctx context.Context, r *msg.QuotaUpsertRequest) (*msg.WriteMeta, error) {
	if r.Quota == nil {
		return nil, model.Errorf(model.CodeInvalid, "missing quota")
	}
	if h.cfg.Store.Snapshot().Quota(r.Quota.Name).LimitsStored() && !r.Quota.LimitsStored() && !r.DropLimits {
		return nil, model.Errorf(model.CodeConflict, "this would remove the limits of quota %q on objects, variables and volumes, "+
			"which some clients do not know: send them too, or add ?drop_limits=true to remove them", r.Quota.Name)
	}
	quota := *r.Quota
	quota.Limits = nil
	for _, l := range r.Quota.Limits {
		if l != nil && l.Region == "" {
			l = &tenancy.Limit{Region: h.cfg.Region, RegionLimit: l.RegionLimit}
		}
		quota.Limits = append(quota.Limits, l)
	}
	if err := quota.Validate(h.cfg.Region); err != nil {
		return nil, err
	}
	return h.write(ctx, r.RequestID, &fsm.UpsertQuota{Quota: &quota})
}

func (h *Handlers) quotaDelete(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	return h.write(ctx, r.RequestID, &fsm.DeleteQuota{Name: r.Name})
}

// checkPlace refuses a job whose namespace or node pool does not exist, and a new one that would keep its namespace from
// ending. The state machine enforces their rules when it applies the job.
func checkPlace(snap *state.Snapshot, job *model.Job) error {
	if snap.Namespace(job.Namespace) == nil {
		return model.Errorf(model.CodeInvalid, "job %q is in nonexistent namespace %q", job.ID, job.Namespace)
	}
	if o := snap.Object(kube.Key{Kind: "Namespace", Name: job.Namespace}); o != nil && o.DeleteTime != 0 && snap.Job(job.Namespace, job.ID) == nil {
		return model.Errorf(model.CodeInvalid, "namespace %q is being deleted, and takes no new job: kubectl describe namespace %[1]s says what it waits for",
			job.Namespace)
	}
	if snap.NodePool(job.NodePool) == nil {
		return model.Errorf(model.CodeInvalid, "job %q is in nonexistent node pool %q", job.ID, job.NodePool)
	}
	return nil
}

// defaultPool gives a job that names no node pool the default one of its namespace.
func defaultPool(snap *state.Snapshot, job *model.Job) {
	namespace := cmp.Or(job.Namespace, model.DefaultNamespace)
	if ns := snap.Namespace(namespace); ns != nil && job.NodePool == "" {
		job.NodePool = ns.Pool()
	}
}

// oversubscribes tells whether tasks of a job may use memory beyond what they reserve.
func oversubscribes(snap *state.Snapshot, job *model.Job) bool {
	o := tenancy.Overrides(snap.Namespace(job.Namespace), snap.NodePool(job.NodePool))
	if o != nil && o.MemoryOversubscriptionEnabled != nil {
		return *o.MemoryOversubscriptionEnabled
	}
	return snap.SchedulerConfig().MemoryOversubscriptionEnabled
}

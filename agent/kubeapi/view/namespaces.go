package view

import (
	"slices"

	authenticationv1 "k8s.io/api/authentication/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// tenant returns a namespace, or nil. kube-system and its like are shown before they are created.
func (r *Reader) tenant(name string) *tenancy.Namespace {
	ns := r.snap.Namespace(name)
	if ns == nil && r.cfg.Authority != nil && slices.Contains(kube.SystemNamespaces, name) {
		return &tenancy.Namespace{Name: name, CreateIndex: state.SeedIndex, ModifyIndex: state.SeedIndex}
	}
	return ns
}

// uidIn returns the UID of an object that a namespace has without storing it. Those of the system's namespaces do not change when
// these are created, and differ between clusters, because programs take that of kube-system for the cluster's ID.
func (r *Reader) uidIn(ns *tenancy.Namespace, kind string) types.UID {
	if cluster := r.snap.ClusterMetadata(); cluster != nil && slices.Contains(kube.SystemNamespaces, ns.Name) {
		return uidOf(kind, ns.Name, cluster.ClusterID)
	}
	return uidOf(kind, ns.Name, ns.CreateIndex)
}

// perNamespace describes how to derive the objects of a kind that has exactly one object per namespace. nameOf returns that object's name.
func perNamespace(get getter, nameOf func(namespace string) Name) source {
	return source{
		tables: []state.Table{state.TableNamespaces, state.TableConfig},
		get:    get,
		derived: func(r *Reader, q Query, names *nameSet) {
			*names = append(*names, seq.Map(kube.SystemNamespaces, nameOf)...)
			for ns := range r.snap.Namespaces(state.Range{Prefix: q.Namespace}) {
				*names = append(*names, nameOf(ns.Name))
			}
		},
		touched: func(e *entry, names *nameSet) {
			for ns := range changed[tenancy.Namespace](e, state.TableNamespaces) {
				*names = append(*names, nameOf(ns.Name))
			}
		},
	}
}

func namespaceSource() source {
	return perNamespace((*Reader).namespace, func(namespace string) Name { return Name{Name: namespace} })
}

func (r *Reader) namespace(res *kinds.Resource, name Name) (kinds.Object, error) {
	ns := r.tenant(name.Name)
	if ns == nil {
		return nil, nil
	}
	o, err := r.stored(res, name)
	if o == nil {
		o = made(res, name, r.uidIn(ns, res.Kind), 0, ns.ModifyIndex)
	}
	dependsOn(o, ns.ModifyIndex)
	o.SetLabels(with(validLabels(ns.Meta), corev1.LabelMetadataName, ns.Name))
	o.(*corev1.Namespace).Status = corev1.NamespaceStatus{Phase: choose(o.GetDeletionTimestamp() == nil, corev1.NamespaceActive, corev1.NamespaceTerminating)}
	if row := r.snap.Object(res.Key("", name.Name)); row != nil && row.Waiting != "" {
		o.(*corev1.Namespace).Status.Conditions = []corev1.NamespaceCondition{{
			Type: corev1.NamespaceFinalizersRemaining, Status: corev1.ConditionTrue, Reason: "SomeFinalizersRemain",
			Message: row.Waiting, LastTransitionTime: at(row.DeleteTime),
		}, {
			Type: corev1.NamespaceDeletionContentFailure, Status: corev1.ConditionFalse, Reason: "ContentDeleted",
			Message: "its objects are deleted as their finalizers allow", LastTransitionTime: at(row.DeleteTime),
		}}
	}
	return o, err
}

func accountSource() source {
	return perNamespace((*Reader).account, func(namespace string) Name { return Name{namespace, kube.DefaultAccount} })
}

func (r *Reader) account(res *kinds.Resource, name Name) (kinds.Object, error) {
	o, err := r.stored(res, name)
	if ns := r.tenant(name.Namespace); o == nil && ns != nil && name.Name == kube.DefaultAccount {
		o = made(res, name, r.uidIn(ns, res.Kind), 0, ns.CreateIndex)
	}
	return o, err
}

// AccountDetails returns the UID of a token's account, and what else a review says about the token.
func (r *Reader) AccountDetails(a *acl.Account) (uid string, extra map[string]authenticationv1.ExtraValue) {
	add := func(key, value string) {
		seq.Put(&extra, "authentication.kubernetes.io/"+key, authenticationv1.ExtraValue{value})
	}
	add("credential-id", "JTI="+a.TokenID)
	if alloc := r.snap.Alloc(a.AllocID); alloc != nil {
		add("node-name", r.hostOf(alloc).name)
		add("node-uid", alloc.NodeID)
		add("pod-name", r.origin(alloc).podName(alloc))
		add("pod-uid", string(r.origin(alloc).podUID(alloc)))
	}
	if account, _ := r.account(kinds.Lookup("", "ServiceAccount"), Name{a.Namespace, a.Name}); account != nil {
		uid = string(account.GetUID())
	}
	return uid, extra
}

package view

import (
	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/tenancy"
)

// defaultAccount is the ServiceAccount that every namespace has.
const defaultAccount = "default"

// perNamespace describes how to derive the objects of a kind that has exactly one object per namespace. nameOf returns that object's name.
func perNamespace(get getter, nameOf func(namespace string) Name) source {
	return source{
		tables: []state.Table{state.TableNamespaces},
		get:    get,
		derived: func(r *Reader, q Query, names *nameSet) {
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
	ns := r.snap.Namespace(name.Name)
	if ns == nil {
		return nil, nil
	}
	o, err := r.stored(res, name)
	if o == nil {
		o = made(res, name, uidOf(res.Kind, ns.Name, ns.CreateIndex), 0, ns.ModifyIndex)
	}
	dependsOn(o, ns.ModifyIndex)
	o.SetLabels(with(validLabels(ns.Meta), corev1.LabelMetadataName, ns.Name))
	o.(*corev1.Namespace).Status = corev1.NamespaceStatus{Phase: choose(o.GetDeletionTimestamp() == nil, corev1.NamespaceActive, corev1.NamespaceTerminating)}
	if row := r.snap.Object(res.Key("", name.Name)); row != nil && row.Waiting != "" {
		o.(*corev1.Namespace).Status.Conditions = []corev1.NamespaceCondition{{
			Type: corev1.NamespaceFinalizersRemaining, Status: corev1.ConditionTrue, Reason: "SomeFinalizersRemain",
			Message: row.Waiting, LastTransitionTime: at(row.DeleteTime),
		}}
	}
	return o, err
}

func accountSource() source {
	return perNamespace((*Reader).account, func(namespace string) Name { return Name{namespace, defaultAccount} })
}

func (r *Reader) account(res *kinds.Resource, name Name) (kinds.Object, error) {
	o, err := r.stored(res, name)
	if ns := r.snap.Namespace(name.Namespace); o == nil && ns != nil && name.Name == defaultAccount {
		o = made(res, name, uidOf(res.Kind, ns.Name, ns.CreateIndex), 0, ns.CreateIndex)
	}
	return o, err
}

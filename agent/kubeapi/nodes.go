package kubeapi

import (
	"maps"
	"reflect"

	corev1 "k8s.io/api/core/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// saveNode cordons or uncordons a node. No other field of a Node can be written.
func (q *request) saveNode(next, current *corev1.Node) (kinds.Object, error) {
	switch {
	case !maps.Equal(next.Labels, current.Labels), !maps.Equal(next.Annotations, current.Annotations):
		return nil, translate.Refusal{{Field: "metadata", Text: "a node's labels are its meta, and it has no annotations: use steppe node meta apply"}}
	case !reflect.DeepEqual(next.Spec.Taints, current.Spec.Taints):
		return nil, translate.Refusal{{Field: "spec.taints", Text: "nodes have no taints: node pools set nodes aside"}}
	}
	if next.Spec.Unschedulable == current.Spec.Unschedulable || q.dryRun {
		current.Spec.Unschedulable = next.Spec.Unschedulable
		return current, nil
	}
	change := &msg.NodeEligibilityRequest{WriteOptions: q.writeOptions(), NodeID: q.viewOf(q.snap).Node(q.name).ID, Eligibility: model.NodeEligible}
	if next.Spec.Unschedulable {
		change.Eligibility = model.NodeIneligible
	}
	out, err := msg.NodeEligibility.Call(q.ctx, q.cfg.Servers, change)
	if err == nil {
		err = q.reach(out.Index)
	}
	if err != nil {
		return nil, err
	}
	return q.viewOf(q.snap).Get(q.res, q.viewName())
}

package kubeapi

import (
	"cmp"
	"encoding/json"

	networkingv1 "k8s.io/api/networking/v1"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// warnOfServed names the Ingresses of another controller's class that Steppe serves, because they are older than the class.
func (q *request) warnOfServed(class *networkingv1.IngressClass) {
	if kube.IsOwnClass(class.Spec.Controller) {
		return
	}
	for row := range q.snap.ObjectsOfKind(kube.Networking, "Ingress", "") {
		var in struct {
			Metadata struct{ Annotations map[string]string }
			Spec     struct{ IngressClassName string }
		}
		_ = json.Unmarshal(row.Manifest, &in) // the converter has read it
		name := cmp.Or(in.Spec.IngressClassName, in.Metadata.Annotations["kubernetes.io/ingress.class"])
		ofClass := name == class.Name || name == "" && class.Annotations[kube.DefaultIngressClass] == "true"
		undecided := row.Memo[kube.MemoForeign] == "" && in.Metadata.Annotations[kube.PublicAnnotation] == ""
		if ofClass && undecided && msg.CheckObject(q.who(), row.Key, acl.Read) == nil {
			q.warn("Steppe serves the Ingress %s to everybody until its next change, past this controller. To end that now: "+
				"kubectl annotate -n %s ingress %[1]s %[3]s=false", row.Key.Name, row.Key.Namespace, kube.PublicAnnotation)
		}
	}
}

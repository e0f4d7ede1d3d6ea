package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	networkingv1 "k8s.io/api/networking/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// classOf returns the class that an Ingress names, and whether an annotation decides about it instead.
func classOf(ingress *kube.Object) (class string, overruled bool) {
	var m struct {
		Metadata struct{ Annotations map[string]string }
		Spec     struct{ IngressClassName string }
	}
	_ = json.Unmarshal(ingress.Manifest, &m) // the converter has read it
	return cmp.Or(m.Spec.IngressClassName, m.Metadata.Annotations["kubernetes.io/ingress.class"]), m.Metadata.Annotations[kube.PublicAnnotation] != ""
}

// defaultClass returns the class of the Ingresses that name none, or "".
func defaultClass(snap *state.Snapshot) string {
	for row := range snap.ObjectsOfKind(kube.Networking, "IngressClass", "") {
		var class networkingv1.IngressClass
		if json.Unmarshal(row.Manifest, &class) == nil && class.Annotations[kube.DefaultIngressClass] == "true" {
			return row.Key.Name
		}
	}
	return ""
}

// warnOfServed names the Ingresses of another controller's class that Steppe serves, because they are older than the class.
func (q *request) warnOfServed(class *networkingv1.IngressClass) {
	if kube.IsOwnClass(class.Spec.Controller) {
		return
	}
	if slices.Contains(q.snap.IngressSettings().ServedClasses(), class.Name) {
		q.warn("Steppe serves the Ingresses of this class to everybody, in the place of its controller: steppe ingress set -classes changes that")
		return
	}
	for row := range q.snap.ObjectsOfKind(kube.Networking, "Ingress", "") {
		name, overruled := classOf(row)
		ofClass := name == class.Name || name == "" && class.Annotations[kube.DefaultIngressClass] == "true"
		if ofClass && !overruled && row.Memo[kube.MemoForeign] == "" && msg.CheckObject(q.who(), row.Key, acl.Read) == nil {
			q.warn("Steppe serves the Ingress %s to everybody until its spec or annotations change, past this controller. To end that now: "+
				"kubectl annotate -n %s ingress %[1]s %[3]s=false", row.Key.Name, row.Key.Namespace, kube.PublicAnnotation)
		}
	}
}

// ClassTask opens and closes Ingresses as the ingress's settings come to list their class, or cease to. The leader runs it. asRoot
// gives a context all permissions.
func (f *Front) ClassTask(asRoot func(context.Context) context.Context) loop.Task {
	judged := map[*kube.Object]bool{} // under these settings
	var settingsIndex uint64
	return loop.Task{
		Run: func(ctx context.Context) error {
			c := &collector{Front: f, ctx: asRoot(ctx), snap: f.cfg.Store.Snapshot()}
			settings, before := c.snap.IngressSettings(), judged
			if settings.ModifyIndex == 0 {
				return nil
			}
			if settings.ModifyIndex != settingsIndex {
				before = nil
			}
			judged, settingsIndex = map[*kube.Object]bool{}, settings.ModifyIndex
			for row := range c.snap.ObjectsOfKind(kube.Networking, "Ingress", "") {
				if settings.Classes != nil || row.Memo[kube.MemoInPlace] != "" {
					c.isolate(row.Key, func() { judged[row] = before[row] || c.followClass(row) })
				}
			}
			return errors.Join(c.failures...)
		},
		Tables:     []state.Table{state.TableIngressSettings, state.TableObjects},
		MaxBackoff: 10 * time.Second,
		Failure:    "an Ingress cannot follow the classes of steppe ingress set",
	}
}

// followClass converts an Ingress again if the settings have changed for its class. It reports whether it need not be tried again.
func (c *collector) followClass(row *kube.Object) bool {
	class, overruled := classOf(row)
	inPlace, served := row.Memo[kube.MemoInPlace], c.snap.IngressSettings().ServedClasses()
	if class == "" {
		class = cmp.Or(inPlace, defaultClass(c.snap))
	}
	if overruled || kube.IsOwnClass(class) || slices.Contains(served, class) == (inPlace != "") {
		return true
	}
	q := c.requestFor(row.Key)
	err := q.attempt(func() error {
		if q.snap.Object(row.Key) != row { // its next version has its own turn
			return nil
		}
		next, write := *row, q.newWrite("update")
		if err := q.translate(translate.Change{Key: row.Key, Next: &next, Source: row.Manifest}, write); err != nil {
			return err
		}
		if next.Memo[kube.MemoInPlace] == inPlace {
			return nil
		}
		write.Put = append(write.Put, msg.ObjectPut{Object: next})
		return q.commit(write)
	})
	if _, refused := errors.AsType[translate.Unsupported](err); refused && inPlace == "" {
		c.cfg.Logger.Warn("an Ingress stays closed although its class is served", "object", row.Key.String(), "reason", err)
		return true
	}
	c.note(row.Key, err)
	return err == nil
}

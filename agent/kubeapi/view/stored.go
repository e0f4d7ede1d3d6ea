package view

import (
	"fmt"
	"maps"
	"time"

	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/model/kube"
)

// problemAnnotation is added to an object whose stored manifest cannot be decoded. Its value is the reason.
const problemAnnotation = "steppe.io/problem"

// authorsAnnotation is added to a role or binding. It names the tokens whose rights that passes on.
const authorsAnnotation = "steppe.io/authors"

// show decodes a stored object; the caller may modify the result. If the manifest cannot be read, the result has only metadata,
// so that the object is still listed and can be replaced or deleted.
func show(res *kinds.Resource, row *kube.Object) kinds.Object {
	o, problem := res.Show(row)
	if problem == nil {
		return o
	}
	bare := *row
	bare.Manifest = fmt.Appendf(nil, `{"apiVersion":%q,"kind":%q}`, res.APIVersion(), res.Kind)
	bare.Managers = nil
	o, err := res.Show(&bare)
	if err != nil {
		o = made(res, Name{row.Key.Namespace, row.Key.Name}, types.UID(row.UID), row.CreateTime, row.ModifyIndex)
	}
	annotate(o, problemAnnotation, problem.Error())
	return o
}

// manifest returns a stored object of a built-in kind, which the caller must not change.
func (r *Reader) manifest(row *kube.Object) kinds.Object {
	return remember(&r.manifests, row, func() kinds.Object {
		r.decoded += len(row.Manifest) + len(row.Managers)
		return show(kinds.Lookup(row.Key.Group, row.Key.Kind), row)
	})
}

// stored returns an object that has no derived fields.
func (r *Reader) stored(res *kinds.Resource, name Name) (kinds.Object, error) {
	row := r.snap.Object(res.Key(name.Namespace, name.Name))
	if row == nil {
		return nil, nil
	}
	if res.Custom != nil && res.Custom.Webhook != nil && r.cfg.Convert != nil {
		var err error
		if row, err = r.cfg.Convert(res, row); err != nil {
			return nil, err
		}
	}
	return show(res, row), nil
}

// completed returns a getter that reads a stored object, and calls complete to add its derived fields.
func completed[T kinds.Object](complete func(r *Reader, o T)) getter {
	return func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
		o, err := r.stored(res, name)
		if o != nil {
			complete(r, o.(T))
		}
		return o, err
	}
}

// made returns a new object with only its identifying metadata set, for objects that are derived from Steppe's state. created
// is in Unix nanoseconds, or 0.
func made(res *kinds.Resource, name Name, uid types.UID, created int64, index uint64) kinds.Object {
	o := res.New()
	o.SetNamespace(name.Namespace)
	o.SetName(name.Name)
	o.SetUID(uid)
	o.SetCreationTimestamp(at(created))
	o.SetResourceVersion(kinds.Version(index))
	return o
}

// dependsOn raises an object's resourceVersion to that of another row from which the object is derived.
func dependsOn(o kinds.Object, index uint64) {
	if own, _, _ := kinds.ParseVersion(o.GetResourceVersion()); index > own {
		o.SetResourceVersion(kinds.Version(index))
	}
}

// uidOf computes a stable UID for a derived object from its identifying values.
func uidOf(parts ...any) types.UID { return types.UID(kube.DerivedUID(parts...)) }

// at converts Unix nanoseconds to a Kubernetes timestamp, which has whole seconds. 0 becomes the zero time.
func at(nanos int64) metav1.Time {
	if nanos == 0 {
		return metav1.Time{}
	}
	return metav1.Unix(nanos/int64(time.Second), 0)
}

// nanos converts a Kubernetes timestamp to Unix nanoseconds.
func nanos(t time.Time) int64 {
	if t.IsZero() {
		return 0
	}
	return t.UnixNano()
}

// with returns a copy of labels or annotations that also has the given keys and values.
func with(m map[string]string, keysAndValues ...string) map[string]string {
	out := make(map[string]string, len(m)+len(keysAndValues)/2)
	maps.Copy(out, m)
	for i := 0; i < len(keysAndValues); i += 2 {
		out[keysAndValues[i]] = keysAndValues[i+1]
	}
	return out
}

func annotate(o kinds.Object, key, value string) {
	o.SetAnnotations(with(o.GetAnnotations(), key, value))
}

// validLabels returns those entries of Steppe's meta that Kubernetes allows as labels.
func validLabels(metas ...map[string]string) map[string]string {
	out := map[string]string{}
	for _, meta := range metas {
		for key, value := range meta {
			if len(content.IsLabelKey(key)) == 0 && len(content.IsLabelValue(value)) == 0 {
				out[key] = value
			}
		}
	}
	return out
}

// choose returns yes if condition is true, and otherwise no.
func choose[T any](condition bool, yes, no T) T {
	if condition {
		return yes
	}
	return no
}

package kinds

import (
	"errors"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"
	smd "sigs.k8s.io/structured-merge-diff/v7/typed"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
)

// fieldManager returns the library's implementation of server-side apply for the resource.
func (r *Resource) fieldManager(subresource string) (*managedfields.FieldManager, error) {
	if r.merger == nil {
		return nil, badRequest("the kind %s is not served", r.Kind)
	}
	if _, err := r.merger(); err != nil {
		return nil, err
	}
	s, kind := scheme{r}, r.GroupVersionKind()
	return managedfields.NewDefaultCRDFieldManager(s, s, s, s, kind, kind.GroupVersion(), subresource, nil)
}

func (r *Resource) newMerger() (managedfields.TypeConverter, error) {
	schemas := openapi.Schemas{}
	r.describe(schemas)
	return managedfields.NewTypeConverter(schemas, false)
}

// scheme tells the server-side apply field manager about the versions of one kind. It creates only unstructured objects,
// because typed ones have zero-valued fields that a manager would wrongly come to own.
type scheme struct{ *Resource }

func (s scheme) version(kind schema.GroupVersionKind) (*Resource, error) {
	for _, r := range append([]*Resource{s.Resource}, s.versions...) {
		if r.GroupVersionKind() == kind {
			return r, nil
		}
	}
	// This error makes the library forget the managers of a version that is no longer served.
	return nil, runtime.NewNotRegisteredErrForKind("kinds", kind)
}

func (s scheme) ObjectToTyped(o runtime.Object, options ...smd.ValidationOptions) (*smd.TypedValue, error) {
	r, err := s.version(o.GetObjectKind().GroupVersionKind())
	if err != nil {
		return nil, err
	}
	merger, err := r.merger()
	if err != nil {
		return nil, err
	}
	typed, err := merger.ObjectToTyped(o, options...)
	if err != nil {
		return nil, err
	}
	return inKeyOrder(typed)
}

func (scheme) TypedToObject(value *smd.TypedValue) (runtime.Object, error) {
	return managedfields.NewDeducedTypeConverter().TypedToObject(value)
}

func (s scheme) ConvertToVersion(in runtime.Object, target runtime.GroupVersioner) (runtime.Object, error) {
	from := in.GetObjectKind().GroupVersionKind()
	kind, _ := target.KindForGroupVersionKinds([]schema.GroupVersionKind{s.GroupVersionKind()})
	if kind == from {
		return in, nil
	}
	r, err := s.version(kind)
	if err != nil {
		return nil, err
	}
	out, err := r.Convert(in.(Object))
	if err != nil {
		return nil, err
	}
	return &unstructured.Unstructured{Object: treeOf(out)}, nil
}

func (scheme) Convert(_, _, _ any) error { return errors.ErrUnsupported }

func (scheme) ConvertFieldLabel(schema.GroupVersionKind, string, string) (string, string, error) {
	return "", "", errors.ErrUnsupported
}

// Default does nothing, because manifests are stored without defaults.
func (scheme) Default(runtime.Object) {}

func (scheme) New(kind schema.GroupVersionKind) (runtime.Object, error) {
	o := new(unstructured.Unstructured)
	o.SetGroupVersionKind(kind)
	return o, nil
}

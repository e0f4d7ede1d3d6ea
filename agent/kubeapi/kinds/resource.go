// Package kinds knows the form of Kubernetes objects: which resources there are, and how their objects are decoded,
// patched, validated and stored. It knows nothing of jobs or of the cluster's state.
package kinds

import (
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/managedfields"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/custom"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// Object is a pointer to a type of k8s.io/api, or an *unstructured.Unstructured for a kind that has none.
type Object interface {
	metav1.Object
	runtime.Object
}

// Role says how Steppe treats a resource's objects.
type Role uint8

// The roles, which say how Steppe treats the objects of a kind.
const (
	// Converted objects are stored, and become jobs, variables, policies or namespaces. Their status is derived.
	Converted Role = iota
	// Stored objects are kept for other programs to read.
	Stored
	// Inert objects would have an effect in Kubernetes, but Steppe only stores them.
	Inert
	// Derived objects are views of the cluster's state, and cannot be created.
	Derived
	// Review objects, such as access reviews, are not stored: creating one returns its result.
	Review
)

// Resource is one version of a kind, as the API serves it. A Resource that is built as a plain struct literal stands for a kind
// that is not served: its objects may have any fields, and their managedFields do not change.
type Resource struct {
	Group, Version, Kind   string
	Plural, Singular       string
	ShortNames, Categories []string
	Namespaced             bool
	Role                   Role
	// NoEffect is the warning that tells the user that Steppe stores objects of this kind but does not act on them.
	NoEffect string
	// Subresources are the last parts of paths such as deployments/NAME/scale.
	Subresources []string
	// Custom is set if a CustomResourceDefinition defines the resource.
	Custom *Custom

	empty    func() Object         // nil for a kind without a Go type
	declared func() *custom.Schema // unused for a kind with a Go type
	merger   func() (managedfields.TypeConverter, error)
	versions []*Resource // all served versions of the kind, if there are several
}

// Custom has what a CustomResourceDefinition says about one version.
type Custom struct {
	// Generation is that of the definition.
	Generation int64
	ListKind   string
	Columns    []Column
	// SelectableFields are further fields for field selectors, such as spec.color.
	SelectableFields []string
	// Scale is set if the resource has that subresource.
	Scale *custom.Scale
	// Webhook, if set, converts between the versions. Objects are then written in the apiVersion Storage.
	Webhook *custom.Webhook
	Storage string

	deprecation string // the warning for a write
}

// Column is an additional printer column.
type Column = custom.Column

// GroupVersionKind returns the group, version and kind of the resource's objects.
func (r *Resource) GroupVersionKind() schema.GroupVersionKind {
	return schema.GroupVersionKind{Group: r.Group, Version: r.Version, Kind: r.Kind}
}

// GroupResource returns the resource as errors name it.
func (r *Resource) GroupResource() schema.GroupResource {
	return schema.GroupResource{Group: r.Group, Resource: r.Plural}
}

// APIVersion returns the apiVersion of the resource's objects.
func (r *Resource) APIVersion() string { return strings.TrimPrefix(r.Group+"/"+r.Version, "/") }

// Key returns the key under which an object of this resource is kept in the state store.
func (r *Resource) Key(namespace, name string) kube.Key {
	return kube.Key{Namespace: namespace, Group: r.newest().Group, Kind: r.Kind, Name: name}
}

// New returns an object that has only its apiVersion and kind.
func (r *Resource) New() Object {
	var o Object = &unstructured.Unstructured{Object: map[string]any{}}
	if r.empty != nil {
		o = r.empty()
	}
	o.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	return o
}

// goType returns the type of a pointer to an object, or nil for a kind without one.
func (r *Resource) goType() reflect.Type {
	if r.empty == nil {
		return nil
	}
	return reflect.TypeOf(r.empty())
}

// is reports whether the resource is a built-in kind.
func (r *Resource) is(kind string) bool { return r.Custom == nil && r.merger != nil && r.Kind == kind }

// writesStatus reports whether a write to the given subresource sets the status. An empty subresource means the object itself.
func (r *Resource) writesStatus(subresource string) bool {
	if r.derivesStatus() {
		return subresource == "status"
	}
	return slices.Contains(r.Subresources, "status") == (subresource == "status")
}

// derivesStatus reports whether the status comes from the cluster's state, and so is not in the manifest.
func (r *Resource) derivesStatus() bool {
	return r.Role != Stored && r.Role != Inert || r.is("ResourceQuota") || r.is(APIServiceKind)
}

// Versions returns the served versions of the kind, beginning with r.
func (r *Resource) Versions() []*Resource {
	return append([]*Resource{r}, seq.Select(r.versions, func(other *Resource) bool { return other != r })...)
}

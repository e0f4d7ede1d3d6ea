package kinds

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/validate/content"
	"k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/util/rand"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/custom"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/validate"
	"github.com/steppe-project/steppe/model/kube"
)

// Prepare makes next ready to be stored, in place, and validates it. current is what clients saw before, or nil.
// subresource is "" or "status".
//
// It copies the server-managed metadata from current to next. Validation errors that current already has are ignored, so that
// an object from steppe apply or from an earlier schema can still be changed.
func (r *Resource) Prepare(next, current Object, subresource string) (warnings []string, err error) {
	errs := r.inherit(next, current)
	r.confine(next, current, subresource)
	mergeStringData(next)
	moveToBinary(next, current)
	if u, ok := next.(*unstructured.Unstructured); ok && r.Custom != nil {
		r.schema().Prune(u.Object)
		if !r.fill(next) {
			return nil, tooLarge("with its defaults, the %s %q has more than %d bytes", r.Kind, next.GetName(), kube.MaxObjectBytes)
		}
		if r.Custom.deprecation != "" {
			warnings = append(warnings, r.Custom.deprecation)
		}
	}
	faults := r.faults(next)
	// Ignore existing errors only if the list is complete, because a truncated list may hide a new error.
	if current != nil && len(faults) > 0 && len(faults) < custom.MaxFaults {
		known := map[string]bool{}
		for _, fault := range r.faults(current) {
			known[fault.Error()] = true
		}
		faults = slices.DeleteFunc(faults, func(fault *field.Error) bool { return known[fault.Error()] })
	}
	errs = append(errs, faults...)
	if current != nil && r.empty != nil {
		errs = append(errs, validate.Change(r.Effective(next), r.Effective(current))...)
	}
	if len(errs) == 0 && r.Custom == nil {
		warnings, errs = r.checkExtension(next, current)
	} else if len(errs) == 0 {
		errs = r.schema().CheckRules(contentOf(next), contentOf(current))
	}
	if len(errs) > 0 {
		return nil, apierrors.NewInvalid(r.GroupVersionKind().GroupKind(), next.GetName(), errs[:min(len(errs), maxFindings)])
	}
	return warnings, nil
}

// CheckNew refuses what is invalid only in a new object, as its client has written it.
func (r *Resource) CheckNew(o Object) error {
	errs := validate.New(o)
	if r.Group == kube.Apps && PodTemplate(o) != nil && Selector(o) == nil { // only steppe apply derives one
		errs = append(errs, field.Required(field.NewPath("spec", "selector"), "write matchLabels with labels of the template"))
	}
	if len(errs) > 0 {
		return apierrors.NewInvalid(r.GroupVersionKind().GroupKind(), o.GetName(), errs[:min(len(errs), maxFindings)])
	}
	return nil
}

// CheckChange returns an error if Kubernetes would not let an object of a built-in kind become next.
func (r *Resource) CheckChange(next, current Object) error {
	return validate.Change(r.Effective(next), r.Effective(current)).ToAggregate()
}

// contentOf returns the tree of an object without a Go type, and otherwise nil.
func contentOf(o Object) jsontree.Map {
	if u, ok := o.(*unstructured.Unstructured); ok {
		return u.Object
	}
	return nil
}

// GenerateName sets the name of an object that has only generateName. The name is short enough for a DNS label.
func GenerateName(o Object) {
	const suffix, maxPrefix = 5, 58
	if prefix := o.GetGenerateName(); o.GetName() == "" && prefix != "" {
		o.SetName(prefix[:min(len(prefix), maxPrefix)] + rand.String(suffix))
	}
}

// inherit sets the server-managed metadata, which a client cannot choose.
func (r *Resource) inherit(next, current Object) (errs field.ErrorList) {
	next.GetObjectKind().SetGroupVersionKind(r.GroupVersionKind())
	if !r.Namespaced {
		next.SetNamespace("")
	}
	if current == nil {
		next.SetDeletionTimestamp(nil)
		return nil
	}
	path := field.NewPath("metadata")
	next.SetUID(cmp.Or(next.GetUID(), current.GetUID()))
	errs = slices.Concat(
		validation.ValidateImmutableField(next.GetUID(), current.GetUID(), path.Child("uid")),
		validation.ValidateImmutableField(next.GetName(), current.GetName(), path.Child("name")),
	)
	if current.GetDeletionTimestamp() != nil {
		errs = append(errs, validation.ValidateNoNewFinalizers(next.GetFinalizers(), current.GetFinalizers(), path.Child("finalizers"))...)
	}
	next.SetGeneration(current.GetGeneration())
	next.SetCreationTimestamp(current.GetCreationTimestamp())
	next.SetDeletionTimestamp(current.GetDeletionTimestamp().DeepCopy())
	return errs
}

// confine reverts the changes that a write may not make. A write to the status subresource may change only the status, and
// other writes everything but the status.
func (r *Resource) confine(next, current Object, subresource string) {
	u, isUnstructured := next.(*unstructured.Unstructured)
	switch {
	case subresource == "status" && current != nil:
		managers, version := next.GetManagedFields(), next.GetResourceVersion()
		if isUnstructured {
			object := treeOf(current)
			copyStatus(object, u.Object)
			u.Object = object
		} else {
			object, target := reflect.ValueOf(current.DeepCopyObject()).Elem(), reflect.ValueOf(next).Elem()
			if status := object.FieldByName("Status"); status.IsValid() {
				status.Set(target.FieldByName("Status"))
			}
			annotations := next.GetAnnotations() // controllers of built-in kinds write these with the status
			target.Set(object)
			next.SetAnnotations(annotations)
		}
		next.SetManagedFields(managers)
		next.SetResourceVersion(version)
	case !isUnstructured || r.writesStatus(subresource):
	case current == nil:
		delete(u.Object, "status")
	default:
		copyStatus(u.Object, treeOf(current))
	}
}

// faults validates an object, without comparing it to its previous version.
func (r *Resource) faults(o Object) field.ErrorList {
	// Leave out the namespace, for which Steppe has its own naming rule, and managedFields, which Track repairs.
	meta := &metav1.ObjectMeta{
		Name: o.GetName(), Labels: o.GetLabels(), Annotations: o.GetAnnotations(), OwnerReferences: o.GetOwnerReferences(), Finalizers: o.GetFinalizers(),
	}
	errs := validation.ValidateObjectMeta(meta, false, r.nameRule(), field.NewPath("metadata"))
	if u, ok := o.(*unstructured.Unstructured); ok {
		return append(errs, r.schema().Validate(u.Object)...)
	}
	return append(errs, validate.Object(r.Effective(o))...)
}

func (r *Resource) nameRule() validation.ValidateNameFunc {
	switch {
	case r.is("Namespace"), r.is("Service"):
		return validation.NameIsDNSLabel
	case r.Group == "rbac.authorization.k8s.io", r.is("Event"):
		return func(name string, _ bool) []string {
			if len(name) > content.DNS1123SubdomainMaxLength {
				return []string{content.MaxLenError(content.DNS1123SubdomainMaxLength)}
			}
			return content.IsPathSegmentName(name)
		}
	}
	return validation.NameIsDNSSubdomain
}

func prepareDefinition(next, current Object) (warnings []string, errs field.ErrorList) {
	object := next.(*unstructured.Unstructured).Object
	d, err := custom.Read(jsontree.Encode(object))
	var old *custom.Definition
	if err == nil && current != nil {
		old, err = custom.Read(jsontree.Encode(current))
	}
	if err != nil {
		return nil, field.ErrorList{field.Invalid(field.NewPath("spec"), field.OmitValueType{}, err.Error())}
	}
	warnings, errs = d.Check(next.GetName(), old)
	if errs = append(errs, checkGroup(d.Spec.Group, next.GetAnnotations())...); len(errs) == 0 {
		d.Establish(object, time.Now())
	}
	return warnings, errs
}

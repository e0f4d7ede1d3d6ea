// Package validate has the rules by which Kubernetes refuses an object of a built-in kind. What is valid, and Steppe cannot run, is
// for the converter to refuse. TestKubernetesOriginal compares the rules with those of kube-apiserver.
//
// Example:
//
//	errs := validate.Object(withDefaults)
package validate

//lint:file-ignore SA1019 Clients still write Endpoints.

import (
	"fmt"
	"path"
	"reflect"
	"slices"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	coordinationv1 "k8s.io/api/coordination/v1"
	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	storagev1 "k8s.io/api/storage/v1"
	apivalidation "k8s.io/apimachinery/pkg/api/validation"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/apimachinery/pkg/util/validation"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
)

// Object validates an object that has its defaults. It does not look at the object's own metadata, or at a status.
func Object(object any) field.ErrorList {
	c := checker{errs: new(field.ErrorList)}
	switch spec := c.at("spec"); o := object.(type) {
	case *corev1.Pod:
		spec.pod(&o.Spec, nil)
		spec.at("containers").each(len(o.Spec.Containers), func(c checker, i int) {
			image := o.Spec.Containers[i].Image
			c.at("image").want(image == strings.TrimSpace(image), image, "must not begin or end with a space")
		})
	case *corev1.PodTemplate:
		c.at("template").template(&o.Template, nil)
	case *corev1.ReplicationController:
		spec.replicationController(&o.Spec)
	case *appsv1.Deployment:
		spec.deployment(&o.Spec)
	case *appsv1.StatefulSet:
		c.at("metadata", "name").text(o.Name, validation.IsDNS1123Label)
		spec.statefulSet(&o.Spec)
	case *appsv1.DaemonSet:
		spec.daemonSet(&o.Spec)
	case *appsv1.ReplicaSet:
		spec.replicaSet(&o.Spec)
	case *batchv1.Job:
		c.at("metadata", "name").want(len(o.Name) <= maxJobName || optional.Value(o.Spec.ManualSelector), o.Name,
			"must be no more than %d characters", maxJobName)
		spec.job(&o.Spec)
	case *batchv1.CronJob:
		c.at("metadata", "name").want(len(o.Name) <= maxCronJobName, o.Name, "must be no more than %d characters", maxCronJobName)
		spec.cronJob(&o.Spec)
	case *autoscalingv2.HorizontalPodAutoscaler:
		spec.autoscaler(&o.Spec)
	case *policyv1.PodDisruptionBudget:
		spec.budget(&o.Spec)
	default:
		c.other(object)
	}
	return *c.errs
}

// other validates the kinds that have nothing to do with running pods.
func (c checker) other(object any) {
	switch spec := c.at("spec"); o := object.(type) {
	case *corev1.ConfigMap:
		c.configMap(o)
	case *corev1.Secret:
		c.secret(o)
	case *corev1.Service:
		spec.service(&o.Spec)
	case *corev1.Endpoints:
		c.endpoints(o)
	case *discoveryv1.EndpointSlice:
		c.endpointSlice(o)
	case *networkingv1.Ingress:
		spec.ingress(&o.Spec)
	case *networkingv1.IngressClass:
		spec.ingressClass(&o.Spec)
	case *networkingv1.NetworkPolicy:
		spec.networkPolicy(&o.Spec)
	case *corev1.PersistentVolumeClaim:
		spec.claim(&o.Spec)
	case *storagev1.StorageClass:
		c.storageClass(o)
	case *rbacv1.Role:
		c.at("rules").rules(o.Rules, true)
	case *rbacv1.ClusterRole:
		c.clusterRole(o)
	case *rbacv1.RoleBinding:
		c.binding(o.RoleRef, o.Subjects, true)
	case *rbacv1.ClusterRoleBinding:
		c.binding(o.RoleRef, o.Subjects, false)
	case *coordinationv1.Lease:
		atLeast(spec.at("leaseDurationSeconds"), o.Spec.LeaseDurationSeconds, 1)
		atLeast(spec.at("leaseTransitions"), o.Spec.LeaseTransitions, 0)
	case *corev1.LimitRange:
		spec.at("limits").each(len(o.Spec.Limits), func(c checker, i int) { c.limits(&o.Spec.Limits[i]) })
	case *schedulingv1.PriorityClass:
		c.priorityClass(o)
	}
}

// New validates what only a new object is refused for, as it was written. Steppe has defaults for some fields that Kubernetes
// requires, and a change of a Service's type leaves fields behind that Kubernetes would drop.
func New(object any) field.ErrorList {
	c := checker{errs: new(field.ErrorList)}
	const restarts = "valid values: OnFailure, Never"
	switch spec := c.at("spec"); o := object.(type) {
	case *corev1.Pod:
		spec.at("ephemeralContainers").forbid(len(o.Spec.EphemeralContainers) > 0, "a new pod cannot have them: use kubectl debug")
	case *batchv1.Job:
		spec.at("template", "spec", "restartPolicy").require(o.Spec.Template.Spec.RestartPolicy != "", restarts)
	case *batchv1.CronJob:
		spec.at("jobTemplate", "spec", "template", "spec", "restartPolicy").require(o.Spec.JobTemplate.Spec.Template.Spec.RestartPolicy != "", restarts)
	case *corev1.Service:
		spec.newService(&o.Spec)
	case *networkingv1.Ingress:
		spec.eachPath(&o.Spec, func(c checker, p *networkingv1.HTTPIngressPath) {
			c.at("pathType").require(p.PathType != nil, "write Prefix, Exact or ImplementationSpecific")
		})
	}
	return *c.errs
}

// checker collects the errors of one field, and of those below it.
type checker struct {
	path *field.Path
	errs *field.ErrorList
}

func (c checker) at(name string, more ...string) checker {
	return checker{c.path.Child(name, more...), c.errs}
}

func (c checker) add(errs ...*field.Error) { *c.errs = append(*c.errs, errs...) }

// each visits the items of a list.
func (c checker) each(n int, visit func(item checker, i int)) {
	for i := range n {
		visit(checker{c.path.Index(i), c.errs}, i)
	}
}

func (c checker) want(ok bool, value any, format string, args ...any) {
	if !ok {
		c.add(field.Invalid(c.path, value, fmt.Sprintf(format, args...)))
	}
}

func (c checker) require(given bool, detail string) {
	if !given {
		c.add(field.Required(c.path, detail))
	}
}

func (c checker) forbid(given bool, detail string) {
	if given {
		c.add(field.Forbidden(c.path, detail))
	}
}

// text applies a rule to a text that is required.
func (c checker) text(value string, rule func(string) []string) {
	c.require(value != "", "")
	c.optional(value, rule)
}

// optional applies a rule to a text that may be empty.
func (c checker) optional(value string, rule func(string) []string) {
	if value == "" {
		return
	}
	for _, problem := range rule(value) {
		c.add(field.Invalid(c.path, value, problem))
	}
}

// unique notes a value in seen, where it must not be yet.
func unique[T comparable](c checker, seen map[T]bool, value T) {
	if seen[value] {
		c.add(field.Duplicate(c.path, value))
	}
	seen[value] = true
}

// oneOf checks an enumeration. The empty text is allowed only if it is listed.
func oneOf[T ~string](c checker, value T, allowed ...T) {
	if !slices.Contains(allowed, value) {
		c.add(field.NotSupported(c.path, value, seq.Select(allowed, func(a T) bool { return a != "" })))
	}
}

// atLeast checks a number, which may be nil.
func atLeast[T int32 | int64](c checker, value *T, least T) {
	c.want(value == nil || *value >= least, optional.Value(value), "must be greater than or equal to %d", least)
}

// between checks a number, which may be nil.
func between[T int32 | int64](c checker, value *T, least, most T) {
	c.want(value == nil || least <= *value && *value <= most, optional.Value(value), "must be between %d and %d, inclusive", least, most)
}

// exactlyOne checks a struct whose pointers are alternatives.
func (c checker) exactlyOne(alternatives any, what string) {
	given, v := 0, reflect.ValueOf(alternatives)
	for i := range v.NumField() {
		if v.Field(i).Kind() == reflect.Pointer && !v.Field(i).IsNil() {
			given++
		}
	}
	c.require(given > 0, "must specify a "+what)
	c.forbid(given > 1, "may not specify more than 1 "+what)
}

func (c checker) labels(set map[string]string) { c.add(metavalidation.ValidateLabels(set, c.path)...) }

func (c checker) labelName(name string) { c.add(metavalidation.ValidateLabelName(name, c.path)...) }

func (c checker) selector(s *metav1.LabelSelector) {
	c.add(metavalidation.ValidateLabelSelector(s, metavalidation.LabelSelectorValidationOptions{}, c.path)...)
}

func (c checker) metadata(m *metav1.ObjectMeta) {
	c.at("labels").labels(m.Labels)
	c.add(apivalidation.ValidateAnnotations(m.Annotations, c.path.Child("annotations"))...)
}

func (c checker) port(number int32) { between(c, &number, 1, 65535) }

func (c checker) namedPort(port intstr.IntOrString) {
	if port.Type == intstr.Int {
		c.port(port.IntVal)
	} else {
		c.text(port.StrVal, validation.IsValidPortName)
	}
}

func (c checker) protocol(p corev1.Protocol) {
	oneOf(c, p, corev1.ProtocolTCP, corev1.ProtocolUDP, corev1.ProtocolSCTP)
}

func (c checker) address(ip string) {
	c.add(validation.IsValidIPForLegacyField(c.path, ip, false, nil)...)
}

// share checks a number or a percentage, which may be nil, and returns its digits' value. One that is bounded ends at 100%.
func (c checker) share(value *intstr.IntOrString, bounded bool) int {
	if value == nil {
		return 0
	}
	n, err := intstr.GetScaledValueFromIntOrPercent(value, 100, true)
	c.want(err == nil && n >= 0, value.String(), "must be a number from 0 on, or a percentage such as 25%%")
	c.want(!bounded || value.Type == intstr.Int || n <= 100, value.String(), "must not be greater than 100%%")
	return n
}

// relative checks a path that must stay inside a directory.
func (c checker) relative(name string) {
	c.want(!path.IsAbs(name), name, "must be a relative path")
	c.want(!slices.Contains(strings.Split(name, "/"), ".."), name, "must not contain '..'")
}

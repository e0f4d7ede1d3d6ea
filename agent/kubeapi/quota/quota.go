// Package quota has the arithmetic of ResourceQuotas and LimitRanges.
package quota

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/internal/seq"
)

// Check validates a ResourceQuota or a LimitRange.
func Check(object any) (errs field.ErrorList) {
	spec := field.NewPath("spec")
	switch o := object.(type) {
	case *corev1.ResourceQuota:
		for _, name := range seq.SortedKeys(o.Spec.Hard) {
			if amount := o.Spec.Hard[name]; amount.Sign() < 0 || Counted(name) == "" {
				errs = append(errs, field.Invalid(spec.Child("hard"), name, "must be an amount of a resource such as requests.cpu, pods or count/jobs.batch"))
			}
		}
		for _, s := range scopesOf(o) {
			if _, known := scopeValue(s.ScopeName, &corev1.PodSpec{}); !known {
				errs = append(errs, field.Invalid(spec.Child("scopes"), s.ScopeName, "must be PriorityClass, (Not)BestEffort or (Not)Terminating"))
			}
		}
	case *corev1.LimitRange:
		kinds := []corev1.LimitType{corev1.LimitTypeContainer, corev1.LimitTypePod, corev1.LimitTypePersistentVolumeClaim}
		for i, item := range o.Spec.Limits {
			if !slices.Contains(kinds, item.Type) {
				errs = append(errs, field.NotSupported(spec.Child("limits").Index(i).Child("type"), item.Type, kinds))
			}
		}
	}
	return errs
}

const byClass = ".storageclass.storage.k8s.io/"

// Counted returns the resource whose objects use an item of a quota, such as pods or jobs.batch. It returns "" for an unknown item.
func Counted(item corev1.ResourceName) string {
	name := string(item)
	switch name {
	case "pods", "services", "configmaps", "secrets", "persistentvolumeclaims", "replicationcontrollers", "resourcequotas":
		return name
	case "services.nodeports", "services.loadbalancers":
		return "services"
	}
	if plural, ok := strings.CutPrefix(name, "count/"); ok {
		return plural
	}
	if name == "requests.storage" || strings.Contains(name, byClass) {
		return "persistentvolumeclaims"
	}
	name = strings.TrimPrefix(strings.TrimPrefix(name, "requests."), "limits.")
	if name == "cpu" || name == "memory" || name == "ephemeral-storage" || strings.HasPrefix(name, "hugepages-") || strings.Contains(name, "/") {
		return "pods"
	}
	return ""
}

// Usage sums up what counts against one quota.
type Usage struct {
	Quota *corev1.ResourceQuota
	Used  corev1.ResourceList
	// Unstated counts the pods that do not say how much they need of an item.
	Unstated map[corev1.ResourceName]int
}

// NewUsage returns a usage of nothing.
func NewUsage(q *corev1.ResourceQuota) *Usage {
	u := &Usage{Quota: q, Used: corev1.ResourceList{}, Unstated: map[corev1.ResourceName]int{}}
	for name := range q.Spec.Hard {
		u.Used[name] = resource.Quantity{}
	}
	return u
}

func (u *Usage) add(name corev1.ResourceName, amount resource.Quantity, times int) {
	if sum, limited := u.Used[name]; limited {
		amount.Mul(int64(times))
		sum.Add(amount)
		u.Used[name] = sum
	}
}

// Count adds objects of a resource such as jobs.batch.
func (u *Usage) Count(plural string, times int) {
	one := *resource.NewQuantity(1, resource.DecimalSI)
	u.add(corev1.ResourceName(plural), one, times)
	u.add(corev1.ResourceName("count/"+plural), one, times)
}

// Pods adds equal pods.
func (u *Usage) Pods(pod *corev1.PodSpec, times int) {
	for _, s := range scopesOf(u.Quota) {
		value, _ := scopeValue(s.ScopeName, pod)
		matches := value != "" && (len(s.Values) == 0 || slices.Contains(s.Values, value))
		if matches == strings.Contains(string(s.Operator), "Not") {
			return
		}
	}
	u.Count("pods", times)
	total := totalOf(pod)
	for name, amount := range total.Requests {
		u.add(name, amount, times)
		u.add("requests."+name, amount, times)
	}
	for name, amount := range total.Limits {
		u.add("limits."+name, amount, times)
	}
	for _, c := range slices.Concat(pod.InitContainers, pod.Containers) {
		for _, name := range []corev1.ResourceName{corev1.ResourceCPU, corev1.ResourceMemory} {
			if _, stated := requestsOf(c.Resources)[name]; !stated {
				u.Unstated[name] += times
				u.Unstated["requests."+name] += times
			}
			if _, stated := c.Resources.Limits[name]; !stated {
				u.Unstated["limits."+name] += times
			}
		}
	}
}

// Claims adds equal claims.
func (u *Usage) Claims(claim *corev1.PersistentVolumeClaimSpec, times int) {
	prefixes := []string{""}
	if claim.StorageClassName != nil {
		prefixes = append(prefixes, *claim.StorageClassName+byClass)
	}
	for _, prefix := range prefixes {
		u.Count(prefix+"persistentvolumeclaims", times)
		u.add(corev1.ResourceName(prefix)+"requests.storage", *claim.Resources.Requests.Storage(), times)
	}
}

// Service adds a Service.
func (u *Usage) Service(s *corev1.ServiceSpec) {
	u.Count("services", 1)
	if s.Type == corev1.ServiceTypeLoadBalancer {
		u.Count("services.loadbalancers", 1)
	}
	if s.Type == corev1.ServiceTypeLoadBalancer || s.Type == corev1.ServiceTypeNodePort {
		u.Count("services.nodeports", len(s.Ports))
	}
}

// Exceeds returns an error if the usage has grown beyond the quota. A usage that is too high may stay or shrink.
func (u *Usage) Exceeds(before *Usage) error {
	for _, name := range seq.SortedKeys(u.Used) {
		used, earlier, hard := u.Used[name], before.Used[name], u.Quota.Spec.Hard[name]
		if used.Cmp(hard) > 0 && used.Cmp(earlier) > 0 {
			return fmt.Errorf("exceeded quota: %s: %s would go from %s to %s, and the limit is %s", u.Quota.Name, name, &earlier, &used, &hard)
		}
		if u.Unstated[name] > before.Unstated[name] {
			return fmt.Errorf("failed quota: %s: must specify %s for each container, or have a LimitRange with a default", u.Quota.Name, name)
		}
	}
	return nil
}

func scopesOf(q *corev1.ResourceQuota) (all []corev1.ScopedResourceSelectorRequirement) {
	for _, name := range q.Spec.Scopes {
		all = append(all, corev1.ScopedResourceSelectorRequirement{ScopeName: name})
	}
	if q.Spec.ScopeSelector != nil {
		all = append(all, q.Spec.ScopeSelector.MatchExpressions...)
	}
	return all
}

// scopeValue returns a pod's value for a scope, which is "" if the pod is outside it.
func scopeValue(scope corev1.ResourceQuotaScope, pod *corev1.PodSpec) (value string, known bool) {
	name, negated := strings.CutPrefix(string(scope), "Not")
	var inside bool
	switch name {
	case "PriorityClass":
		return pod.PriorityClassName, !negated
	case "Terminating":
		inside = pod.ActiveDeadlineSeconds != nil
	case "BestEffort":
		requests := totalOf(pod).Requests
		inside = requests.Cpu().IsZero() && requests.Memory().IsZero()
	default:
		return "", false
	}
	if inside == negated {
		return "", true
	}
	return name, true
}

// requestsOf returns a container's requests, for which its limits stand in.
func requestsOf(r corev1.ResourceRequirements) corev1.ResourceList {
	return merged(r.Limits, r.Requests)
}

// merged returns the amounts of all lists. Later ones win.
func merged(lists ...corev1.ResourceList) corev1.ResourceList {
	out := corev1.ResourceList{}
	for _, list := range lists {
		maps.Copy(out, list)
	}
	return out
}

// totalOf returns the most that a pod needs at a time.
func totalOf(pod *corev1.PodSpec) corev1.ResourceRequirements {
	peak := func(of func(corev1.ResourceRequirements) corev1.ResourceList) corev1.ResourceList {
		lasting, most := corev1.ResourceList{}, corev1.ResourceList{}
		for i, c := range slices.Concat(pod.InitContainers, pod.Containers) {
			for name, amount := range of(c.Resources) {
				sum := lasting[name]
				sum.Add(amount)
				if i >= len(pod.InitContainers) || c.RestartPolicy != nil {
					lasting[name] = sum
				}
				if sum.Cmp(most[name]) >= 0 {
					most[name] = sum
				}
			}
		}
		return most
	}
	return corev1.ResourceRequirements{Requests: peak(requestsOf), Limits: peak(func(r corev1.ResourceRequirements) corev1.ResourceList { return r.Limits })}
}

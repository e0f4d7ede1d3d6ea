// Package defaults fills in the values that Kubernetes gives to fields that a manifest leaves out, and takes them out
// again. One description serves both directions, so they cannot disagree.
//
// They are those of Kubernetes, but for the pull policy of the tag latest, where the converter's value is shown.
package defaults

import (
	"reflect"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/steppe-project/steppe/internal/seq"
)

// Fill sets the missing fields of an object or a *corev1.PodTemplateSpec.
func Fill(object any) { fill.object(object) }

// Strip clears the fields that Fill would set to the same values.
func Strip(object any) { strip.object(object) }

type direction bool

const (
	fill  direction = false
	strip direction = true
)

func value[T comparable](d direction, field *T, standard T) {
	var zero T
	if d == fill && *field == zero {
		*field = standard
	} else if d == strip && *field == standard {
		*field = zero
	}
}

func pointer[T comparable](d direction, field **T, standard T) {
	if d == fill && *field == nil {
		*field = new(standard)
	} else if d == strip && *field != nil && **field == standard {
		*field = nil
	}
}

// whole handles a list, map or struct pointer that counts as a default only if its entire content matches.
func whole[T any](d direction, field *T, standard T) {
	var zero T
	if d == fill && equality.Semantic.DeepEqual(*field, zero) {
		*field = standard
	} else if d == strip && equality.Semantic.DeepEqual(*field, standard) {
		*field = zero
	}
}

// nested applies visit to an optional struct field. When filling in defaults, it first creates the struct if wanted is set.
// When stripping defaults, it removes a struct that ends up empty.
func nested[T any](d direction, field **T, wanted bool, visit func(*T)) {
	if d == fill && wanted && *field == nil {
		*field = new(T)
	}
	if *field == nil {
		return
	}
	visit(*field)
	if d == strip && reflect.ValueOf(*field).Elem().IsZero() {
		*field = nil
	}
}

func (d direction) label(labels *map[string]string, key, standard string) {
	if text, has := (*labels)[key]; d == fill && !has {
		seq.Put(labels, key, standard)
	} else if d == strip && text == standard {
		delete(*labels, key)
	}
}

func (d direction) object(object any) {
	switch o := object.(type) {
	case *corev1.PodTemplateSpec:
		d.pod(&o.Spec, corev1.RestartPolicyAlways)
	case *corev1.Pod:
		d.singlePod(&o.Spec)
	case *corev1.PodTemplate:
		d.object(&o.Template)
	case *corev1.ReplicationController:
		d.replicationController(&o.Spec)
	case *appsv1.Deployment:
		d.deployment(&o.Spec)
	case *appsv1.StatefulSet:
		d.statefulSet(&o.Spec)
	case *appsv1.DaemonSet:
		d.daemonSet(&o.Spec)
	case *appsv1.ReplicaSet:
		pointer(d, &o.Spec.Replicas, 1)
		d.template(&o.Spec.Template, &o.Spec.Selector)
	case *batchv1.Job:
		d.job(o)
	case *batchv1.CronJob:
		d.cronJob(&o.Spec)
	case *autoscalingv1.HorizontalPodAutoscaler:
		pointer(d, &o.Spec.MinReplicas, 1)
	case *autoscalingv2.HorizontalPodAutoscaler:
		d.autoscaler(&o.Spec)
	case *corev1.Service:
		d.service(&o.Spec)
	case *corev1.Secret:
		value(d, &o.Type, corev1.SecretTypeOpaque)
	case *corev1.Namespace:
		d.label(&o.Labels, corev1.LabelMetadataName, o.Name)
	case *corev1.PersistentVolumeClaim:
		pointer(d, &o.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
	case *corev1.PersistentVolume:
		pointer(d, &o.Spec.VolumeMode, corev1.PersistentVolumeFilesystem)
		value(d, &o.Spec.PersistentVolumeReclaimPolicy, corev1.PersistentVolumeReclaimRetain)
	case *networkingv1.Ingress:
		d.ingress(&o.Spec)
	case *networkingv1.NetworkPolicy:
		d.networkPolicy(&o.Spec)
	default:
		d.stored(object)
	}
}

func (d direction) service(s *corev1.ServiceSpec) {
	if s.Type == corev1.ServiceTypeNodePort || s.Type == corev1.ServiceTypeLoadBalancer || d == strip {
		value(d, &s.ExternalTrafficPolicy, corev1.ServiceExternalTrafficPolicyCluster)
	}
	if s.Type == corev1.ServiceTypeLoadBalancer || d == strip {
		pointer(d, &s.AllocateLoadBalancerNodePorts, true)
	}
	nested(d, &s.SessionAffinityConfig, s.SessionAffinity == corev1.ServiceAffinityClientIP, func(c *corev1.SessionAffinityConfig) {
		nested(d, &c.ClientIP, true, func(c *corev1.ClientIPConfig) {
			pointer(d, &c.TimeoutSeconds, corev1.DefaultClientIPServiceAffinitySeconds)
		})
	})
	value(d, &s.Type, corev1.ServiceTypeClusterIP)
	value(d, &s.SessionAffinity, corev1.ServiceAffinityNone)
	pointer(d, &s.InternalTrafficPolicy, corev1.ServiceInternalTrafficPolicyCluster)
	pointer(d, &s.IPFamilyPolicy, corev1.IPFamilyPolicySingleStack)
	whole(d, &s.IPFamilies, []corev1.IPFamily{corev1.IPv4Protocol})
	if s.ClusterIP != "" {
		whole(d, &s.ClusterIPs, []string{s.ClusterIP})
	}
	for i := range s.Ports {
		p := &s.Ports[i]
		value(d, &p.Protocol, corev1.ProtocolTCP)
		value(d, &p.TargetPort, intstr.FromInt32(p.Port))
	}
}

func (d direction) ingress(s *networkingv1.IngressSpec) {
	for _, rule := range s.Rules {
		for i := 0; rule.HTTP != nil && i < len(rule.HTTP.Paths); i++ {
			pointer(d, &rule.HTTP.Paths[i].PathType, networkingv1.PathTypeImplementationSpecific)
		}
	}
}

func (d direction) networkPolicy(s *networkingv1.NetworkPolicySpec) {
	types := []networkingv1.PolicyType{networkingv1.PolicyTypeIngress}
	if len(s.Egress) > 0 {
		types = append(types, networkingv1.PolicyTypeEgress)
	}
	whole(d, &s.PolicyTypes, types)
	ports := func(list []networkingv1.NetworkPolicyPort) {
		for i := range list {
			pointer(d, &list[i].Protocol, corev1.ProtocolTCP)
		}
	}
	for _, rule := range s.Ingress {
		ports(rule.Ports)
	}
	for _, rule := range s.Egress {
		ports(rule.Ports)
	}
}

func (d direction) autoscaler(s *autoscalingv2.HorizontalPodAutoscalerSpec) {
	pointer(d, &s.MinReplicas, 1)
	if s.Behavior != nil && d == fill {
		fillBehavior(s.Behavior)
	}
	target := autoscalingv2.MetricTarget{Type: autoscalingv2.UtilizationMetricType, AverageUtilization: new(int32(80))}
	whole(d, &s.Metrics, []autoscalingv2.MetricSpec{{
		Type: autoscalingv2.ResourceMetricSourceType, Resource: &autoscalingv2.ResourceMetricSource{Name: corev1.ResourceCPU, Target: target},
	}})
}

func fillBehavior(b *autoscalingv2.HorizontalPodAutoscalerBehavior) {
	const period = 15
	doubling := autoscalingv2.HPAScalingPolicy{Type: autoscalingv2.PercentScalingPolicy, Value: 100, PeriodSeconds: period}
	rules := func(r **autoscalingv2.HPAScalingRules, policies ...autoscalingv2.HPAScalingPolicy) {
		nested(fill, r, true, func(r *autoscalingv2.HPAScalingRules) {
			pointer(fill, &r.SelectPolicy, autoscalingv2.MaxChangePolicySelect)
			whole(fill, &r.Policies, policies)
		})
	}
	rules(&b.ScaleUp, autoscalingv2.HPAScalingPolicy{Type: autoscalingv2.PodsScalingPolicy, Value: 4, PeriodSeconds: period}, doubling)
	rules(&b.ScaleDown, doubling)
	pointer(fill, &b.ScaleUp.StabilizationWindowSeconds, 0)
}

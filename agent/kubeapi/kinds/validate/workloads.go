package validate

import (
	"math"
	"slices"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	schedulingv1 "k8s.io/api/scheduling/v1"
	"k8s.io/apimachinery/pkg/api/validate/content"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/validation"

	"github.com/steppe-project/steppe/internal/optional"
)

const (
	// A Job's name is a label's value, and a CronJob's is the beginning of its Jobs' names.
	maxJobName, maxCronJobName = 63, 52
	highestUserPriority        = 1_000_000_000
)

// lasting validates the selector and the template of a workload whose pods never end.
func (c checker) lasting(s *metav1.LabelSelector, t *corev1.PodTemplateSpec, claims []corev1.PersistentVolumeClaim) {
	c.at("selector").selector(s)
	c.at("selector").require(s != nil && len(s.MatchLabels)+len(s.MatchExpressions) > 0, "write matchLabels with labels of the template")
	if selector, err := metav1.LabelSelectorAsSelector(s); err == nil && s != nil {
		c.at("template", "metadata", "labels").want(selector.Matches(labels.Set(t.Labels)), t.Labels, "`selector` does not match template `labels`")
	}
	c.at("template").template(t, claims)
	oneOf(c.at("template", "spec", "restartPolicy"), t.Spec.RestartPolicy, corev1.RestartPolicyAlways)
	c.at("template", "spec", "activeDeadlineSeconds").forbid(t.Spec.ActiveDeadlineSeconds != nil, "only a Pod and a Job can have it")
}

func (c checker) replicaSet(s *appsv1.ReplicaSetSpec) {
	atLeast(c.at("replicas"), s.Replicas, 0)
	atLeast(c.at("minReadySeconds"), &s.MinReadySeconds, 0)
	c.lasting(s.Selector, &s.Template, nil)
}

func (c checker) replicationController(s *corev1.ReplicationControllerSpec) {
	c.replicaSet(&appsv1.ReplicaSetSpec{
		Replicas: s.Replicas, MinReadySeconds: s.MinReadySeconds, Selector: &metav1.LabelSelector{MatchLabels: s.Selector},
		Template: optional.Value(s.Template),
	})
}

func (c checker) deployment(s *appsv1.DeploymentSpec) {
	c.replicaSet(&appsv1.ReplicaSetSpec{Replicas: s.Replicas, MinReadySeconds: s.MinReadySeconds, Selector: s.Selector, Template: s.Template})
	atLeast(c.at("revisionHistoryLimit"), s.RevisionHistoryLimit, 0)
	deadline := optional.Value(s.ProgressDeadlineSeconds)
	c.at("progressDeadlineSeconds").want(deadline > s.MinReadySeconds, deadline, "must be greater than minReadySeconds")
	oneOf(c.at("strategy", "type"), s.Strategy.Type, appsv1.RollingUpdateDeploymentStrategyType, appsv1.RecreateDeploymentStrategyType)
	if r := s.Strategy.RollingUpdate; r != nil {
		c := c.at("strategy", "rollingUpdate")
		c.forbid(s.Strategy.Type == appsv1.RecreateDeploymentStrategyType, "it does not go with the type Recreate: set it to null")
		away, surge := c.at("maxUnavailable").share(r.MaxUnavailable, true), c.at("maxSurge").share(r.MaxSurge, false)
		c.at("maxUnavailable").want(away != 0 || surge != 0, away, "may not be 0 when `maxSurge` is 0")
	}
}

func (c checker) statefulSet(s *appsv1.StatefulSetSpec) {
	atLeast(c.at("replicas"), s.Replicas, 0)
	atLeast(c.at("minReadySeconds"), &s.MinReadySeconds, 0)
	c.lasting(s.Selector, &s.Template, s.VolumeClaimTemplates)
	c.at("serviceName").optional(s.ServiceName, validation.IsDNS1123Label)
	oneOf(c.at("podManagementPolicy"), s.PodManagementPolicy, appsv1.OrderedReadyPodManagement, appsv1.ParallelPodManagement)
	update, u := c.at("updateStrategy"), s.UpdateStrategy
	oneOf(update.at("type"), u.Type, appsv1.RollingUpdateStatefulSetStrategyType, appsv1.OnDeleteStatefulSetStrategyType)
	update.at("rollingUpdate").forbid(u.RollingUpdate != nil && u.Type == appsv1.OnDeleteStatefulSetStrategyType,
		"it does not go with OnDelete: set it to null")
	atLeast(update.at("rollingUpdate", "partition"), optional.Value(u.RollingUpdate).Partition, 0)
	atLeast(c.at("ordinals", "start"), new(optional.Value(s.Ordinals).Start), 0)
	retention, p := c.at("persistentVolumeClaimRetentionPolicy"), optional.Value(s.PersistentVolumeClaimRetentionPolicy)
	oneOf(retention.at("whenDeleted"), p.WhenDeleted, "Retain", "Delete")
	oneOf(retention.at("whenScaled"), p.WhenScaled, "Retain", "Delete")
	c.at("volumeClaimTemplates").each(len(s.VolumeClaimTemplates), func(c checker, i int) { c.at("spec").claim(&s.VolumeClaimTemplates[i].Spec) })
}

func (c checker) daemonSet(s *appsv1.DaemonSetSpec) {
	atLeast(c.at("minReadySeconds"), &s.MinReadySeconds, 0)
	atLeast(c.at("revisionHistoryLimit"), s.RevisionHistoryLimit, 0)
	c.lasting(s.Selector, &s.Template, nil)
	update, u := c.at("updateStrategy"), s.UpdateStrategy
	oneOf(update.at("type"), u.Type, appsv1.RollingUpdateDaemonSetStrategyType, appsv1.OnDeleteDaemonSetStrategyType)
	if r := u.RollingUpdate; r != nil && u.Type == appsv1.RollingUpdateDaemonSetStrategyType {
		c := update.at("rollingUpdate")
		away, surge := c.at("maxUnavailable").share(r.MaxUnavailable, true), c.at("maxSurge").share(r.MaxSurge, true)
		c.at("maxUnavailable").want((away == 0) != (surge == 0), away, "either it or `maxSurge` must be 0, and not both")
	}
}

func (c checker) job(s *batchv1.JobSpec) {
	atLeast(c.at("parallelism"), s.Parallelism, 0)
	atLeast(c.at("completions"), s.Completions, 0)
	atLeast(c.at("activeDeadlineSeconds"), s.ActiveDeadlineSeconds, 0)
	atLeast(c.at("backoffLimit"), s.BackoffLimit, 0)
	atLeast(c.at("backoffLimitPerIndex"), s.BackoffLimitPerIndex, 0)
	atLeast(c.at("maxFailedIndexes"), s.MaxFailedIndexes, 0)
	atLeast(c.at("ttlSecondsAfterFinished"), s.TTLSecondsAfterFinished, 0)
	oneOf(c.at("completionMode"), optional.Value(s.CompletionMode), "", batchv1.NonIndexedCompletion, batchv1.IndexedCompletion)
	indexed := optional.Value(s.CompletionMode) == batchv1.IndexedCompletion
	c.at("completions").require(!indexed || s.Completions != nil, "the completionMode Indexed needs it")
	c.at("backoffLimitPerIndex").forbid(!indexed && s.BackoffLimitPerIndex != nil, "it needs the completionMode Indexed")
	c.at("successPolicy").forbid(!indexed && s.SuccessPolicy != nil, "it needs the completionMode Indexed")
	c.at("backoffLimitPerIndex").require(s.MaxFailedIndexes == nil || s.BackoffLimitPerIndex != nil, "maxFailedIndexes needs it")
	oneOf(c.at("podReplacementPolicy"), optional.Value(s.PodReplacementPolicy), "", batchv1.TerminatingOrFailed, batchv1.Failed)
	c.at("selector").selector(s.Selector)
	c.at("selector").require(!optional.Value(s.ManualSelector) || s.Selector != nil, "manualSelector needs it")
	c.at("template").template(&s.Template, nil)
	restart := c.at("template", "spec", "restartPolicy")
	oneOf(restart, s.Template.Spec.RestartPolicy, corev1.RestartPolicyOnFailure, corev1.RestartPolicyNever)
	if p := s.PodFailurePolicy; p != nil {
		restart.want(s.Template.Spec.RestartPolicy == corev1.RestartPolicyNever, s.Template.Spec.RestartPolicy, "must be Never with a podFailurePolicy")
		c.at("podFailurePolicy", "rules").each(len(p.Rules), func(c checker, i int) { c.failureRule(&p.Rules[i], &s.Template.Spec) })
	}
}

func (c checker) failureRule(r *batchv1.PodFailurePolicyRule, pod *corev1.PodSpec) {
	oneOf(c.at("action"), r.Action, "FailJob", "FailIndex", "Ignore", "Count")
	c.require((r.OnExitCodes == nil) != (len(r.OnPodConditions) == 0), "one of onExitCodes and onPodConditions")
	if codes := r.OnExitCodes; codes != nil {
		oneOf(c.at("onExitCodes", "operator"), codes.Operator, "In", "NotIn")
		c.at("onExitCodes", "values").require(len(codes.Values) > 0, "")
		c.at("onExitCodes", "values").forbid(codes.Operator == "In" && slices.Contains(codes.Values, 0), "0 is no failure")
		named := func(k corev1.Container) bool { return codes.ContainerName == nil || k.Name == *codes.ContainerName }
		c.at("onExitCodes", "containerName").want(slices.ContainsFunc(slices.Concat(pod.Containers, pod.InitContainers), named),
			optional.Value(codes.ContainerName), "the pod has no such container")
	}
	c.at("onPodConditions").each(len(r.OnPodConditions), func(c checker, i int) {
		c.at("type").text(string(r.OnPodConditions[i].Type), content.IsLabelKey)
		oneOf(c.at("status"), r.OnPodConditions[i].Status, corev1.ConditionTrue, corev1.ConditionFalse, corev1.ConditionUnknown)
	})
}

// cronJob leaves the form of the schedule to the converter.
func (c checker) cronJob(s *batchv1.CronJobSpec) {
	c.at("schedule").require(s.Schedule != "", "")
	if zone := s.TimeZone; zone != nil {
		_, err := time.LoadLocation(*zone)
		c.at("timeZone").want(err == nil && *zone != "" && !strings.EqualFold(*zone, "Local"), *zone, "must be a time zone such as Europe/Berlin")
	}
	atLeast(c.at("startingDeadlineSeconds"), s.StartingDeadlineSeconds, 0)
	atLeast(c.at("successfulJobsHistoryLimit"), s.SuccessfulJobsHistoryLimit, 0)
	atLeast(c.at("failedJobsHistoryLimit"), s.FailedJobsHistoryLimit, 0)
	oneOf(c.at("concurrencyPolicy"), s.ConcurrencyPolicy, batchv1.AllowConcurrent, batchv1.ForbidConcurrent, batchv1.ReplaceConcurrent)
	job := c.at("jobTemplate", "spec")
	job.job(&s.JobTemplate.Spec)
	job.at("selector").forbid(s.JobTemplate.Spec.Selector != nil, "each Job gets its own")
}

func (c checker) budget(s *policyv1.PodDisruptionBudgetSpec) {
	c.forbid(s.MinAvailable != nil && s.MaxUnavailable != nil, "minAvailable and maxUnavailable cannot be both set")
	c.at("minAvailable").share(s.MinAvailable, true)
	c.at("maxUnavailable").share(s.MaxUnavailable, true)
	c.at("selector").selector(s.Selector)
	oneOf(c.at("unhealthyPodEvictionPolicy"), optional.Value(s.UnhealthyPodEvictionPolicy), "", policyv1.IfHealthyBudget, policyv1.AlwaysAllow)
}

func (c checker) priorityClass(o *schedulingv1.PriorityClass) {
	if !strings.HasPrefix(o.Name, "system-") {
		between(c.at("value"), &o.Value, math.MinInt32, highestUserPriority)
	}
	oneOf(c.at("preemptionPolicy"), optional.Value(o.PreemptionPolicy), corev1.PreemptLowerPriority, corev1.PreemptNever)
}

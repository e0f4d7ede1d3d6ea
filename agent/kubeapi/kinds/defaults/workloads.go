package defaults

import (
	"maps"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

const history = 10

// template handles the defaults of a pod template. It also supplies a selector for workloads from steppe apply, which may omit it.
func (d direction) template(t *corev1.PodTemplateSpec, selector **metav1.LabelSelector) {
	if len(t.Labels) > 0 && (d == strip || *selector == nil) {
		whole(d, selector, &metav1.LabelSelector{MatchLabels: maps.Clone(t.Labels)})
	}
	d.pod(&t.Spec, corev1.RestartPolicyAlways)
}

func (d direction) replicationController(s *corev1.ReplicationControllerSpec) {
	pointer(d, &s.Replicas, 1)
	if s.Template != nil {
		whole(d, &s.Selector, maps.Clone(s.Template.Labels))
		d.pod(&s.Template.Spec, corev1.RestartPolicyAlways)
	}
}

func (d direction) deployment(s *appsv1.DeploymentSpec) {
	pointer(d, &s.Replicas, 1)
	pointer(d, &s.RevisionHistoryLimit, history)
	pointer(d, &s.ProgressDeadlineSeconds, 600)
	value(d, &s.Strategy.Type, appsv1.RollingUpdateDeploymentStrategyType)
	nested(d, &s.Strategy.RollingUpdate, s.Strategy.Type == appsv1.RollingUpdateDeploymentStrategyType, func(r *appsv1.RollingUpdateDeployment) {
		pointer(d, &r.MaxUnavailable, intstr.FromString("25%"))
		pointer(d, &r.MaxSurge, intstr.FromString("25%"))
	})
	d.template(&s.Template, &s.Selector)
}

func (d direction) statefulSet(s *appsv1.StatefulSetSpec) {
	pointer(d, &s.Replicas, 1)
	pointer(d, &s.RevisionHistoryLimit, history)
	value(d, &s.PodManagementPolicy, appsv1.OrderedReadyPodManagement)
	u := &s.UpdateStrategy
	value(d, &u.Type, appsv1.RollingUpdateStatefulSetStrategyType)
	nested(d, &u.RollingUpdate, u.Type == appsv1.RollingUpdateStatefulSetStrategyType, func(r *appsv1.RollingUpdateStatefulSetStrategy) {
		pointer(d, &r.Partition, 0)
	})
	nested(d, &s.PersistentVolumeClaimRetentionPolicy, true, func(p *appsv1.StatefulSetPersistentVolumeClaimRetentionPolicy) {
		value(d, &p.WhenDeleted, appsv1.RetainPersistentVolumeClaimRetentionPolicyType)
		value(d, &p.WhenScaled, appsv1.RetainPersistentVolumeClaimRetentionPolicyType)
	})
	for i := range s.VolumeClaimTemplates {
		claim := &s.VolumeClaimTemplates[i]
		d.object(claim)
		value(d, &claim.TypeMeta, metav1.TypeMeta{APIVersion: "v1", Kind: "PersistentVolumeClaim"})
		value(d, &claim.Status.Phase, corev1.ClaimPending)
	}
	d.template(&s.Template, &s.Selector)
}

func (d direction) daemonSet(s *appsv1.DaemonSetSpec) {
	pointer(d, &s.RevisionHistoryLimit, history)
	u := &s.UpdateStrategy
	value(d, &u.Type, appsv1.RollingUpdateDaemonSetStrategyType)
	nested(d, &u.RollingUpdate, u.Type == appsv1.RollingUpdateDaemonSetStrategyType, func(r *appsv1.RollingUpdateDaemonSet) {
		pointer(d, &r.MaxUnavailable, intstr.FromInt32(1))
		pointer(d, &r.MaxSurge, intstr.FromInt32(0))
	})
	d.template(&s.Template, &s.Selector)
}

func (d direction) job(j *batchv1.Job) {
	s := &j.Spec
	if s.Parallelism == nil || d == strip && *s.Parallelism == 1 {
		pointer(d, &s.Completions, 1)
	}
	pointer(d, &s.Parallelism, 1)
	if s.BackoffLimitPerIndex == nil {
		pointer(d, &s.BackoffLimit, 6)
	}
	pointer(d, &s.CompletionMode, batchv1.NonIndexedCompletion)
	pointer(d, &s.Suspend, false)
	pointer(d, &s.ManualSelector, false)
	if s.PodFailurePolicy == nil {
		pointer(d, &s.PodReplacementPolicy, batchv1.TerminatingOrFailed)
	} else {
		pointer(d, &s.PodReplacementPolicy, batchv1.Failed)
	}
	d.jobPods(s)
	if j.UID == "" || s.ManualSelector != nil && *s.ManualSelector {
		return
	}
	// Generate the selector and labels as Kubernetes does, because kubectl logs and describe use them to find a Job's pods.
	uid := string(j.UID)
	whole(d, &s.Selector, &metav1.LabelSelector{MatchLabels: map[string]string{batchv1.ControllerUidLabel: uid}})
	d.label(&s.Template.Labels, batchv1.ControllerUidLabel, uid)
	d.label(&s.Template.Labels, "controller-uid", uid)
	d.label(&s.Template.Labels, batchv1.JobNameLabel, j.Name)
	d.label(&s.Template.Labels, "job-name", j.Name)
}

func (d direction) cronJob(s *batchv1.CronJobSpec) {
	value(d, &s.ConcurrencyPolicy, batchv1.AllowConcurrent)
	pointer(d, &s.Suspend, false)
	pointer(d, &s.SuccessfulJobsHistoryLimit, 3)
	pointer(d, &s.FailedJobsHistoryLimit, 1)
	d.jobPods(&s.JobTemplate.Spec)
}

func (d direction) jobPods(s *batchv1.JobSpec) {
	d.pod(&s.Template.Spec, corev1.RestartPolicyOnFailure)
	if s.PodFailurePolicy == nil {
		return
	}
	for _, rule := range s.PodFailurePolicy.Rules {
		for i := range rule.OnPodConditions {
			value(d, &rule.OnPodConditions[i].Status, corev1.ConditionTrue)
		}
	}
}

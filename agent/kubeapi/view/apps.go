package view

import (
	"cmp"
	"strconv"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// revisionAnnotation has the number of a Deployment's or ReplicaSet's revision.
const revisionAnnotation = "deployment.kubernetes.io/revision"

// reasonDeadline is the condition reason that makes clients such as kubectl stop waiting for a rollout.
const reasonDeadline = "ProgressDeadlineExceeded"

func (r *Reader) deployment(w *workload, d *appsv1.Deployment) {
	c := r.census(w)
	d.Spec.Replicas = w.replicas(d.Spec.Replicas)
	want := *d.Spec.Replicas
	annotate(d, revisionAnnotation, strconv.FormatInt(w.revision().Number, 10))
	d.Status = appsv1.DeploymentStatus{
		ObservedGeneration: w.observed(), Replicas: c.replicas, UpdatedReplicas: c.updated, ReadyReplicas: c.ready,
		AvailableReplicas: c.available, UnavailableReplicas: max(0, max(want, c.replicas)-c.available),
	}
	add := func(kind appsv1.DeploymentConditionType, is bool, o obstacle) {
		d.Status.Conditions = append(d.Status.Conditions, appsv1.DeploymentCondition{
			Type: kind, Status: truth(is), Reason: o.reason, Message: o.message, LastUpdateTime: at(o.since), LastTransitionTime: at(o.since),
		})
	}
	if c.available >= want-mayBeUnavailable(d) {
		add(appsv1.DeploymentAvailable, true, obstacle{reason: "MinimumReplicasAvailable", message: "Enough pods are available.", since: c.changed})
	} else {
		add(appsv1.DeploymentAvailable, false, obstacle{reason: "MinimumReplicasUnavailable", message: "Too few pods are available.", since: c.changed})
	}
	going, why := r.progress(w, want)
	add(appsv1.DeploymentProgressing, going, why)
	if d.Spec.Paused {
		c := &d.Status.Conditions[1]
		c.Status, c.Reason, c.Message = corev1.ConditionUnknown, "DeploymentPaused", "kubectl rollout resume lets it go on."
		if w.row.Memo[kube.MemoPaused] != "" && kube.TemplateHash(w.row.Manifest) != w.revision().Hash {
			d.Status.UpdatedReplicas = 0
		}
	}
	if o := r.obstacle(w); o != nil && o.reason == reasonUnplaced {
		add(appsv1.DeploymentReplicaFailure, true, *o)
	}
}

// mayBeUnavailable returns how many pods a Deployment may lack while still counting as available. At least one pod is always required.
func mayBeUnavailable(d *appsv1.Deployment) int32 {
	if d.Spec.Strategy.Type == appsv1.RecreateDeploymentStrategyType {
		return 0
	}
	share := new(intstr.FromString("25%"))
	if u := d.Spec.Strategy.RollingUpdate; u != nil {
		share = cmp.Or(u.MaxUnavailable, share)
	}
	n, _ := intstr.GetScaledValueFromIntOrPercent(share, int(*d.Spec.Replicas), false) // cannot fail: the value was validated when the Deployment was converted
	return max(0, min(int32(n), *d.Spec.Replicas-1))
}

// progress reports whether a workload's rollout goes on or has succeeded, and says why.
func (r *Reader) progress(w *workload, want int32) (going bool, why obstacle) {
	c, d := r.census(w), r.rollout(w)
	if o := r.obstacle(w); o != nil && o.reason != reasonUnplaced {
		return false, *o
	}
	switch complete := c.replicas == want && c.updated == want && c.available == want; {
	case complete, d != nil && d.Status == model.DeploymentSuccessful:
		return true, obstacle{reason: "NewReplicaSetAvailable", message: model.DeploymentDescSuccessful, since: c.changed}
	case d == nil:
		return true, obstacle{reason: "ReplicaSetUpdated", message: model.DeploymentDescRunning, since: c.changed}
	case d.Status == model.DeploymentFailed:
		return false, obstacle{reason: reasonDeadline, message: d.StatusDescription, since: d.ModifyTime}
	}
	return true, obstacle{reason: "ReplicaSetUpdated", message: d.StatusDescription, since: d.CreateTime}
}

// trouble returns the problem that blocks a workload, or nil. It is for kinds that have no standard conditions in Kubernetes.
func (r *Reader) trouble(w *workload, want int32) *obstacle {
	if going, why := r.progress(w, want); !going {
		return &why
	}
	return r.obstacle(w)
}

func (r *Reader) statefulSet(w *workload, s *appsv1.StatefulSet) {
	c := r.census(w)
	s.Spec.Replicas = w.replicas(s.Spec.Replicas)
	// The current revision is the oldest one that some pod is still running.
	current := w.revision().Hash
	for _, revision := range w.row.Revisions {
		if revision.Hash != w.revision().Hash && c.byHash[revision.Hash].replicas > 0 {
			current = revision.Hash
			break
		}
	}
	s.Status = appsv1.StatefulSetStatus{
		ObservedGeneration: w.observed(), Replicas: c.replicas, ReadyReplicas: c.ready, AvailableReplicas: c.available, UpdatedReplicas: c.updated,
		CurrentReplicas: c.byHash[current].replicas, CurrentRevision: w.revisionName(current), UpdateRevision: w.revisionName(w.revision().Hash),
	}
	if s.Spec.UpdateStrategy.Type == appsv1.OnDeleteStatefulSetStrategyType { // its pods keep their job version even when it is scaled
		s.Status.UpdatedReplicas = c.byHash[w.revision().Hash].replicas
	}
	// Without a partition, clients detect a rollout only by comparing revisions. An update that a Service or a ConfigMap has
	// caused does not change the revision.
	if current == w.revision().Hash && s.Status.UpdatedReplicas < c.replicas {
		s.Status.CurrentRevision = ""
	}
	if o := r.trouble(w, *s.Spec.Replicas); o != nil {
		s.Status.Conditions = []appsv1.StatefulSetCondition{{
			Type: "Progressing", Status: corev1.ConditionFalse, Reason: o.reason, Message: o.message, LastTransitionTime: at(o.since),
		}}
	}
}

func (r *Reader) daemonSet(w *workload, s *appsv1.DaemonSet) {
	c, want := r.census(w), r.wantedNodes(w)
	s.Status = appsv1.DaemonSetStatus{
		ObservedGeneration: w.observed(), DesiredNumberScheduled: want, CurrentNumberScheduled: c.replicas, UpdatedNumberScheduled: c.updated,
		NumberReady: c.ready, NumberAvailable: c.available, NumberUnavailable: want - c.available,
	}
	if w.job != nil && (w.job.Stop || !r.decided(w.job)) {
		s.Status.ObservedGeneration = w.row.Generation - 1 // otherwise clients would see 0 of 0 pods as a finished rollout
	}
	if d := r.rollout(w); d != nil && d.Status == model.DeploymentSuccessful {
		s.Status.UpdatedNumberScheduled = c.replicas // ineligible nodes keep their old pods, so count those as updated
	}
	if s.Spec.UpdateStrategy.Type == appsv1.OnDeleteDaemonSetStrategyType {
		s.Status.UpdatedNumberScheduled = c.byHash[w.revision().Hash].replicas
	}
	if o := r.trouble(w, want); o != nil {
		s.Status.Conditions = []appsv1.DaemonSetCondition{{
			Type: "Progressing", Status: corev1.ConditionFalse, Reason: o.reason, Message: o.message, LastTransitionTime: at(o.since),
		}}
	}
}

// wantedNodes returns on how many nodes a DaemonSet should run.
func (r *Reader) wantedNodes(w *workload) int32 {
	nodes := map[string]bool{}
	for a := range r.allocsOf(w) {
		if !a.ServerTerminal() && r.origin(a).shows(a) {
			nodes[a.NodeID] = true
		}
	}
	want := len(nodes)
	if _, m := r.unplaced(w); m != nil && m.NodesExhausted > 0 {
		want += m.CoalescedFailures + 1
	}
	if d := r.rollout(w); d.Active() {
		for _, g := range d.TaskGroups {
			want = max(len(nodes), g.DesiredTotal)
		}
	}
	return max(int32(want), r.census(w).replicas)
}

// decided reports whether the scheduler has looked at a job's current version.
func (r *Reader) decided(job *model.Job) bool {
	pending := false
	for e := range r.snap.EvalsByJob(job.Namespace, job.ID) {
		if e.Status == model.EvalComplete && e.SnapshotIndex >= job.JobModifyIndex {
			return true
		}
		pending = pending || e.Status == model.EvalPending
	}
	return !pending
}

func (r *Reader) replicaSet(w *workload, s *appsv1.ReplicaSet) {
	s.Spec.Replicas = w.replicas(s.Spec.Replicas)
	s.Status = replicaSetStatus(r.census(w).counts, w.observed(), r.obstacle(w))
}

// replicaSetStatus builds a ReplicaSet's status. The obstacle may be nil.
func replicaSetStatus(c counts, observed int64, o *obstacle) appsv1.ReplicaSetStatus {
	s := appsv1.ReplicaSetStatus{
		ObservedGeneration: observed, Replicas: c.replicas, FullyLabeledReplicas: c.replicas, ReadyReplicas: c.ready, AvailableReplicas: c.available,
	}
	if o != nil {
		s.Conditions = []appsv1.ReplicaSetCondition{{
			Type: appsv1.ReplicaSetReplicaFailure, Status: corev1.ConditionTrue, Reason: o.reason, Message: o.message, LastTransitionTime: at(o.since),
		}}
	}
	return s
}

func (r *Reader) replicationController(w *workload, s *corev1.ReplicationController) {
	c := r.census(w)
	s.Spec.Replicas = w.replicas(s.Spec.Replicas)
	s.Status = corev1.ReplicationControllerStatus{
		ObservedGeneration: w.observed(), Replicas: c.replicas, FullyLabeledReplicas: c.replicas, ReadyReplicas: c.ready, AvailableReplicas: c.available,
	}
	if o := r.obstacle(w); o != nil {
		s.Status.Conditions = []corev1.ReplicationControllerCondition{{
			Type: corev1.ReplicationControllerReplicaFailure, Status: corev1.ConditionTrue,
			Reason: o.reason, Message: o.message, LastTransitionTime: at(o.since),
		}}
	}
}

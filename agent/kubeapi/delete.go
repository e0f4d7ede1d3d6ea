package kubeapi

import (
	"cmp"
	"net/http"
	"slices"
	"strconv"
	"time"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// contentFinalizer keeps a namespace or a CRD from being removed until the garbage collector has deleted its objects.
const contentFinalizer = "steppe.io/content"

// builtinFinalizers are those of Kubernetes' own controllers. An exported manifest may have them, and nothing here would remove them.
var builtinFinalizers = []string{
	kube.ClaimProtection, "kubernetes.io/pv-protection", "kubernetes.io/pv-controller", "batch.kubernetes.io/job-tracking",
	"service.kubernetes.io/load-balancer-cleanup", "customresourcecleanup.apiextensions.k8s.io", "external-provisioner.volume.kubernetes.io/finalizer",
}

func (q *request) delete() error {
	body, err := q.body()
	if err != nil {
		return err
	}
	options, err := kinds.DecodeDeleteOptions(q.r.Header.Get("Content-Type"), body)
	if err != nil {
		return err
	}
	if policy := q.param("propagationPolicy"); policy != "" {
		options.PropagationPolicy = new(metav1.DeletionPropagation(policy))
	}
	if seconds, err := strconv.ParseInt(q.param("gracePeriodSeconds"), 10, 64); err == nil {
		options.GracePeriodSeconds = &seconds
	}
	if err := q.setDryRun(options.DryRun); err != nil {
		return err
	}
	if q.name == "" {
		return q.deleteCollection(options)
	}
	if err := q.authorize("delete"); err != nil {
		return err
	}
	answer, err := q.deleteObject(options, q.admitDeletion)
	if err != nil {
		return err
	}
	return q.send(http.StatusOK, answer)
}

func (q *request) deleteCollection(options *metav1.DeleteOptions) error {
	s, err := q.selection()
	if err != nil {
		return err
	}
	if err := q.authorize("deletecollection"); err != nil {
		return err
	}
	reader := q.viewOf(q.snap)
	names, err := q.names(reader, s)
	if err != nil {
		return err
	}
	for _, name := range names {
		o, err := q.selected(reader, s, name)
		if o != nil {
			q.name = name.Name
			_, err = q.deleteObject(options, q.admitDeletion)
		}
		if err = cmp.Or(err, q.ctx.Err()); err != nil && !apierrors.IsNotFound(err) {
			return err
		}
	}
	q.name = ""
	return q.send(http.StatusOK, metav1.Status{TypeMeta: coreType("Status"), Status: metav1.StatusSuccess})
}

// deleteObject deletes the request's object, or marks it if it has finalizers. It returns the answer for the client.
// Each of checks may refuse the deletion.
func (q *request) deleteObject(options *metav1.DeleteOptions, checks ...func(kinds.Object) error) (answer any, err error) {
	q.deletion = options
	err = q.attempt(func() error {
		current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
		if err != nil {
			return err
		}
		if current == nil {
			return q.notFound()
		}
		if p := options.Preconditions; p != nil {
			if err := q.checkPreconditions(current, optional.Value(p.UID), optional.Value(p.ResourceVersion)); err != nil {
				return err
			}
		}
		for _, check := range checks {
			if err := check(current); err != nil {
				return err
			}
		}
		answer = current
		gone, err := q.beginDeletion(current, options)
		if gone {
			details := &metav1.StatusDetails{Name: q.name, Group: q.res.Group, Kind: q.res.Plural, UID: current.GetUID()}
			answer = metav1.Status{TypeMeta: coreType("Status"), Status: metav1.StatusSuccess, Details: details}
		} else if current.GetDeletionTimestamp() == nil {
			current.SetDeletionTimestamp(new(metav1.Now()))
		}
		return err
	})
	return answer, err
}

// beginDeletion starts deleting the object, and reports whether it is already gone.
func (q *request) beginDeletion(current kinds.Object, options *metav1.DeleteOptions) (gone bool, err error) {
	row := q.snap.Object(q.key())
	switch {
	case q.restoresBuiltin():
		current.SetUID(uuid.NewUUID()) // kubectl waits until the object has another UID than the answer
		return true, nil
	case q.is("Pod"):
		return false, q.deletePod(current.(*corev1.Pod), options)
	case q.takesVolume(current):
		return q.deleteInstanceClaim(current, row, options)
	case row == nil && q.key().VariablePath() != "":
		return true, q.remove()
	case q.is("Namespace"):
		if row, err = q.namespaceToDelete(current); err != nil {
			return false, err
		}
	case row == nil:
		return false, q.deleteView(current)
	}
	if row.DeleteTime != 0 {
		return false, nil
	}
	next := *row
	if next.Finalizers, err = q.finalizersFor(row, optional.Value(options.PropagationPolicy)); err != nil {
		return false, err
	}
	next.DeleteTime = time.Now().UnixNano()
	if isClaimInUse(q.snap, &next) {
		next.Finalizers = append(next.Finalizers, kube.ClaimProtection)
	}
	next.DeletesVolumes = next.DeletesVolumes || !q.unattended && q.reclaims(row)
	if len(next.Finalizers) == 0 {
		return true, q.remove()
	}
	if q.is(kube.ClaimKind) && !next.DeletesVolumes && len(q.snap.VolumesNamed(q.namespace, q.name)) > 0 {
		q.warn("its data stays, and a new claim of that name gets it: steppe volume delete removes it")
	}
	write := q.newWrite("delete")
	if slices.Contains(next.Finalizers, metav1.FinalizerOrphanDependents) {
		if write.Put, err = q.claimsToKeep(row); err != nil {
			return false, err
		}
	}
	write.Put = append(write.Put, msg.ObjectPut{Object: next})
	return false, q.commit(write)
}

// finalizersFor returns the finalizers that must finish before an object is removed.
func (q *request) finalizersFor(row *kube.Object, policy metav1.DeletionPropagation) ([]string, error) {
	finalizers := seq.Select(row.Finalizers, func(name string) bool { return !slices.Contains(builtinFinalizers, name) })
	if q.is("Namespace") || q.res.Group == kinds.Extensions {
		finalizers = append(finalizers, contentFinalizer)
	}
	switch policy {
	case "", metav1.DeletePropagationBackground:
	case metav1.DeletePropagationForeground:
		finalizers = append(finalizers, metav1.FinalizerDeleteDependents)
	case metav1.DeletePropagationOrphan:
		if row.Job != "" && !q.is("Pod") {
			if why := q.orphanObstacle(row); why != "" {
				return nil, translate.Unsupported{{Field: "propagationPolicy", Text: why}}
			}
			q.warn("its pods go on as the job %q, with their routes, until a %s of this name takes them over or steppe job delete ends them",
				row.Job, q.res.Kind)
		}
		finalizers = append(finalizers, metav1.FinalizerOrphanDependents)
	default:
		return nil, apierrors.NewBadRequest("propagationPolicy must be Background, Foreground or Orphan")
	}
	return finalizers, nil
}

// orphanObstacle says why a workload's job cannot outlive it, or returns "".
func (q *request) orphanObstacle(row *kube.Object) string {
	switch job := q.snap.Job(row.Key.Namespace, row.Job); {
	case row.Key.Group == kube.Batch || q.is("Pod"):
		return "pods cannot outlive their " + q.res.Kind + ": leave out --cascade=orphan"
	case job != nil && !job.Group(job.ID).BindsLate():
		return "its job is from an older release or from a job file, and no workload could take it over: first run kubectl rollout restart"
	}
	return ""
}

// putRow saves a change to an object's stored record, such as its finalizers, that leaves the manifest as it is.
func (q *request) putRow(verb string, row kube.Object) error {
	write := q.newWrite(verb)
	write.Put = []msg.ObjectPut{{Object: row}}
	return q.commit(write)
}

// remove deletes the request's object, together with the job or other resource that it was converted to.
func (q *request) remove() error {
	write, key := q.newWrite("delete"), q.key()
	change := translate.Change{Key: key}
	if row := q.snap.Object(key); row != nil {
		write.Delete = []kube.Ref{{Key: key, ModifyIndex: row.ModifyIndex, Ending: row.Ending}}
		change.Orphans = row.Job != "" && slices.Contains(row.Finalizers, metav1.FinalizerOrphanDependents) && q.orphanObstacle(row) == ""
		asked := row.DeletesVolumes || row.DeleteTime == 0 && !q.unattended
		if asked && q.reclaims(row) && !isMounted(q.snap, q.snap.VolumesNamed(q.namespace, q.name)) {
			change.TakesVolume, write.Delete[0].Volume = true, q.name
		}
	}
	if row := q.snap.Object(kube.Key{Namespace: q.namespace, Kind: "Endpoints", Name: q.name}); row != nil && q.is("Service") && len(row.Finalizers) == 0 {
		write.Delete = append(write.Delete, kube.Ref{Key: row.Key, ModifyIndex: row.ModifyIndex})
	}
	if key.VariablePath() != "" {
		write.Variables = q.variableWrite(nil)
	}
	if key.Converted() && optional.Value(q.snap.Object(key)).Memo[kube.MemoDefined] == "" {
		if err := q.translate(change, write); err != nil {
			return err
		}
	}
	return q.commit(write)
}

// deleteView deletes a derived object, which is possible only for a Job that a CronJob has started, and a StatefulSet's claim on a host volume.
func (q *request) deleteView(current kinds.Object) error {
	if claim, ok := current.(*corev1.PersistentVolumeClaim); ok && len(q.snap.VolumesNamed(q.namespace, claim.Spec.VolumeName)) > 0 {
		write := q.newWrite("delete")
		write.Delete = []kube.Ref{{Key: q.key(), Volume: claim.Spec.VolumeName}}
		return q.commit(write)
	}
	job := q.viewOf(q.snap).Launch(q.res, q.viewName())
	if job == nil {
		return q.viewOnly(current)
	}
	write := q.newWrite("delete")
	// What a history limit removes skips the trash, where a run every minute would push out what users have deleted.
	write.Purge = []msg.JobDeregisterRequest{{WriteOptions: msg.WriteOptions{Namespace: q.namespace}, JobID: job.ID, Purge: true, Forever: q.unattended}}
	return q.commit(write)
}

package view

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/model/kube"
)

const causeAnnotation = "kubernetes.io/change-cause"

// revisionName names the ReplicaSet or ControllerRevision of a template.
func (w *workload) revisionName(hash string) string { return w.name.Name + "-" + hash }

func (w *workload) revisionUID(hash string) types.UID { return uidOf(w.uid, hash) }

func (s *nameSet) addRevisions(row *kube.Object) {
	for _, revision := range row.Revisions {
		s.add(row.Key.Namespace, row.Key.Name+"-"+revision.Hash)
	}
}

// revisionOf returns the ReplicaSet or ControllerRevision (as res says) for one of a workload's pod templates, with only its
// metadata, and the newest revision that has this template. All results are nil if there is none.
func (r *Reader) revisionOf(res *kinds.Resource, kind string, name Name) (kinds.Object, *workload, *kube.Revision) {
	owner, hash, _ := strings.CutLast(name.Name, "-")
	w := r.workload(kind, Name{name.Namespace, owner})
	if w == nil {
		return nil, nil, nil
	}
	var oldest, newest *kube.Revision
	for i := range w.row.Revisions {
		if revision := &w.row.Revisions[i]; revision.Hash == hash {
			oldest, newest = cmp.Or(oldest, revision), revision
		}
	}
	if newest == nil {
		return nil, nil, nil
	}
	o := made(res, name, w.revisionUID(hash), oldest.Time, w.row.ModifyIndex)
	o.SetOwnerReferences(w.asOwner())
	// Copy the workload's annotations, because kubectl rollout undo replaces a Deployment's annotations with those of the ReplicaSet.
	annotations := with(r.manifest(w.row).GetAnnotations())
	delete(annotations, corev1.LastAppliedConfigAnnotation)
	delete(annotations, causeAnnotation)
	delete(annotations, InjectedAnnotation)
	if newest.Cause != "" {
		annotations[causeAnnotation] = newest.Cause
	}
	o.SetAnnotations(annotations)
	return o, w, newest
}

func replicaSetSource() source {
	own := workloadSource("ReplicaSet", (*Reader).replicaSet)
	return source{
		tables: own.tables,
		get: func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
			if o, err := own.get(r, res, name); o != nil || err != nil {
				return o, err
			}
			return r.derivedReplicaSet(res, name), nil
		},
		derived: func(r *Reader, q Query, names *nameSet) {
			for row := range r.snap.ObjectsOfKind(kube.Apps, "Deployment", q.Namespace) {
				names.addRevisions(row)
			}
		},
		touched: func(e *entry, names *nameSet) {
			for _, w := range e.workloads() {
				if w.kind == "Deployment" {
					names.addRevisions(w.row)
				} else if w.kind == "ReplicaSet" {
					*names = append(*names, w.name)
				}
			}
		},
	}
}

// derivedReplicaSet returns the ReplicaSet of one of a Deployment's templates, or nil.
func (r *Reader) derivedReplicaSet(res *kinds.Resource, name Name) kinds.Object {
	o, w, revision := r.revisionOf(res, "Deployment", name)
	if o == nil {
		return nil
	}
	const label = appsv1.DefaultDeploymentUniqueLabelKey
	s, d, c := o.(*appsv1.ReplicaSet), r.manifest(w.row).(*appsv1.Deployment), r.census(w)
	s.Generation = 1
	s.Annotations[revisionAnnotation] = strconv.FormatInt(revision.Number, 10)
	s.Spec.Template = *r.shownTemplate(w, revision)
	s.Labels = with(s.Spec.Template.Labels, label, revision.Hash)
	s.Spec.Template.Labels = s.Labels
	s.Spec.Selector = new(*cmp.Or(d.Spec.Selector, &metav1.LabelSelector{}))
	s.Spec.Selector.MatchLabels = with(s.Spec.Selector.MatchLabels, label, revision.Hash)
	s.Spec.MinReadySeconds = d.Spec.MinReadySeconds
	pods := c.byHash[revision.Hash]
	if revision.Hash == w.revision().Hash {
		s.Spec.Replicas = w.replicas(d.Spec.Replicas)
		s.Status = replicaSetStatus(pods, s.Generation, r.obstacle(w))
	} else {
		s.Spec.Replicas = new(pods.replicas)
		s.Status = replicaSetStatus(pods, s.Generation, nil)
	}
	if revision.Hash == w.revision().Hash || pods.replicas > 0 {
		dependsOn(s, c.index)
	}
	return s
}

// revisedKinds are the kinds that have ControllerRevisions.
var revisedKinds = [...]string{"StatefulSet", "DaemonSet"}

func controllerRevisionSource() source {
	return source{
		get: (*Reader).controllerRevision,
		derived: func(r *Reader, q Query, names *nameSet) {
			for _, kind := range revisedKinds {
				for row := range r.snap.ObjectsOfKind(kube.Apps, kind, q.Namespace) {
					names.addRevisions(row)
				}
			}
		},
		touched: func(e *entry, names *nameSet) {
			for _, kind := range revisedKinds {
				for row := range e.rows(kube.Apps, kind) {
					names.addRevisions(row)
				}
			}
		},
	}
}

func (r *Reader) controllerRevision(res *kinds.Resource, name Name) (kinds.Object, error) {
	for _, kind := range revisedKinds {
		o, w, revision := r.revisionOf(res, kind, name)
		if o == nil {
			continue
		}
		c, t := o.(*appsv1.ControllerRevision), r.shownTemplate(w, revision)
		c.Revision = revision.Number
		c.Labels = with(t.Labels, choose(kind == "DaemonSet", appsv1.ControllerRevisionHashLabelKey, "controller.kubernetes.io/hash"), revision.Hash)
		var err error
		if c.Data.Raw, err = templatePatch(t); err != nil {
			return nil, fmt.Errorf("writing revision %d of the %s %q: %w", revision.Number, kind, w.name.Name, err)
		}
		return c, nil
	}
	return nil, nil
}

// shownTemplate returns the template of a revision as the caller may see it.
func (r *Reader) shownTemplate(w *workload, revision *kube.Revision) *corev1.PodTemplateSpec {
	t := undone(r.templateOf(w, revision), r.manifest(w.row).GetAnnotations()[InjectedAnnotation])
	if r.cfg.HidesSecrets == nil || !r.cfg.HidesSecrets(w.row.Key.Namespace) || revision.Hash == w.revision().Hash {
		return t
	}
	t, now := t.DeepCopy(), r.templateOf(w, w.revision()).Spec
	secret, whole := map[string]bool{}, false
	for _, c := range slices.Concat(now.InitContainers, now.Containers) {
		whole = whole || slices.ContainsFunc(c.EnvFrom, func(from corev1.EnvFromSource) bool { return from.SecretRef != nil })
		for _, e := range c.Env {
			secret[e.Name] = secret[e.Name] || e.ValueFrom != nil && e.ValueFrom.SecretKeyRef != nil
		}
	}
	for _, c := range slices.Concat(t.Spec.InitContainers, t.Spec.Containers) {
		for i, e := range c.Env {
			if _, stays := secret[e.Name]; e.Value != "" && (secret[e.Name] || whole && !stays) {
				c.Env[i].Value = mask.Hidden
			}
		}
	}
	return t
}

// templatePatch returns the strategic merge patch that sets a workload's pod template. Its keys are sorted, because kubectl
// compares it byte for byte with a patch that it generates itself.
func templatePatch(t *corev1.PodTemplateSpec) ([]byte, error) {
	template, err := runtime.DefaultUnstructuredConverter.ToUnstructured(t)
	if err != nil {
		return nil, err
	}
	template["$patch"] = "replace"
	return json.Marshal(map[string]any{"spec": map[string]any{"template": template}})
}

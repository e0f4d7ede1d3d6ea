package kube

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Keys of an object's Memo.
const (
	// MemoLate marks a workload whose job leaves labels, Services and the keys of ConfigMaps to run time.
	MemoLate = "late"
	// MemoPorts has the JSON of the ports that each image exposes.
	MemoPorts = "image_ports"
	// MemoVolumes has the JSON of the CSI or NFS volumes that claims have become.
	MemoVolumes = "volumes"
	// MemoPaused has the JSON of the pod template that a paused Deployment keeps running.
	MemoPaused = "paused_template"
	// MemoFirstMeta has the JSON of the labels and annotations from which a Pod's job was made, if they have changed since.
	MemoFirstMeta = "job_metadata"
	// MemoClasses has the JSON of what a workload's PriorityClass and RuntimeClass said when its pods last changed.
	MemoClasses = "classes"
)

const completionIndex = "batch.kubernetes.io/job-completion-index"

// DerivedUID computes a stable UID for a derived object from its identifying values.
func DerivedUID(parts ...any) string {
	h := sha256.Sum256(fmt.Appendln(nil, parts...))
	return fmt.Sprintf("%x-%x-%x-%x-%x", h[:4], h[4:6], h[6:8], h[8:10], h[10:16])
}

// podSource has the fields that describe pods, in a workload of any kind and in its templates.
type podSource struct {
	Metadata objectMeta
	Spec     struct {
		Template, JobTemplate                            *podSource
		ServiceName, CompletionMode, Hostname, Subdomain string
		ManualSelector                                   scalar
		InitContainers, Containers                       []struct {
			Image string
			Ports []struct{ Name, ContainerPort scalar }
		}
	}
}

// Pods describes the pods of one version of a workload's job.
type Pods struct {
	shared  model.AllocPod
	kind    string
	name    string
	indexed bool
	// revision is the label that names the pod template, if the kind has one.
	revision map[string]string
	// former are the labels in the meta of a Pod's job, if it has others by now.
	former map[string]string
}

// Pods reads the workload's manifest for a version of its job, or for a launch. current says that the version is the
// manifest's own.
func (o *Object) Pods(job *model.Job, current bool) *Pods {
	p := &Pods{kind: o.Key.Kind, name: o.Key.Name}
	m := &podSource{}
	decode(o.Manifest, m)
	m = cmp.Or(m.Spec.JobTemplate, m)
	template := cmp.Or(m.Spec.Template, m)
	if r := o.RevisionAt(job.JobModifyIndex); r != nil {
		if current {
			r = &o.Revisions[len(o.Revisions)-1]
		}
		template = &podSource{}
		decode(r.Template, template)
		p.revision = revisionLabel(o.Key, r.Hash)
	}
	p.indexed = m.Spec.CompletionMode == "Indexed"
	p.shared = model.AllocPod{
		Labels: overlay(template.Metadata.Labels, p.revision), Annotations: overlay(template.Metadata.Annotations),
		Hostname: template.Spec.Hostname, Subdomain: cmp.Or(m.Spec.ServiceName, template.Spec.Subdomain), Ports: o.portsOf(template),
	}
	switch {
	case p.kind == "Pod":
		var first objectMeta
		decode([]byte(o.Memo[MemoFirstMeta]), &first)
		p.former = first.Labels
		p.shared.Name, p.shared.UID = p.name, o.UID
		if job.Group(job.ID).ReadinessGates() != nil { // only then, so that old log entries give the same rows
			p.shared.Conditions = TrueConditions(o.Status)
		}
		p.shared.Hostname = fmt.Sprintf("%.63s", cmp.Or(p.shared.Hostname, p.name))
	case o.Key.Group == Batch && !m.Spec.ManualSelector.yes():
		p.shared.Labels = overlay(o.jobLabels(job), p.shared.Labels)
	}
	return p
}

func revisionLabel(key Key, hash string) map[string]string {
	switch key.Kind {
	case "Deployment":
		return map[string]string{"pod-template-hash": hash}
	case "StatefulSet":
		hash = key.Name + "-" + hash
	}
	return map[string]string{"controller-revision-hash": hash}
}

func (o *Object) jobLabels(job *model.Job) map[string]string {
	name, uid := o.Key.Name, o.UID
	if job.ParentID != "" {
		name, uid = name+strings.TrimPrefix(job.ID, job.ParentID+"/periodic"), DerivedUID(o.UID, job.ID, job.CreateIndex)
	}
	return map[string]string{"job-name": name, "batch.kubernetes.io/job-name": name, "controller-uid": uid, "batch.kubernetes.io/controller-uid": uid}
}

// portsOf returns the ports that a pod's containers declare, or else those that their images are known to expose.
func (o *Object) portsOf(pod *podSource) (ports []model.PodPort) {
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		for _, p := range c.Ports {
			ports = append(ports, model.PodPort{Name: string(p.Name), Number: p.ContainerPort.port()})
		}
	}
	if ports != nil {
		return ports
	}
	var exposed map[string][]int
	decode([]byte(o.Memo[MemoPorts]), &exposed)
	for _, c := range pod.Spec.Containers {
		for _, n := range exposed[c.Image] {
			ports = append(ports, model.PodPort{Number: n})
		}
	}
	return ports
}

// Of returns the pod of an allocation, without its Services. It keeps what clients have written to the pod of a workload.
func (p *Pods) Of(a *model.Allocation) model.AllocPod {
	pod, index := p.shared, strconv.Itoa(a.Index())
	switch {
	case p.kind == "StatefulSet":
		pod.Hostname = p.name + "-" + index
		pod.Labels = overlay(pod.Labels, map[string]string{"statefulset.kubernetes.io/pod-name": pod.Hostname, "apps.kubernetes.io/pod-index": index})
	case p.indexed:
		pod.Hostname = cmp.Or(pod.Hostname, p.name+"-"+index)
		pod.Labels = overlay(pod.Labels, map[string]string{completionIndex: index})
		pod.Annotations = overlay(pod.Annotations, map[string]string{completionIndex: index})
	case pod.Hostname == "" && pod.Subdomain != "":
		pod.Hostname = fmt.Sprintf("%.54s-%.8s", p.name, a.ID)
	}
	pod.Removed = Missing(slices.Collect(maps.Keys(p.former)), pod.Labels)
	if a.Pod == nil {
		return pod
	}
	pod.Grace = a.Pod.Grace
	if p.kind != "Pod" {
		pod.Labels, pod.Annotations = overlay(a.Pod.Labels, p.revision), a.Pod.Annotations
		pod.Removed, pod.EditIndex = a.Pod.Removed, a.Pod.EditIndex
		pod.Status, pod.Conditions = a.Pod.Status, a.Pod.Conditions
	}
	return pod
}

// TrueConditions returns the types of the conditions that are true in the JSON of a status.
func TrueConditions(status []byte) (types []string) {
	var s struct {
		Conditions []struct{ Type, Status string }
	}
	decode(status, &s)
	for _, c := range s.Conditions {
		if c.Status == "True" {
			types = append(types, c.Type)
		}
	}
	return types
}

// Missing returns those of the keys that some labels lack, sorted.
func Missing(keys []string, labels map[string]string) (missing []string) {
	for _, key := range keys {
		if _, has := labels[key]; !has {
			missing = append(missing, key)
		}
	}
	slices.Sort(missing)
	return slices.Compact(missing)
}

// overlay merges maps, of which later ones take precedence. An empty result is nil.
func overlay(all ...map[string]string) map[string]string {
	out := map[string]string{}
	for _, m := range all {
		maps.Copy(out, m)
	}
	if len(out) == 0 {
		return nil
	}
	return out
}

// ClaimLabels returns the labels of a StatefulSet's claim for one of its volumes, such as data-web[0], or nil for another volume.
func (o *Object) ClaimLabels(volume string) map[string]string {
	template, _, found := strings.Cut(volume, "-"+o.Key.Name+"[")
	if !found {
		return nil
	}
	var m struct {
		Spec struct {
			Selector             struct{ MatchLabels map[string]string }
			VolumeClaimTemplates []struct {
				Metadata struct {
					Name   string
					Labels map[string]string
				}
			}
		}
	}
	decode(o.Manifest, &m)
	for _, t := range m.Spec.VolumeClaimTemplates {
		if t.Metadata.Name == template {
			return overlay(t.Metadata.Labels, m.Spec.Selector.MatchLabels)
		}
	}
	return nil
}

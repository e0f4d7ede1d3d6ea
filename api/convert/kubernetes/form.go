package kubernetes

import (
	"bytes"
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

const workloadKinds = "Deployment StatefulSet DaemonSet ReplicaSet ReplicationController CronJob Job Pod"

// form is what a workload remembers so that its job, and with it its pods, change no sooner than in Kubernetes.
//
// A job has one of two forms. The early one stands by itself: it has its Services and the keys of its ConfigMaps. The late one
// leaves those to the cluster. A workload takes the late form when it is new, its pods change anyway or its file is applied, and
// then keeps it.
type form struct {
	// isLate and nodeLinks describe the stored job. Older releases wrote jobs without either, and such a job stays as it is while
	// keepsPods is set.
	isLate, nodeLinks, keepsPods bool
	// firstMeta, if set, has the labels and annotations with which a Pod, or the template of a ReplicaSet, began. Its job keeps them.
	firstMeta *podMeta
	// pausedTemplate, if set, is the JSON of the pod template that a paused Deployment runs.
	pausedTemplate string
	// terms are from the pod's classes. keepsTerms is set if they are those of the stored object, whose pods stay.
	terms      classTerms
	keepsTerms bool
}

type podMeta struct{ Labels, Annotations labels }

// late reports whether the object is converted to the form that a cluster binds at run time.
func (d *document) late() bool { return d.isLate || !d.keepsPods && d.all.options.InCluster }

// memoLinks marks a workload for which linksOnNode is true.
const memoLinks = "links"

// linksOnNode reports whether the job leaves all variables of Services to the node.
func (d *document) linksOnNode() bool { return d.late() && (d.nodeLinks || !d.keepsPods) }

// memoCPULimits marks every workload. 0.5.0 reads this, and without it would leave out the CPU limits.
const memoCPULimits = "cpu_limits"

func (f *form) recallForm(items map[string]string) error {
	f.isLate, f.pausedTemplate = items[kube.MemoLate] != "", items[kube.MemoPaused]
	f.nodeLinks, f.keepsPods = items[memoLinks] != "", items[RecordJob] != ""
	if err := json.Unmarshal([]byte(cmp.Or(items[kube.MemoClasses], "{}")), &f.terms); err != nil {
		return err
	}
	return json.Unmarshal([]byte(cmp.Or(items[kube.MemoFirstMeta], "null")), &f.firstMeta)
}

func (d *document) memoForm(items map[string]string, structured map[string]any) {
	if d.job != "" && d.late() {
		items[kube.MemoLate] = "true"
	}
	if d.job != "" && d.linksOnNode() {
		items[memoLinks] = "true"
	}
	if d.job != "" {
		items[memoCPULimits] = "true"
	}
	if d.pausedTemplate != "" {
		items[kube.MemoPaused] = d.pausedTemplate
	}
	if !d.terms.isZero() {
		structured[kube.MemoClasses] = d.terms
	}
	if d.firstMeta != nil {
		structured[kube.MemoFirstMeta] = d.firstMeta
	}
}

// succeed decides the form of an object that replaces a stored one.
func (d *document) succeed(last *document) {
	d.stayForeign(last)
	if last.job == "" {
		return
	}
	d.isLate = last.isLate
	running := plainAt(last.manifest(), "spec")
	var template any
	if running != nil && json.Unmarshal([]byte(last.pausedTemplate), &template) == nil {
		running["template"] = template
	}
	same := reflect.DeepEqual(containersGist(plainAt(d.manifest(), "spec")), containersGist(running))
	switch {
	case d.paused() && (last.pausedTemplate != "" || !last.paused() && d.all.options.InCluster):
		text, _ := json.Marshal(running["template"]) // cannot fail: it has only maps, lists and scalars
		d.pausedTemplate, same = string(text), true
		d.inherit(last, true)
	case d.Kind == "Pod" && same:
		same = d.keepFirstMeta(last)
	case hasWord("ReplicaSet ReplicationController", d.Kind) && d.isLate:
		same = d.keepTemplateMeta(last) || same
	}
	// Controllers write through the API at any time, and a new form would run a Job or a Pod that has ended again.
	d.nodeLinks, d.keepsPods = last.nodeLinks, same && (d.all.editing || d.paused() || hasWord("Job Pod", d.Kind))
	d.terms, d.keepsTerms = last.terms, same
}

// containersGist returns the part of a workload's spec whose change replaces its pods.
func containersGist(spec plainObject) any {
	return gist([]any{spec["template"], spec["jobTemplate"], spec["containers"], spec["initContainers"]})
}

func (d *document) paused() bool {
	return d.Kind == "Deployment" && gistOfText(child(d.node, "spec", "paused").Value) == true
}

func (d *document) podMeta() *podMeta {
	m := &podMeta{merged(d.Metadata.Labels), merged(d.Metadata.Annotations)}
	if d.Kind != "Pod" {
		m = &podMeta{labels{}, labels{}}
		for name, into := range map[string]labels{"labels": m.Labels, "annotations": m.Annotations} {
			for _, p := range pairs(child(d.node, "spec", "template", "metadata", name)) {
				into[p.key.Value] = resolve(p.value).Value
			}
		}
	}
	delete(m.Annotations, lastApplied)
	return m
}

// keepFirstMeta keeps a Pod's new labels and annotations out of its job, and reports whether it could.
func (d *document) keepFirstMeta(last *document) bool {
	first, now := cmp.Or(last.firstMeta, last.podMeta()), d.podMeta()
	switch {
	case maps.Equal(first.Labels, now.Labels) && maps.Equal(first.Annotations, now.Annotations):
	case d.isLate, last.firstMeta != nil, d.all.options.InCluster && !bytes.Contains(last.stored, []byte(`"downwardAPI"`)):
		d.firstMeta = first
	default: // only a new job brings them into its files
		d.note(0, differs, "its containers restart for this change")
		return false
	}
	return true
}

// keepTemplateMeta keeps the new labels and annotations of a ReplicaSet's template out of its job, and reports whether it could. Argo
// Rollouts relabels a canary so. A label cannot be dropped that way, because network policies would still find it in the job.
func (d *document) keepTemplateMeta(last *document) bool {
	pod := func(d *document) any { return gist(plainAt(d.manifest(), "spec", "template", "spec")) }
	first, now := cmp.Or(last.firstMeta, last.podMeta()), d.podMeta()
	if !reflect.DeepEqual(pod(d), pod(last)) || len(kube.Missing(keys(first.Labels), now.Labels)) > 0 {
		return false
	}
	if !maps.Equal(first.Labels, now.Labels) || !maps.Equal(first.Annotations, now.Annotations) {
		d.firstMeta = first
	}
	d.inherit(last, true)
	return true
}

// holdTemplate puts the pod template in place that the job is made from.
func (w *workload) holdTemplate() {
	const resumed = "kubectl rollout resume, because it was created paused"
	switch line := w.spec.line("paused"); {
	case w.firstMeta != nil:
		w.spec.Template.Metadata.Labels, w.spec.Template.Metadata.Annotations = w.firstMeta.Labels, w.firstMeta.Annotations
	case w.pausedTemplate != "":
		template, err := readJSON([]byte(w.pausedTemplate))
		if err != nil {
			w.giveUp(line, "paused: the template that it runs cannot be read: resume it")
			return
		}
		w.spec.Template = podTemplate{}
		w.read(template.root, "template", &w.spec.Template)
	case w.spec.Paused && !(w.all.options.InCluster && w.awaits(line, resumed)):
		w.note(line, refused, "paused: delete the line, and use steppe deployment pause")
	}
}

// podLabels returns the labels by which selectors find the workload's pods.
func (w *workload) podLabels() labels {
	if w.Kind == "Pod" {
		return w.Metadata.Labels
	}
	if w.firstMeta != nil {
		return w.podMeta().Labels
	}
	return w.meta.Labels
}

// mayGain reports whether the pods of a workload may come to match a selector, through the labels that controllers and clients
// add. At least one of its labels has to point at the workload.
func mayGain(name string, has, selector labels) (points bool) {
	for key, want := range selector {
		value, written := has[key]
		switch {
		case written && value != want:
			return false
		case written, key == podNameLabel && strings.TrimRight(want, "0123456789") == name+"-", strings.HasSuffix(key, "job-name") && want == name:
			points = true
		}
	}
	return points
}

// awaitLabels handles a Service that matches no pod template. The workloads that may come to match it carry its routes.
func (d *document) awaitLabels(s *service) {
	s.workloads = seq.Select(d.all.workloads, func(w *workload) bool {
		return w.namespace == d.namespace && w.late() && mayGain(w.name, w.podLabels(), s.Selector)
	})
	for _, w := range s.workloads {
		for _, p := range s.Ports {
			w.announce(w.endpointFor(s, p))
		}
	}
	if len(s.workloads) > 0 && slices.ContainsFunc(keys(s.Selector), func(key string) bool { return hasWord(controllerLabels, key) }) {
		d.note(0, mapped, "service %q", d.name)
	} else {
		d.selectsNothing(s.line("selector"))
	}
}

// writeBoundServices writes the service blocks of the late form: one for the probes, and one for each port that routes lead to.
// Nodes register neither, because the cluster tells them which Services a pod has.
func (w *workload) writeBoundServices(g *convert.Block) {
	w.checks(g.Add("service").Set("name", model.PodChecks), endpoint{service: &service{}}, true)
	w.writeLiveness(g)
	for _, e := range w.endpoints {
		if len(w.routes[e]) > 0 {
			w.writeRoutes(g.Add("service").Set("name", e.name).Set("port", strconv.Itoa(e.target)).Set("virtual_port", e.port), e)
		}
	}
}

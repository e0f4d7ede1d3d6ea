package view

import (
	"cmp"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/podname"
)

// A derived event is named SUBJECT.HASH, after its pod, workload or node. It exists as long as the row that it is derived from.
// Its resourceVersion never changes, so that a watch does not repeat it with each status report.

func eventSource() source {
	return source{
		tables:  append(workloadTables(), state.TableNodes),
		get:     (*Reader).event,
		derived: (*Reader).listEvents,
		touched: touchedEvents,
	}
}

func (r *Reader) event(res *kinds.Resource, name Name) (kinds.Object, error) {
	if o, err := r.stored(res, name); o != nil || err != nil {
		return o, err
	}
	subject, _, _ := strings.CutLast(name.Name, ".")
	for _, e := range r.eventsOf(Name{name.Namespace, subject}) {
		if e.Name == name.Name {
			return e, nil
		}
	}
	return nil, nil
}

func (r *Reader) listEvents(q Query, names *nameSet) {
	var subjects nameSet
	kind := q.exact("involvedObject.kind")
	if name := q.exact("involvedObject.name"); name != "" {
		for ns := range r.snap.Namespaces(state.Range{Prefix: q.Namespace}) {
			subjects.add(ns.Name, name)
		}
	} else {
		if kind == "" || kind == "Pod" {
			r.listPods(Query{Namespace: q.Namespace}, &subjects)
		}
		if kind == "" || kind == "Node" {
			r.listNodes(q, &subjects)
		}
		for _, of := range workloadKinds {
			key, _ := kube.KeyOf("", of, "")
			subjects.addRows(r.snap, key.Group, of, q.Namespace)
		}
		r.listLaunches(q, &subjects)
	}
	r.addEvents(subjects, names)
}

func (r *Reader) addEvents(subjects nameSet, names *nameSet) {
	for _, subject := range subjects {
		for _, e := range r.eventsOf(Name{cmp.Or(subject.Namespace, model.DefaultNamespace), subject.Name}) {
			names.add(e.Namespace, e.Name)
		}
	}
}

func touchedEvents(e *entry, names *nameSet) {
	var subjects nameSet
	touchedPods(e, &subjects)
	touchedNodes(e, &subjects)
	for _, w := range e.workloads() {
		subjects = append(subjects, w.name)
	}
	for _, r := range e.readers() {
		r.addEvents(subjects, names)
	}
}

// eventsOf returns the derived events of all objects with the given name.
func (r *Reader) eventsOf(subject Name) []*corev1.Event {
	return remember(&r.events, subject, func() []*corev1.Event {
		var out []*corev1.Event
		if a := r.Alloc(subject); a != nil {
			out = r.podEvents(a)
		}
		for _, kind := range workloadKinds {
			if w := r.workload(kind, subject); w != nil {
				out = append(out, r.workloadEvents(w)...)
			}
		}
		if n := r.Node(subject.Name); n != nil && subject.Namespace == model.DefaultNamespace {
			out = append(out, nodeEvents(n, subject.Name)...)
		}
		return out
	})
}

// happening holds the content of a Kubernetes Event that is generated from Steppe's state rather than stored.
type happening struct {
	reason, message string
	warning         bool
	// time is in Unix nanoseconds.
	time  int64
	index uint64
}

func (h happening) event(about corev1.ObjectReference, source corev1.EventSource) *corev1.Event {
	const hashLength = 13
	uid := uidOf(about.UID, about.FieldPath, h.reason, h.message, h.time)
	when := at(h.time)
	return &corev1.Event{
		TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Event"},
		ObjectMeta: metav1.ObjectMeta{
			Namespace: cmp.Or(about.Namespace, model.DefaultNamespace), Name: about.Name + "." + strings.Replace(string(uid[:hashLength]), "-", "", 1),
			UID: uid, ResourceVersion: kinds.Version(h.index), CreationTimestamp: when,
		},
		InvolvedObject: about, Reason: h.reason, Message: h.message, Type: choose(h.warning, corev1.EventTypeWarning, corev1.EventTypeNormal),
		Source: source, ReportingController: source.Component, ReportingInstance: source.Host, FirstTimestamp: when, LastTimestamp: when, Count: 1,
	}
}

const (
	fromScheduler = "steppe-scheduler"
	fromAgent     = "steppe-agent"
)

func (r *Reader) podEvents(a *model.Allocation) []*corev1.Event {
	o, node := r.origin(a), r.hostOf(a).name
	pod := o.podReference(a)
	agent := corev1.EventSource{Component: fromAgent, Host: node}
	placed := happening{reason: "Scheduled", message: "Placed on " + node + " as allocation " + a.ID, time: a.CreateTime, index: a.CreateIndex}
	out := []*corev1.Event{placed.event(pod, corev1.EventSource{Component: fromScheduler})}
	for _, task := range seq.SortedKeys(a.TaskStates) {
		if a.TaskStates[task] == nil {
			continue
		}
		container := pod
		container.FieldPath = "spec.containers{" + podname.Container(task) + "}"
		if t := taskOf(o.group, task); t != nil && t.Lifecycle != nil && t.Lifecycle.Hook == model.HookPrestart {
			container.FieldPath = "spec.initContainers{" + podname.Container(task) + "}"
		}
		for _, e := range a.TaskStates[task].Events {
			if reason, warning := taskReason(e); reason != "" {
				out = append(out, happening{reason, e.DisplayMessage, warning, e.Time, a.CreateIndex}.event(container, agent))
			}
		}
	}
	for _, s := range a.Services {
		for _, c := range s.Checks {
			if c.Status == model.CheckCritical && !c.Ignored {
				out = append(out, happening{"Unhealthy", "The check " + c.Name + " fails: " + c.Output, true, c.Since, a.CreateIndex}.event(pod, agent))
			}
		}
	}
	return out
}

// taskReason returns the Kubernetes event reason for a task event, or "" if the event is not worth showing.
func taskReason(e *model.TaskEvent) (reason string, warning bool) {
	switch e.Type {
	case model.EventReceived:
		return "", false
	case model.EventDriverFailure, model.EventSetupFailure, model.EventFailedValidation, model.EventNotRestarting:
		return "Failed", true
	case model.EventRestarting:
		return "BackOff", true
	case model.EventUnhealthy:
		return "Unhealthy", true
	case model.EventDiskExceeded:
		return "Evicted", true
	case model.EventOverran:
		return "DeadlineExceeded", true
	case model.EventTerminated:
		warning = e.ExitCode != 0 || e.Signal != 0
	case model.EventRestartSignal:
		if e.RestartReason != "" { // a probe or a hook has failed
			return "Unhealthy", true
		}
	case model.EventSiblingFailed, model.EventLost, model.EventDisconnected:
		warning = true
	case model.EventDriver:
		if e.Details["progress"] != "" {
			return "Pulling", false
		}
	}
	return strings.ReplaceAll(e.Type, " ", ""), warning
}

func (r *Reader) workloadEvents(w *workload) []*corev1.Event {
	var all []happening
	if o := r.obstacle(w); o != nil {
		all = append(all, happening{o.reason, o.message, true, o.since, w.row.CreateIndex})
	}
	if d := r.rollout(w); d != nil && w.kind != "Pod" {
		h := happening{reason: "RollingOut", message: d.StatusDescription, time: d.CreateTime, index: d.CreateIndex}
		switch d.Status {
		case model.DeploymentSuccessful:
			h.reason, h.time = "RolledOut", d.ModifyTime
		case model.DeploymentFailed:
			h.reason, h.time, h.warning = reasonDeadline, d.ModifyTime, true
		}
		all = append(all, h)
	}
	return seq.Map(all, func(h happening) *corev1.Event {
		return h.event(w.reference(), corev1.EventSource{Component: fromScheduler})
	})
}

func nodeEvents(n *model.Node, name string) []*corev1.Event {
	// Use the node's name as the UID, because kubectl describe searches for a node's events that way.
	about := corev1.ObjectReference{APIVersion: "v1", Kind: "Node", Name: name, UID: types.UID(name)}
	var out []*corev1.Event
	for _, e := range n.Events {
		h := happening{reason: strings.ReplaceAll(e.Subsystem, " ", ""), message: e.Message, time: nanos(e.Timestamp), index: max(e.CreateIndex, n.CreateIndex)}
		out = append(out, h.event(about, corev1.EventSource{Component: fromAgent, Host: name}))
	}
	return out
}

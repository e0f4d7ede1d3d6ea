package view

import (
	corev1 "k8s.io/api/core/v1"
	eventsv1 "k8s.io/api/events/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
)

// newerEventSource presents core v1 Events in the events.k8s.io API group, which k9s uses.
func newerEventSource() source {
	s := eventSource()
	s.get = func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
		o, err := r.event(kinds.Lookup("", "Event"), name)
		if o == nil {
			return nil, err
		}
		e := o.(*corev1.Event)
		return &eventsv1.Event{
			TypeMeta: metav1.TypeMeta{APIVersion: res.APIVersion(), Kind: res.Kind}, ObjectMeta: e.ObjectMeta,
			EventTime: e.EventTime, ReportingController: e.ReportingController, ReportingInstance: e.ReportingInstance,
			Action: e.Action, Reason: e.Reason, Regarding: e.InvolvedObject, Related: e.Related, Note: e.Message, Type: e.Type,
			DeprecatedSource: e.Source, DeprecatedFirstTimestamp: e.FirstTimestamp, DeprecatedLastTimestamp: e.LastTimestamp, DeprecatedCount: e.Count,
		}, err
	}
	s.derived = func(r *Reader, q Query, names *nameSet) {
		names.addRows(r.snap, "", "Event", q.Namespace)
		r.listEvents(q, names)
	}
	s.touched = func(e *entry, names *nameSet) {
		for row := range e.rows("", "Event") {
			names.add(row.Key.Namespace, row.Key.Name)
		}
		touchedEvents(e, names)
	}
	return s
}

// Package replace tells the changes of a job that replace its instances from those that are made in place.
package replace

import (
	"reflect"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Needed reports whether moving a group from one job version to another is a destructive update, that is, whether
// its instances must be replaced because their tasks would see the difference.
//
// These settings are updated in place: count (except of a gang), priority, constraints, services (except their
// upstreams), policies (restart, reschedule, update, migrate, disruption_budget, network_policy), shutdown delays,
// kill timeouts, max_run_duration, completion, tolerations, actions, scaling, dependencies, on_success, image_check,
// whether error_on_missing_key is false or left out, and the protocol and family of ports on the built-in bridge.
// So is a task's first CPU limit, because unchanged Compose and Kubernetes files gain one with an upgrade.
// Whether other sizes can change in place depends on the node: see WithSizes.
// Everything else is destructive. So is a disconnect policy
// that makes the servers expect a lost node to stop its instance sooner than before: a node that is cut off at that
// moment would never learn the new deadline.
func Needed(from, to *model.Job, group string) bool {
	if from == nil || to == nil {
		return true
	}
	if from.Type != to.Type || from.Name != to.Name || string(from.Payload) != string(to.Payload) {
		return true
	}
	a, b := from.Group(group), to.Group(group)
	if a == nil || b == nil || len(a.Tasks) != len(b.Tasks) {
		return true
	}
	if (a.Gang != nil || b.Gang != nil) && a.Count != b.Count {
		return true // resizing an all-or-nothing group restarts all its instances
	}
	if !equal(from.Meta, to.Meta) || !equal(destructiveGroupFields(a), destructiveGroupFields(b)) || shortensStopDeadline(a, b) {
		return true
	}
	if !equal(upstreams(a), upstreams(b)) {
		return true
	}
	for i := range a.Tasks {
		if !equal(destructiveTaskFields(withFirstCPULimit(a.Tasks[i], b.Tasks[i])), destructiveTaskFields(b.Tasks[i])) {
			return true
		}
	}
	return false
}

// upstreams returns the upstreams of a group's services, which are part of its tasks' environment.
func upstreams(g *model.TaskGroup) []any {
	var all []any
	for _, s := range g.Services {
		list, _ := s.ConnectPart("SidecarService", "Proxy", "Upstreams").([]any)
		all = append(all, list...)
	}
	return all
}

// shortensStopDeadline reports whether an update shortens the time after which the servers assume that a lost node has stopped
// an instance. A disconnected node would still use the old, longer time, so such an update cannot be made in place.
func shortensStopDeadline(from, to *model.TaskGroup) bool {
	if to.StopAfter() == 0 {
		return false // the servers do not rely on the node to stop the instance
	}
	return from.StopAfter() == 0 || from.GoneAfter() > to.GoneAfter()
}

// destructiveGroupFields returns a copy of a group without its tasks and without the fields that can be updated in
// place.
func destructiveGroupFields(g *model.TaskGroup) model.TaskGroup {
	e := *g
	e.Count, e.Tasks = 0, nil
	e.Constraints, e.Affinities, e.Spreads = nil, nil, nil
	e.RestartPolicy, e.ReschedulePolicy, e.Update, e.Migrate, e.Stateful = nil, nil, nil, nil, nil
	e.Disconnect = nil
	e.MaxClientDisconnect = 0
	e.StopAfterClientDisconnect = 0
	e.PreventRescheduleOnLost = false
	e.Services, e.Scaling = nil, nil
	e.DependsOn, e.Uses, e.Offers = nil, nil, nil
	e.ShutdownDelay = 0
	e.MaxRunDuration = 0
	e.Gang = nil
	e.Completion, e.Tolerations, e.PodAffinities = nil, nil, nil
	e.DisruptionBudget = nil
	e.NetworkPolicy = nil
	e.OnSuccess = ""
	if g.NamedNetwork() == "" {
		e.Networks = seq.Map(g.Networks, withoutPortLimits)
	}
	return e
}

func withoutPortLimits(n *model.NetworkResource) *model.NetworkResource {
	if n == nil {
		return nil
	}
	unlimited := func(p model.Port) model.Port {
		p.Protocol, p.Family = "", ""
		return p
	}
	e := *n
	e.ReservedPorts, e.DynamicPorts = seq.Map(n.ReservedPorts, unlimited), seq.Map(n.DynamicPorts, unlimited)
	return &e
}

// destructiveTaskFields returns a copy of a task without the fields that can be updated in place.
func destructiveTaskFields(t *model.Task) model.Task {
	e := *t
	e.Constraints, e.Affinities = nil, nil
	e.RestartPolicy, e.Services, e.ScalingPolicies, e.Actions = nil, nil, nil, nil
	e.ImageCheck = nil
	e.KillTimeout, e.ShutdownDelay = 0, 0
	e.Templates = seq.Map(t.Templates, func(f *model.Template) *model.Template {
		if f != nil && f.ErrMissingKey == nil { // waiting for an item changes no file that the task has
			f = new(*f)
			f.ErrMissingKey = new(false)
		}
		return f
	})
	return e
}

// equal is deep equality that treats nil and empty slices and maps as equal, because restoring a job from a
// snapshot can turn one into the other.
func equal(a, b any) bool { return equalValues(reflect.ValueOf(a), reflect.ValueOf(b)) }

func equalValues(a, b reflect.Value) bool {
	if !a.IsValid() || !b.IsValid() {
		return a.IsValid() == b.IsValid()
	}
	if a.Type() != b.Type() {
		return equalNumbers(a, b)
	}
	switch a.Kind() {
	case reflect.Pointer, reflect.Interface:
		if a.IsNil() || b.IsNil() {
			return a.IsNil() == b.IsNil()
		}
		return equalValues(a.Elem(), b.Elem())
	case reflect.Struct:
		for i := range a.NumField() {
			if !equalValues(a.Field(i), b.Field(i)) {
				return false
			}
		}
		return true
	case reflect.Slice, reflect.Array:
		if a.Len() != b.Len() {
			return false
		}
		for i := range a.Len() {
			if !equalValues(a.Index(i), b.Index(i)) {
				return false
			}
		}
		return true
	case reflect.Map:
		if a.Len() != b.Len() {
			return false
		}
		for it := a.MapRange(); it.Next(); {
			other := b.MapIndex(it.Key())
			if !other.IsValid() || !equalValues(it.Value(), other) {
				return false
			}
		}
		return true
	}
	return a.Equal(b)
}

// equalNumbers compares numbers of different Go types: a task's config has
// float64 when it came as JSON and int64 when it came through the log.
func equalNumbers(a, b reflect.Value) bool {
	x, ok := number(a)
	y, also := number(b)
	return ok && also && x == y
}

func number(v reflect.Value) (float64, bool) {
	switch {
	case v.CanInt():
		return float64(v.Int()), true
	case v.CanUint():
		return float64(v.Uint()), true
	case v.CanFloat():
		return v.Float(), true
	}
	return 0, false
}

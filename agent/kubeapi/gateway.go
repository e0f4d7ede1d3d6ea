package kubeapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"slices"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/kube"
)

// Gateway and HTTPRoute are built-in kinds, which become part of jobs, until Gateway API's own definitions are installed. From then
// on they are stored like any custom resource, for the controller of their class; Steppe's is in agent/server/traffic/gateway.
// An object from before stays part of its job, so that the installation closes no site, until it is written again and has a class.

// withoutRedefined removes the built-in kinds whose place a definition has taken.
func withoutRedefined(builtin, defined []*kinds.Resource) []*kinds.Resource {
	return seq.Select(builtin, func(r *kinds.Resource) bool {
		return r.Group != kube.Gateway || !slices.ContainsFunc(defined, func(d *kinds.Resource) bool { return d.Group == r.Group && d.Kind == r.Kind })
	})
}

// isRedefined reports whether the request is about a kind that was built in.
func (q *request) isRedefined() bool { return q.res.Custom != nil && q.key().Converted() }

// writeRedefined completes the write of a Gateway or HTTPRoute under its definition.
func (q *request) writeRedefined(e *edit, change translate.Change, write *msg.ObjectsWriteRequest) error {
	converted := e.old != nil && e.old.Converted()
	if converted && q.planned { // such a plan has no jobs
		return errors.New("it is part of a job, being older than Gateway API's definitions: write it once with kubectl")
	}
	if converted && q.staysConverted(&e.Row) {
		return q.translate(change, write)
	}
	e.Row.Memo = map[string]string{kube.MemoDefined: "true"}
	if !converted {
		return nil
	}
	if q.res.Kind == "HTTPRoute" {
		q.warn("from now on only the controller of its Gateway's class serves it: see its status")
	}
	return q.translate(translate.Change{Key: change.Key}, write)
}

// staysConverted reports whether an object that is part of a job remains so with its next version.
func (q *request) staysConverted(next *kube.Object) bool {
	if q.subresource != "" {
		return true
	}
	if q.res.Kind == "Gateway" { // without it, the older routes would lose their host names and certificates
		return seq.Any(q.snap.ObjectsOfKind(kube.Gateway, "HTTPRoute", q.namespace), (*kube.Object).Converted)
	}
	var route struct {
		Spec struct {
			ParentRefs []struct{ Namespace, Name string }
		}
	}
	_ = json.Unmarshal(next.Manifest, &route) // it fits its schema
	for _, ref := range route.Spec.ParentRefs {
		parent := q.snap.Object(kube.Key{Namespace: cmp.Or(ref.Namespace, q.namespace), Group: kube.Gateway, Kind: "Gateway", Name: ref.Name})
		if parent != nil && q.hasController(parent) {
			return false
		}
	}
	return true
}

// hasController reports whether a Gateway's class exists, or Steppe serves it.
func (q *request) hasController(gateway *kube.Object) bool {
	var m struct {
		Spec struct{ GatewayClassName string }
	}
	_ = json.Unmarshal(gateway.Manifest, &m) // without a class it has no controller
	name := m.Spec.GatewayClassName
	return name == "steppe" || slices.Contains(q.snap.IngressSettings().ServedClasses(), name) ||
		q.snap.Object(kube.Key{Group: kube.Gateway, Kind: "GatewayClass", Name: name}) != nil
}

// warnOfClass says when no controller will serve a Gateway.
func (q *request) warnOfClass(row *kube.Object) {
	if q.res.Kind == "Gateway" && q.subresource == "" && !q.hasController(row) {
		q.warn("spec.gatewayClassName: there is no such GatewayClass yet, so its new routes are not served. " +
			"To have them served to everybody, write steppe, or add the class to steppe ingress set -classes")
	}
}

// checkConversion refuses a Gateway or HTTPRoute that steppe apply has newly made part of a job although its definition is installed.
// It may be meant for another controller, and be private.
func (q *request) checkConversion(row *kube.Object) error {
	if old := q.snap.Object(row.Key); row.Manifest != nil && q.isRedefined() && row.Converted() && (old == nil || !old.Converted()) {
		return errors.New("Gateway API's definitions are installed, so it cannot become part of a job: apply it with a newer steppe, or with kubectl")
	}
	return nil
}

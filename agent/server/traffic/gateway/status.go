package gateway

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// maxAddresses is the definition's limit. maxLacks keeps a message short.
	maxAddresses = 16
	maxLacks     = 8
	// signature begins the message of a Gateway's condition Accepted. A Gateway's status does not otherwise name its writer.
	signature = "Steppe's ingress "
)

// features are those of Gateway API's conformance suite that the ingress has.
const features = `GRPCRoute GRPCRouteNamedRouteRule Gateway HTTPRoute HTTPRoute303RedirectStatusCode HTTPRoute307RedirectStatusCode
	HTTPRoute308RedirectStatusCode HTTPRouteBackendProtocolH2C HTTPRouteBackendProtocolWebSocket HTTPRouteBackendRequestHeaderModification
	HTTPRouteBackendTimeout HTTPRouteDestinationPortMatching HTTPRouteHostRewrite HTTPRouteMethodMatching HTTPRouteNamedRouteRule
	HTTPRoutePathRedirect HTTPRoutePathRewrite HTTPRoutePortRedirect HTTPRouteQueryParamMatching HTTPRouteRequestTimeout
	HTTPRouteResponseHeaderModification HTTPRouteSchemeRedirect ReferenceGrant`

// problem is the reason and the message of a condition that is not met. The zero value means none.
type problem struct{ reason, message string }

func problemf(reason, format string, args ...any) problem {
	return problem{reason, fmt.Sprintf(format, args...)}
}

func (p problem) exists() bool { return p.reason != "" }

type condition struct {
	Type               string `json:"type"`
	Status             string `json:"status"`
	Reason             string `json:"reason"`
	Message            string `json:"message"`
	ObservedGeneration int64  `json:"observedGeneration,omitempty"`
	LastTransitionTime string `json:"lastTransitionTime"`
}

// met returns a condition that is true unless there is a problem.
func met(kind string, p problem) condition {
	if p.exists() {
		return condition{Type: kind, Status: "False", Reason: p.reason, Message: p.message}
	}
	return condition{Type: kind, Status: "True", Reason: kind}
}

type tree = map[string]any

// written is the stored status of an object of any kind.
type written struct {
	Conditions []condition
	Listeners  []struct {
		Name       string
		Conditions []condition
	}
	Parents []json.RawMessage
}

func statusOf(row *kube.Object) written {
	var m struct{ Status written }
	_ = json.Unmarshal(row.Manifest, &m) // what cannot be read is replaced
	return m.Status
}

// stamp completes the conditions of an object. Those that have not turned keep their time, and those of other programs stay.
func (p *pass) stamp(row *kube.Object, before []condition, now ...condition) []condition {
	for i := range now {
		c := &now[i]
		c.ObservedGeneration, c.LastTransitionTime = row.Generation, p.now.UTC().Format(time.RFC3339)
		if j := slices.IndexFunc(before, func(old condition) bool { return old.Type == c.Type && old.Status == c.Status }); j >= 0 {
			c.LastTransitionTime = before[j].LastTransitionTime
		}
	}
	return append(now, seq.Select(before, func(c condition) bool { return strings.Contains(c.Type, "/") })...)
}

// statuses returns the rows whose status is out of date, with the new one. routed is a state that has the routes of this pass.
func (p *pass) statuses(routed *state.Snapshot) (rows []kube.Object) {
	set := func(row *kube.Object, status tree) {
		if next := withStatus(row, status); next != nil {
			rows = append(rows, *next)
		}
	}
	if definition := p.snap.Object(kube.GatewayDefinition(classKind)); definition != nil && definition.DeleteTime == 0 && p.classes[ownClass] == nil {
		rows = append(rows, newClass())
	}
	for _, name := range seq.SortedKeys(p.classes) {
		if class := p.classes[name]; kube.IsOwnClass(class.Spec.ControllerName) {
			set(class.row, p.classStatus(class))
		}
	}
	for _, r := range p.routes {
		if status := p.routeStatus(r, routed); status != nil {
			set(r.row, status)
		}
	}
	addresses := p.addresses()
	for _, key := range slices.SortedFunc(maps.Keys(p.gateways), kube.Key.Compare) {
		set(p.gateways[key].row, p.gatewayStatus(p.gateways[key], addresses))
	}
	for _, row := range p.others {
		if slices.ContainsFunc(statusOf(row).Conditions, func(c condition) bool { return strings.HasPrefix(c.Message, signature) }) {
			set(row, nil)
		}
	}
	return rows
}

// withStatus returns a row with another status, or none if that is nil. It returns nil if nothing changes.
func withStatus(row *kube.Object, status tree) *kube.Object {
	var manifest map[string]json.RawMessage
	if json.Unmarshal(row.Manifest, &manifest) != nil {
		return nil
	}
	encoded, _ := json.Marshal(status) // it has only plain values
	var before, after any
	if json.Unmarshal(encoded, &after) != nil || json.Unmarshal(manifest["status"], &before) == nil && reflect.DeepEqual(before, after) {
		return nil
	}
	manifest["status"], _ = json.Marshal(after) // with sorted keys, as the API stores it, so that an unchanged write stays one
	if status == nil {
		delete(manifest, "status")
	}
	next := *row
	next.Manifest, _ = json.Marshal(manifest)
	return &next
}

func newClass() kube.Object {
	manifest, _ := json.Marshal(tree{
		"apiVersion": kube.Gateway + "/v1", "kind": classKind, "metadata": tree{"name": ownClass},
		"spec": tree{"controllerName": controllerName, "description": "The ingress of every node"},
	})
	return kube.Object{Key: kube.Key{Group: kube.Gateway, Kind: classKind, Name: ownClass}, UID: proposal.RandomID(), Generation: 1, Manifest: manifest}
}

func (p *pass) classStatus(class *object[classSpec]) tree {
	var refusal problem
	if class.Spec.ParametersRef != nil {
		refusal = problemf("InvalidParameters", "The ingress takes no parameters: remove parametersRef, and see steppe ingress set.")
	}
	return tree{
		"conditions":        p.stamp(class.row, statusOf(class.row).Conditions, met("Accepted", refusal)),
		"supportedFeatures": seq.Map(strings.Fields(features), func(name string) tree { return tree{"name": name} }),
	}
}

// addresses returns where clients reach the ingress.
func (p *pass) addresses() (all []string) {
	if floating := p.snap.IngressSettings().Floating(); floating != "" {
		return []string{floating}
	}
	for n := range p.snap.Nodes(state.Range{}) {
		a := n.Attributes
		address := cmp.Or(a[routing.AttrPublicAddress], a[routing.AttrAddress], a[model.AttrAddress])
		up := n.Status == model.NodeStatusReady || n.Status == model.NodeStatusAway
		if up && address != "" && a[routing.AttrHTTPPort]+a[routing.AttrHTTPSPort] != "" {
			all = append(all, address)
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *pass) gatewayStatus(g *gateway, addresses []string) tree {
	before, listeners := statusOf(g.row), []tree{}
	refused, working := 0, 0
	for _, l := range g.listeners {
		var old []condition
		for _, s := range before.Listeners {
			if s.Name == l.Name {
				old = s.Conditions
			}
		}
		idle := cmp.Or(g.refusal, l.refusal, l.badCertificate)
		if idle.exists() {
			idle.reason = "Invalid"
		} else {
			working++
		}
		if l.refusal.exists() {
			refused++
		}
		kinds := append([]tree{}, seq.Map(l.kinds, func(kind string) tree { return tree{"group": kube.Gateway, "kind": kind} })...)
		conditions := p.stamp(g.row, old, met("Accepted", l.refusal), met("ResolvedRefs", cmp.Or(l.badCertificate, l.badKind)), met("Programmed", idle))
		listeners = append(listeners, tree{"name": l.Name, "supportedKinds": kinds, "attachedRoutes": l.attached, "conditions": conditions})
	}
	accepted, programmed := g.accepted(refused), met("Programmed", problem{})
	status := tree{"listeners": listeners}
	switch {
	case working == 0:
		programmed = met("Programmed", problemf("Invalid", "No listener is served: see their conditions."))
	case len(addresses) == 0:
		programmed = met("Programmed", problemf("AddressNotAssigned", "No node with an ingress is ready."))
	default:
		list := seq.Map(addresses, func(address string) tree { return tree{"type": "IPAddress", "value": address} })
		if g.name != "" {
			list = slices.Insert(list, 0, tree{"type": "Hostname", "value": g.name})
		}
		status["addresses"] = list[:min(len(list), maxAddresses)]
		if seq.Any(p.snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.Attributes[routing.AttrProblem] != "" }) {
			programmed.Message = "The ingress of a node has a problem, such as a port that is taken: see steppe ingress status."
		}
	}
	status["conditions"] = p.stamp(g.row, before.Conditions, accepted, programmed)
	return status
}

// accepted returns the condition Accepted of a Gateway, of whose listeners some may be refused.
func (g *gateway) accepted(refused int) condition {
	c := met("Accepted", g.refusal)
	switch {
	case g.refusal.exists():
		c.Message = "refuses it. " + c.Message
	case refused == len(g.listeners):
		c = met("Accepted", problemf("ListenersNotValid", "refuses all its listeners: see their conditions."))
	case refused > 0:
		c.Reason, c.Message = "ListenersNotValid", "refuses some of its listeners: see their conditions."
	default:
		c.Message = "serves it."
	}
	c.Message = signature + c.Message
	if cmp.Or(g.Spec.AllowedListeners.Namespaces.From, "None") != "None" || cmp.Or(g.Spec.DefaultScope, "None") != "None" {
		c.Message += " allowedListeners and defaultScope have no effect."
	}
	if slices.ContainsFunc(g.listeners, func(l *listener) bool { return len(l.TLS.CertificateRefs) > 1 }) {
		c.Message += " Only the first certificate of a listener is served."
	}
	return c
}

// routeStatus replaces Steppe's part of a route's status. It returns nil if there neither is nor was one.
func (p *pass) routeStatus(r *route, routed *state.Snapshot) tree {
	type parentStatus struct {
		ParentRef      reference   `json:"parentRef"`
		ControllerName string      `json:"controllerName"`
		Conditions     []condition `json:"conditions"`
	}
	stored, due := slices.Collect(routed.RoutesOfJob(r.id().Namespace, r.id().ID)), slices.Clone(r.parents)
	of := func(through *parent, before []condition) parentStatus {
		refusal, lacks := r.accepted(through, stored)
		now := []condition{met("Accepted", refusal)}
		if !r.unread {
			now = append(now, met("ResolvedRefs", r.badRef))
		}
		if len(lacks) > 0 {
			message := strings.Join(lacks[:min(len(lacks), maxLacks)], " ")
			now = append(now, condition{Type: "PartiallyInvalid", Status: "True", Reason: "UnsupportedValue", Message: message})
		}
		return parentStatus{through.ref, controllerName, p.stamp(r.row, before, now...)}
	}
	parents, own := []any{}, len(due) > 0
	for _, raw := range statusOf(r.row).Parents { // in their order, lest two controllers take turns at changing it
		var old parentStatus
		if json.Unmarshal(raw, &old) != nil || old.ControllerName != controllerName {
			parents = append(parents, raw)
			continue
		}
		own = true
		if i := slices.IndexFunc(due, func(through *parent) bool { return reflect.DeepEqual(through.ref, old.ParentRef) }); i >= 0 {
			parents = append(parents, of(due[i], old.Conditions))
			due = slices.Delete(due, i, i+1)
		}
	}
	for _, through := range due {
		parents = append(parents, of(through, nil))
	}
	if !own {
		return nil
	}
	return tree{"parents": parents}
}

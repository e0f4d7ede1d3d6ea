package view

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/rbac"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

//lint:file-ignore SA1019 Clients still read Endpoints.

// DormantRole is said of a role or binding that has no ceiling.
const DormantRole = "has no effect until somebody who may grant it applies it again"

// builtinNames returns the objects of a kind that a namespace, or the cluster for "", has without storing them.
func builtinNames(res *kinds.Resource, namespace string) (names []string) {
	switch kind := res.Kind; {
	case res.Custom != nil:
	case kind == "ConfigMap" && namespace == kube.SystemNamespace:
		return []string{kube.RootCA, rbac.AuthenticationConfig}
	case kind == "ConfigMap":
		return []string{kube.RootCA}
	case namespace == model.DefaultNamespace && (kind == "Service" || kind == "Endpoints" || kind == "EndpointSlice"):
		return []string{kube.APIService}
	case res.Group == kube.RBAC:
		for key := range rbac.Builtin() {
			if key.Kind == kind && key.Namespace == namespace {
				names = append(names, key.Name)
			}
		}
	}
	return names
}

// IsBuiltin reports whether an object is one that the cluster provides. A stored one of that name takes its place.
func (r *Reader) IsBuiltin(res *kinds.Resource, name Name) bool {
	key := res.Key(name.Namespace, name.Name)
	named := slices.Contains(builtinNames(res, name.Namespace), name.Name) || key.Group == "" && key.Kind == "ServiceAccount" && key.Name == kube.DefaultAccount
	return named && r.snap.Object(key) == nil && r.snap.Variable(key.Namespace, key.VariablePath()) == nil
}

// withBuiltins adds the objects that the cluster provides to the source of a kind.
func withBuiltins(s source, res *kinds.Resource) source {
	add := func(names *nameSet, namespaces ...string) {
		for _, namespace := range namespaces {
			for _, name := range builtinNames(res, namespace) {
				names.add(namespace, name)
			}
		}
	}
	return source{
		tables: append(slices.Clip(s.tables), state.TableNamespaces, state.TableConfig, state.TableFormerKeys),
		get: func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
			if o, err := s.get(r, res, name); o != nil || err != nil || r.cfg.Authority == nil || !r.IsBuiltin(res, name) {
				return o, err
			}
			return r.builtin(res, name)
		},
		derived: func(r *Reader, q Query, names *nameSet) {
			if s.derived != nil {
				s.derived(r, q, names)
			}
			add(names, append([]string{""}, kube.SystemNamespaces...)...)
			for ns := range r.snap.Namespaces(state.Range{Prefix: q.Namespace}) {
				add(names, ns.Name)
			}
		},
		touched: func(e *entry, names *nameSet) {
			if s.touched != nil {
				s.touched(e, names)
			}
			for ns := range changed[tenancy.Namespace](e, state.TableNamespaces) {
				add(names, ns.Name)
			}
			for range changed[model.FormerKeys](e, state.TableFormerKeys) { // a theft replaces the authorities
				add(names, kube.SystemNamespaces...)
				for ns := range e.after.snap.Namespaces(state.Range{}) {
					add(names, ns.Name)
				}
			}
		},
	}
}

// addBuiltins completes the table of sources.
func addBuiltins(all map[[2]string]source) map[[2]string]source {
	for _, res := range kinds.Builtin() {
		key := [2]string{res.Group, res.Kind}
		if res.Group == kube.RBAC {
			all[key] = source{get: (*Reader).role}
		}
		if res.Kind == "ClusterRole" {
			all[key] = source{get: (*Reader).role, touched: touchedAggregates}
		}
		if res.Group == kube.RBAC || builtinNames(res, model.DefaultNamespace) != nil {
			all[key] = withBuiltins(all[key], res)
		}
	}
	return all
}

func (r *Reader) builtin(res *kinds.Resource, name Name) (_ kinds.Object, err error) {
	const port, portName = 443, "https"
	ns := r.tenant(cmp.Or(name.Namespace, model.DefaultNamespace))
	if ns == nil {
		return nil, nil
	}
	o := made(res, name, r.uidIn(ns, res.Kind+name.Name), 0, ns.CreateIndex)
	switch role := rbac.Builtin()[res.Key(name.Namespace, name.Name)]; o := o.(type) {
	case *corev1.ConfigMap:
		o.Data, err = r.builtinData(name.Name)
		dependsOn(o, r.snap.FormerKeys().RootIndex)
	case *corev1.Service:
		o.Labels = map[string]string{"component": "apiserver", "provider": "kubernetes"}
		o.Spec = corev1.ServiceSpec{
			Type: corev1.ServiceTypeClusterIP, ClusterIP: kube.APIAddress, ClusterIPs: []string{kube.APIAddress},
			IPFamilies: []corev1.IPFamily{corev1.IPv4Protocol}, SessionAffinity: corev1.ServiceAffinityNone,
			Ports: []corev1.ServicePort{{Name: portName, Protocol: corev1.ProtocolTCP, Port: port, TargetPort: intstr.FromInt32(port)}},
		}
	case *corev1.Endpoints:
		o.Subsets = []corev1.EndpointSubset{{
			Addresses: []corev1.EndpointAddress{{IP: kube.APIAddress}},
			Ports:     []corev1.EndpointPort{{Name: portName, Protocol: corev1.ProtocolTCP, Port: port}},
		}}
	case *discoveryv1.EndpointSlice:
		o.Labels, o.AddressType = map[string]string{discoveryv1.LabelServiceName: name.Name}, discoveryv1.AddressTypeIPv4
		o.Endpoints = []discoveryv1.Endpoint{{Addresses: []string{kube.APIAddress}, Conditions: discoveryv1.EndpointConditions{Ready: new(true)}}}
		o.Ports = []discoveryv1.EndpointPort{{Name: new(portName), Protocol: new(corev1.ProtocolTCP), Port: new(int32(port))}}
	case *rbacv1.Role:
		o.Rules = role.Rules
	case *rbacv1.ClusterRole:
		o.Labels, o.AggregationRule, o.Rules = role.Metadata.Labels, role.AggregationRule, role.Rules
		r.aggregate(o)
	}
	if model.CodeOf(err) == model.CodeUnavailable { // a new cluster has no authority yet
		return nil, nil
	}
	return o, err
}

func (r *Reader) builtinData(name string) (map[string]string, error) {
	own, err := r.cfg.Authority(kube.APIAuthority)
	if err != nil || name == kube.RootCA {
		return map[string]string{"ca.crt": own}, err
	}
	proxy, err := r.cfg.Authority(kube.ProxyAuthority)
	return map[string]string{
		"client-ca-file": own, "requestheader-client-ca-file": proxy, "requestheader-allowed-names": `["` + kube.ProxyClient + `"]`,
		"requestheader-username-headers": `["X-Remote-User"]`, "requestheader-group-headers": `["X-Remote-Group"]`,
		"requestheader-extra-headers-prefix": `["X-Remote-Extra-"]`,
	}, err
}

// role returns a stored role or binding.
func (r *Reader) role(res *kinds.Resource, name Name) (kinds.Object, error) {
	row := r.snap.Object(res.Key(name.Namespace, name.Name))
	if row == nil {
		return nil, nil
	}
	o := show(res, row)
	if role, ok := o.(*rbacv1.ClusterRole); ok {
		r.aggregate(role)
	}
	if row.Ceiling != nil && len(row.Ceiling.Lenders) > 0 {
		annotate(o, authorsAnnotation, row.Ceiling.Authors())
	}
	if row.Ceiling == nil {
		annotate(o, problemAnnotation, "it "+DormantRole)
		// kubectl apply sends nothing for an unchanged file, unless its annotation differs.
		if text, ok := o.GetAnnotations()[corev1.LastAppliedConfigAnnotation]; ok {
			annotate(o, corev1.LastAppliedConfigAnnotation, strings.TrimSpace(text))
		}
	}
	return o, nil
}

func (r *Reader) aggregate(role *rbacv1.ClusterRole) {
	if role.AggregationRule == nil {
		return
	}
	role.Rules, _ = new(rbac.Roles).Rules(r.snap, kube.Key{Group: kube.RBAC, Kind: "ClusterRole", Name: role.Name})
	for row := range r.snap.ObjectsOfKind(kube.RBAC, "ClusterRole", "") {
		dependsOn(role, row.ModifyIndex)
	}
}

func touchedAggregates(e *entry, names *nameSet) {
	for range e.rows(kube.RBAC, "ClusterRole") {
		*names = append(*names, Name{Name: "admin"}, Name{Name: "edit"}, Name{Name: "view"})
		for row := range e.after.snap.ObjectsOfKind(kube.RBAC, "ClusterRole", "") {
			if bytes.Contains(row.Manifest, []byte(`"aggregationRule"`)) {
				names.add("", row.Key.Name)
			}
		}
		return
	}
}

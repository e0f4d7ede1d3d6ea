package view

//lint:file-ignore SA1019 Clients still read Endpoints.

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// backend is a pod behind a Service.
type backend struct {
	pod                corev1.ObjectReference
	ip, node, hostname string
	ready              bool
	ports              []corev1.EndpointPort
}

// endpointSource describes how to derive the objects of a kind such as Endpoints, which has one object per Service, named after it.
func endpointSource[T kinds.Object](fill func(r *Reader, o T, s *corev1.Service, backends []*backend)) source {
	return source{
		tables: []state.Table{state.TableRegistrations, state.TableJobs, state.TableAllocs, state.TableNodes},
		get: func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
			row := r.snap.Object(kube.Key{Namespace: name.Namespace, Kind: "Service", Name: name.Name})
			if row == nil {
				return nil, nil
			}
			s := r.manifest(row).(*corev1.Service)
			backends, index := r.backends(s)
			o := made(res, name, uidOf(res.Kind, row.UID), row.CreateTime, max(row.ModifyIndex, index))
			o.SetLabels(s.Labels)
			fill(r, o.(T), s, backends)
			return o, nil
		},
		derived: func(r *Reader, q Query, names *nameSet) { names.addRows(r.snap, "", "Service", q.Namespace) },
		touched: touchedEndpoints,
	}
}

func touchedEndpoints(e *entry, names *nameSet) {
	for row := range e.rows("", "Service") {
		names.add(row.Key.Namespace, row.Key.Name)
	}
	for instance := range changed[model.ServiceRegistration](e, state.TableRegistrations) {
		names.add(instance.Namespace, instance.ServiceName)
	}
	e.allocs(func(_ *Reader, a *model.Allocation) {
		for _, s := range a.Services {
			names.add(a.Namespace, s.Name)
		}
	})
}

// backends returns a Service's instances from the service catalogue, ordered by address. It also returns the highest Raft index among them.
func (r *Reader) backends(s *corev1.Service) (backends []*backend, index uint64) {
	byAlloc := map[string]*backend{}
	for instance := range r.snap.Registrations(s.Namespace, s.Name) {
		a := r.snap.Alloc(instance.AllocID)
		if a == nil || r.podIP(a) == "" {
			continue
		}
		b := remember(&byAlloc, a.ID, func() *backend { return r.backend(s, a) })
		b.ready = b.ready && instance.Ready()
		index = max(index, instance.ModifyIndex)
	}
	return slices.SortedFunc(maps.Values(byAlloc), func(a, b *backend) int {
		return cmp.Or(strings.Compare(a.ip, b.ip), cmp.Compare(a.pod.UID, b.pod.UID))
	}), index
}

func (r *Reader) backend(s *corev1.Service, a *model.Allocation) *backend {
	o := r.origin(a)
	b := &backend{pod: o.podReference(a), ip: r.podIP(a), node: r.hostOf(a).name, ready: true}
	if o.ordinal && s.Spec.ClusterIP == corev1.ClusterIPNone {
		b.hostname = b.pod.Name
	}
	for _, p := range s.Spec.Ports {
		if target := targetOf(p, &r.basePod(o).Spec); target > 0 {
			b.ports = append(b.ports,
				corev1.EndpointPort{Name: p.Name, Port: target, Protocol: cmp.Or(p.Protocol, corev1.ProtocolTCP), AppProtocol: p.AppProtocol})
		}
	}
	return b
}

func (o *origin) podReference(a *model.Allocation) corev1.ObjectReference {
	return corev1.ObjectReference{APIVersion: "v1", Kind: "Pod", Namespace: a.Namespace, Name: o.podName(a), UID: o.podUID(a)}
}

// targetOf returns the port of a pod to which a Service's port leads, or 0.
func targetOf(p corev1.ServicePort, pod *corev1.PodSpec) int32 {
	if p.TargetPort.Type == intstr.Int {
		return cmp.Or(p.TargetPort.IntVal, p.Port)
	}
	for _, c := range slices.Concat(pod.Containers, pod.InitContainers) {
		for _, own := range c.Ports {
			if own.Name == p.TargetPort.StrVal {
				return own.ContainerPort
			}
		}
	}
	return 0
}

func (*Reader) endpoints(o *corev1.Endpoints, _ *corev1.Service, backends []*backend) {
	for _, b := range backends {
		i := slices.IndexFunc(o.Subsets, func(s corev1.EndpointSubset) bool { return slices.Equal(s.Ports, b.ports) })
		if i < 0 {
			i = len(o.Subsets)
			o.Subsets = append(o.Subsets, corev1.EndpointSubset{Ports: b.ports})
		}
		list := choose(b.ready, &o.Subsets[i].Addresses, &o.Subsets[i].NotReadyAddresses)
		*list = append(*list, corev1.EndpointAddress{IP: b.ip, Hostname: b.hostname, NodeName: &b.node, TargetRef: &b.pod})
	}
}

// endpointSlice lists all instances with the ports of the first one. Their ports differ only while a named port is changing its number.
func (*Reader) endpointSlice(o *discoveryv1.EndpointSlice, s *corev1.Service, backends []*backend) {
	o.Labels = with(o.Labels, discoveryv1.LabelServiceName, s.Name, discoveryv1.LabelManagedBy, "steppe.io")
	o.OwnerReferences = controlledBy("v1", "Service", s.Name, s.UID)
	o.AddressType = discoveryv1.AddressTypeIPv4
	o.Endpoints = make([]discoveryv1.Endpoint, 0, len(backends))
	for _, b := range backends {
		o.Endpoints = append(o.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{b.ip}, Hostname: choose(b.hostname == "", nil, &b.hostname), NodeName: &b.node, TargetRef: &b.pod,
			Conditions: discoveryv1.EndpointConditions{Ready: &b.ready, Serving: &b.ready, Terminating: new(false)},
		})
	}
	if len(backends) == 0 {
		return
	}
	if strings.Contains(backends[0].ip, ":") {
		o.AddressType = discoveryv1.AddressTypeIPv6
	}
	for _, p := range backends[0].ports {
		o.Ports = append(o.Ports, discoveryv1.EndpointPort{Name: &p.Name, Port: &p.Port, Protocol: &p.Protocol, AppProtocol: p.AppProtocol})
	}
}

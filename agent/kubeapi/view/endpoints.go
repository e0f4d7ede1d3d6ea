package view

//lint:file-ignore SA1019 Clients still read Endpoints.

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// SliceController is the manager of the EndpointSlices that follow a Service's selector.
const SliceController = "endpointslice-controller.k8s.io"

// backend is a pod behind a Service.
type backend struct {
	pod                corev1.ObjectReference
	ip, node, hostname string
	ready              bool
	ports              []corev1.EndpointPort
}

func endpointSource() source {
	return source{
		tables: []state.Table{state.TableRegistrations, state.TableJobs, state.TableAllocs, state.TableNodes},
		get: func(r *Reader, _ *kinds.Resource, name Name) (kinds.Object, error) {
			if o, _ := r.endpoints(name); o != nil {
				return o, nil
			}
			return nil, nil
		},
		derived: func(r *Reader, q Query, names *nameSet) { names.addRows(r.snap, "", "Service", q.Namespace) },
		touched: touchedEndpoints,
	}
}

// sliceSource has the written EndpointSlices, and one for each subset of a Service's Endpoints. Those are named NAME, NAME.1 and so on.
func sliceSource() source {
	s := endpointSource()
	s.get = (*Reader).endpointSlice
	s.derived = func(r *Reader, q Query, names *nameSet) {
		for row := range r.snap.ObjectsOfKind("", "Service", q.Namespace) {
			r.addSlices(Name{row.Key.Namespace, row.Key.Name}, names)
		}
	}
	s.touched = func(e *entry, names *nameSet) {
		var services nameSet
		touchedEndpoints(e, &services)
		for row := range e.rows("", "Endpoints") {
			services.add(row.Key.Namespace, row.Key.Name)
		}
		for _, name := range services.sorted(kinds.Lookup("", "Service")) {
			e.before.addSlices(name, names)
			e.after.addSlices(name, names)
		}
	}
	return s
}

func (r *Reader) addSlices(service Name, names *nameSet) {
	names.add(service.Namespace, service.Name)
	o, _ := r.endpoints(service)
	for i := 1; o != nil && i < len(o.Subsets); i++ {
		names.add(service.Namespace, service.Name+"."+strconv.Itoa(i))
	}
	r.Trim()
}

func touchedEndpoints(e *entry, names *nameSet) {
	for row := range e.rows("", "Service") {
		names.add(row.Key.Namespace, row.Key.Name)
	}
	for instance := range changed[model.ServiceRegistration](e, state.TableRegistrations) {
		names.add(instance.Namespace, instance.ServiceName)
	}
	e.allocs(func(_ *Reader, a *model.Allocation) {
		if len(a.Services) == 0 || reflect.DeepEqual(e.before.backendFacts(a.ID), e.after.backendFacts(a.ID)) {
			return
		}
		for _, s := range a.Services {
			names.add(a.Namespace, s.Name)
		}
	})
}

// backendFacts returns what endpoints show of an allocation. Most changes of a pod leave that, and so all of its Services, alone.
func (r *Reader) backendFacts(id string) []any {
	a := r.snap.Alloc(id)
	if a == nil {
		return nil
	}
	o, pod := r.origin(a), cmp.Or(a.Pod, &model.AllocPod{})
	spec := &r.basePod(o).Spec
	return []any{o.podReference(a), o.names.Ordinal, r.podIP(a), r.hostOf(a).name, pod.Hostname, pod.Subdomain, spec.Containers, spec.InitContainers}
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
	if o.names.Ordinal && s.Spec.ClusterIP == corev1.ClusterIPNone {
		b.hostname = b.pod.Name
	} else if a.Pod != nil && a.Pod.Subdomain == s.Name {
		b.hostname = a.Pod.Hostname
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

// endpoints returns the Endpoints and the Service of a name, of which either may be nil. The addresses are those of the selected
// pods, and for a Service without a selector those that were written.
func (r *Reader) endpoints(name Name) (o *corev1.Endpoints, s *corev1.Service) {
	res := kinds.Lookup("", "Endpoints")
	if written := r.snap.Object(res.Key(name.Namespace, name.Name)); written != nil {
		o = show(res, written).(*corev1.Endpoints)
	}
	row := r.snap.Object(kube.Key{Namespace: name.Namespace, Kind: "Service", Name: name.Name})
	if row == nil {
		return o, nil
	}
	if s = r.manifest(row).(*corev1.Service); len(s.Spec.Selector) == 0 || s.Spec.Type == corev1.ServiceTypeExternalName {
		return o, s
	}
	if o == nil {
		o = made(res, name, uidOf(res.Kind, row.UID), row.CreateTime, 0).(*corev1.Endpoints)
	}
	backends, index := r.backends(s)
	dependsOn(o, max(row.ModifyIndex, index))
	o.Labels, o.Subsets = s.Labels, nil
	for _, b := range backends {
		i := slices.IndexFunc(o.Subsets, func(s corev1.EndpointSubset) bool { return slices.Equal(s.Ports, b.ports) })
		if i < 0 {
			i = len(o.Subsets)
			o.Subsets = append(o.Subsets, corev1.EndpointSubset{Ports: b.ports})
		}
		list := choose(b.ready, &o.Subsets[i].Addresses, &o.Subsets[i].NotReadyAddresses)
		*list = append(*list, corev1.EndpointAddress{IP: b.ip, Hostname: b.hostname, NodeName: &b.node, TargetRef: &b.pod})
	}
	return o, s
}

func (r *Reader) endpointSlice(res *kinds.Resource, name Name) (kinds.Object, error) {
	if written, err := r.stored(res, name); written != nil || err != nil {
		return written, err
	}
	service, suffix, _ := strings.Cut(name.Name, ".")
	i, _ := strconv.Atoi(suffix)
	from, s := r.endpoints(Name{name.Namespace, service})
	if from == nil || s == nil || from.Labels[discoveryv1.LabelSkipMirror] == "true" || name.Name != service && (i < 1 || i >= len(from.Subsets)) {
		return nil, nil
	}
	uid := choose(i == 0, uidOf(res.Kind, s.UID), uidOf(res.Kind, s.UID, i))
	o := made(res, name, uid, nanos(from.CreationTimestamp.Time), 0).(*discoveryv1.EndpointSlice)
	o.ResourceVersion = from.ResourceVersion
	// Programs tell by these two names whether a slice follows a selector, or mirrors written Endpoints.
	manager := choose(len(s.Spec.Selector) > 0, SliceController, "endpointslicemirroring-controller.k8s.io")
	o.Labels = with(from.Labels, discoveryv1.LabelServiceName, s.Name, discoveryv1.LabelManagedBy, manager)
	o.OwnerReferences = controlledBy("v1", "Service", s.Name, s.UID)
	o.AddressType, o.Endpoints = discoveryv1.AddressTypeIPv4, []discoveryv1.Endpoint{}
	if len(from.Subsets) > 0 {
		fillSlice(o, from.Subsets[i])
	}
	return o, nil
}

func fillSlice(o *discoveryv1.EndpointSlice, from corev1.EndpointSubset) {
	for i, a := range slices.Concat(from.Addresses, from.NotReadyAddresses) {
		ready := i < len(from.Addresses)
		o.Endpoints = append(o.Endpoints, discoveryv1.Endpoint{
			Addresses: []string{a.IP}, Hostname: choose(a.Hostname == "", nil, &a.Hostname), NodeName: a.NodeName, TargetRef: a.TargetRef,
			Conditions: discoveryv1.EndpointConditions{Ready: &ready, Serving: &ready, Terminating: new(false)},
		})
		if strings.Contains(a.IP, ":") {
			o.AddressType = discoveryv1.AddressTypeIPv6
		}
	}
	for _, p := range from.Ports {
		protocol := cmp.Or(p.Protocol, corev1.ProtocolTCP)
		o.Ports = append(o.Ports, discoveryv1.EndpointPort{Name: &p.Name, Port: &p.Port, Protocol: &protocol, AppProtocol: p.AppProtocol})
	}
}

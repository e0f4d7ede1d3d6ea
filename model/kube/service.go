package kube

import (
	"cmp"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Apply calls the functions of this file and of pod.go, so their results may change only with a feature level.

const (
	// Discovery is the API group of EndpointSlices.
	Discovery = "discovery.k8s.io"
	// sliceOwner is the label that names an EndpointSlice's Service.
	sliceOwner = "kubernetes.io/service-name"
)

// scalar is a string, number or boolean of a manifest, in which steppe apply stores all three as strings.
type scalar string

// UnmarshalJSON implements json.Unmarshaler.
func (s *scalar) UnmarshalJSON(data []byte) error {
	if json.Unmarshal(data, (*string)(s)) != nil {
		*s = scalar(data)
	}
	return nil
}

func (s scalar) yes() bool {
	return slices.Contains([]string{"true", "yes", "on"}, strings.ToLower(string(s)))
}

// port returns the number of a port, or 0 for anything else.
func (s scalar) port() int {
	n, err := strconv.ParseUint(strings.TrimSuffix(string(s), ".0"), 0, 16)
	if err != nil {
		return 0
	}
	return int(n)
}

type objectMeta struct{ Labels, Annotations map[string]string }

// decode reads as much of a manifest as has the expected form. The converter has refused the rest.
func decode(manifest []byte, into any) { _ = json.Unmarshal(manifest, into) }

// ServiceOf reads a Service's manifest. NodePorts has only the numbers that it names.
func ServiceOf(o *Object) *Service {
	var m struct {
		Metadata objectMeta
		Spec     struct {
			Type, ClusterIP, ExternalName, SessionAffinity, InternalTrafficPolicy, TrafficDistribution string

			PublishNotReadyAddresses scalar
			Selector                 map[string]string
			Ports                    []struct{ Name, Port, TargetPort, NodePort, Protocol scalar }
		}
	}
	decode(o.Manifest, &m)
	spec := &m.Spec
	s := &Service{Namespace: o.Key.Namespace, Name: o.Key.Name, Type: spec.Type}
	if spec.Type == "ExternalName" {
		s.Alias = spec.ExternalName
		return s
	}
	if len(spec.Selector) > 0 {
		s.Selector = spec.Selector
	}
	if len(m.Metadata.Labels) > 0 {
		s.Labels = m.Metadata.Labels
	}
	s.Traffic = model.ServiceTraffic{
		Headless: spec.ClusterIP == "None", Sticky: spec.SessionAffinity == "ClientIP",
		PreferLocal: spec.InternalTrafficPolicy == "Local" || spec.TrafficDistribution != "",
		Unready:     spec.PublishNotReadyAddresses.yes() || m.Metadata.Annotations["service.alpha.kubernetes.io/tolerate-unready-endpoints"] == "true",
	}
	for _, p := range spec.Ports {
		sp := ServicePort{Name: string(p.Name), Port: p.Port.port(), Target: string(p.TargetPort), Protocol: strings.ToLower(cmp.Or(string(p.Protocol), "tcp"))}
		if sp.Target == "" || sp.Target == "0" {
			sp.Target = strconv.Itoa(sp.Port)
		}
		if n := p.NodePort.port(); n != 0 && s.Published() {
			sp.NodePorts = []int{n}
		}
		s.Ports = append(s.Ports, sp)
	}
	return s
}

// Published reports whether the Service has node ports.
func (s *Service) Published() bool { return s.Type == "NodePort" || s.Balanced() }

// Balanced reports whether the Service opens its own ports on every node, if they are free.
func (s *Service) Balanced() bool { return s.Type == "LoadBalancer" }

// NodePorts returns the node ports of all its ports. The Service may be nil.
func (s *Service) NodePorts() (all []int) {
	for i := 0; s != nil && i < len(s.Ports); i++ {
		all = append(all, s.Ports[i].NodePorts...)
	}
	return all
}

// Selects reports whether the Service's selector matches a pod's labels.
func (s *Service) Selects(labels map[string]string) bool {
	for key, want := range s.Selector {
		if value, has := labels[key]; !has || value != want {
			return false
		}
	}
	return len(s.Selector) > 0
}

// Bind returns the ports that lead to a pod, because the selector matches it or a backend has one of its addresses.
func (s *Service) Bind(pod *model.AllocPod, addresses []string) (out []model.PodService) {
	if s.Selects(pod.Labels) {
		for _, p := range s.Ports {
			if target := p.targetIn(pod); target != 0 {
				out = s.AppendPort(out, p.Port, target)
			}
		}
		if s.Traffic.Headless {
			out = s.AppendAll(out, pod)
		}
		return out
	}
	for _, b := range s.Backends {
		if b.Ready && slices.Contains(addresses, b.Address) {
			out = s.AppendPort(out, b.Port, b.Target)
		}
	}
	for i := range out {
		out[i].Traffic.Unready = true // whoever writes the endpoints decides that
	}
	return out
}

// AppendAll adds every port that a pod declares. Without one, a headless Service still has the pod's address.
func (s *Service) AppendAll(list []model.PodService, pod *model.AllocPod) []model.PodService {
	for _, p := range pod.Ports {
		list = s.AppendPort(list, p.Number, p.Number)
	}
	if len(list) == 0 && s.Traffic.Headless {
		return s.AppendPort(nil, 0, 0)
	}
	return list
}

// TagProtocol is followed by a ServicePort.Protocol. A registration that has such tags takes no other protocol.
const TagProtocol = "steppe-protocol_"

// ProtocolTags returns the tags for the protocols that a port is declared for. A headless Service has none, since it filters nothing.
func (s *Service) ProtocolTags(port int) (tags []string) {
	for _, p := range s.Ports {
		if p.Port == port && p.Protocol != "" && !s.Traffic.Headless {
			tags = append(tags, TagProtocol+p.Protocol)
		}
	}
	return tags
}

// AppendPort adds a port to those of one instance, once for each of its node ports. It is not repeated for a second protocol.
func (s *Service) AppendPort(list []model.PodService, port, target int) []model.PodService {
	nodePorts := []int{0}
	tags := slices.Concat(s.Sources, s.ProtocolTags(port))
	for _, p := range s.Ports {
		if p.Port == port {
			tags = append(tags, model.TagPort+p.Name)
		}
		if p.Port == port && len(p.NodePorts) > 0 {
			nodePorts = p.NodePorts
		}
	}
	if s.Traffic.Headless {
		port = target
	}
	if slices.ContainsFunc(list, func(o model.PodService) bool { return o.Port == port }) {
		return list
	}
	for _, n := range nodePorts {
		list = append(list, model.PodService{Name: s.Name, Port: port, Target: target, NodePort: n, Meta: s.Labels, Traffic: s.Traffic, Tags: tags})
	}
	return list
}

func (p ServicePort) targetIn(pod *model.AllocPod) int {
	for _, own := range pod.Ports {
		if own.Name == p.Target {
			return own.Number
		}
	}
	return scalar(p.Target).port()
}

// ServiceName returns the Service that an object is, or has the endpoints of, or "". The object may be nil.
func (o *Object) ServiceName() string {
	switch {
	case o == nil:
	case o.Key.Group == "" && (o.Key.Kind == "Service" || o.Key.Kind == "Endpoints"):
		return o.Key.Name
	case o.Key.Group == Discovery && o.Key.Kind == "EndpointSlice":
		var m struct{ Metadata objectMeta }
		decode(o.Manifest, &m)
		return m.Metadata.Labels[sliceOwner]
	}
	return ""
}

type endpointPort struct{ Name, Port scalar }

// MaxBackends limits the addresses that are written for one Service, each counted once for every port.
const MaxBackends = 2000

// AddBackends adds the addresses of an Endpoints or EndpointSlice object. It stops just past MaxBackends.
func (s *Service) AddBackends(o *Object) {
	var m struct {
		Subsets []struct {
			Addresses []struct{ IP, Hostname string }
			Ports     []endpointPort
		}
		Ports     []endpointPort
		Endpoints []struct {
			Addresses  []string
			Hostname   string
			Conditions struct{ Ready scalar }
		}
	}
	decode(o.Manifest, &m)
	add := func(ports []Backend, address, hostname string, ready bool) {
		for _, b := range ports[:min(len(ports), MaxBackends+1-len(s.Backends))] {
			b.Address, b.Hostname, b.Ready = address, hostname, ready
			s.Backends = append(s.Backends, b)
		}
	}
	for _, subset := range m.Subsets {
		ports := s.matchPorts(subset.Ports)
		for _, a := range subset.Addresses {
			add(ports, a.IP, a.Hostname, true)
		}
	}
	ports := s.matchPorts(m.Ports)
	for _, e := range m.Endpoints {
		if len(e.Addresses) > 0 { // as in Kubernetes, only the first one counts
			add(ports, e.Addresses[0], e.Hostname, cmp.Or(e.Conditions.Ready, "true").yes())
		}
	}
}

// matchPorts pairs the ports of endpoints with those of the Service, by their names.
func (s *Service) matchPorts(ports []endpointPort) (out []Backend) {
	for _, p := range ports {
		if i := slices.IndexFunc(s.Ports, func(own ServicePort) bool { return own.Name == string(p.Name) }); i >= 0 && p.Port.port() != 0 {
			out = append(out, Backend{Port: s.Ports[i].Port, Target: p.Port.port()})
		}
	}
	if out == nil && s.Traffic.Headless {
		return []Backend{{}}
	}
	return out
}

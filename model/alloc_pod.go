package model

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// PodChecks names the service block that holds the probes of a Kubernetes workload whose Services are bound at run time.
// Neither it nor a name below it, such as steppe.pod.liveness, is in the catalogue.
const PodChecks = "steppe.pod"

// IsPodChecks reports whether a service block only holds probes.
func IsPodChecks(name string) bool {
	return name == PodChecks || strings.HasPrefix(name, PodChecks+".")
}

// BindsLate reports whether the group leaves its Services to AllocPod. The group may be nil.
func (g *TaskGroup) BindsLate() bool {
	return g != nil && slices.ContainsFunc(g.Services, func(s *Service) bool { return s != nil && s.Name == PodChecks })
}

// MetaReadinessGates is the key of a group's meta that lists the conditions which its pods need to be ready, separated by spaces.
const MetaReadinessGates = "steppe.readiness_gates"

// ReadinessGates returns the conditions of MetaReadinessGates, or nil. The group may be nil.
func (g *TaskGroup) ReadinessGates() []string {
	if g == nil || g.Meta[MetaReadinessGates] == "" {
		return nil
	}
	return strings.Fields(g.Meta[MetaReadinessGates])
}

// ClosedGates returns those of a group's readiness gates that no controller has opened for the pod. The pod may be nil.
func (p *AllocPod) ClosedGates(g *TaskGroup) []string {
	return slices.DeleteFunc(g.ReadinessGates(), func(gate string) bool { return p != nil && slices.Contains(p.Conditions, gate) })
}

// AllocPod is what may change about a Kubernetes pod while it runs. Apply derives it from the workload and from the
// namespace's Services. It is immutable.
type AllocPod struct {
	// Name and UID are those of a Pod that was created by itself, and are empty for the pod of a workload.
	Name string `msg:",omitempty" json:",omitempty"`
	UID  string `msg:",omitempty" json:",omitempty"`
	// Labels include those that Kubernetes' controllers add.
	Labels      map[string]string `msg:",omitempty" json:",omitempty"`
	Annotations map[string]string `msg:",omitempty" json:",omitempty"`
	// Removed lists the keys of the job's meta that were labels of the pod, and are no longer.
	Removed []string `msg:",omitempty" json:",omitempty"`
	// EditIndex is the index at which a client last changed the labels or annotations.
	EditIndex uint64 `msg:",omitempty" json:",omitempty"`
	// Grace, if set, replaces the kill timeouts of the tasks. A deletion sets it.
	Grace *time.Duration `msg:",omitempty" json:",omitempty"`
	// Status is the JSON of what controllers have added to the status of a workload's pod. Conditions has the types of the added
	// conditions that are true, for any pod.
	Status     string   `msg:",omitempty" json:"-"`
	Conditions []string `msg:",omitempty" json:",omitempty"`

	Hostname  string    `msg:",omitempty" json:",omitempty"`
	Subdomain string    `msg:",omitempty" json:",omitempty"`
	Ports     []PodPort `msg:",omitempty" json:",omitempty"`

	// Services are registered by the node as if the job had a block for each.
	Services []PodService `msg:",omitempty" json:",omitempty"`
	// Unlisted names the job's own service blocks whose Service does not select the pod.
	Unlisted []string `msg:",omitempty" json:",omitempty"`
}

// PodPort is a port that a container declares.
type PodPort struct {
	Name   string `msg:",omitempty" json:",omitempty"`
	Number int
}

// PodService is one port of a Service that leads to a pod. A headless Service may have no port.
type PodService struct {
	Name     string
	Port     int               `msg:",omitempty" json:",omitempty"`
	Target   int               `msg:",omitempty" json:",omitempty"`
	NodePort int               `msg:",omitempty" json:",omitempty"`
	Meta     map[string]string `msg:",omitempty" json:",omitempty"`
	Traffic  ServiceTraffic
	// Tags has TagPort with each of the port's names, and any TagSource.
	Tags []string `msg:",omitempty" json:",omitempty"`
}

// ServiceTraffic says how a Kubernetes Service hands out connections.
type ServiceTraffic struct {
	Headless    bool `msg:",omitempty" json:",omitempty"`
	PreferLocal bool `msg:",omitempty" json:",omitempty"`
	// Unready also leads to pods whose probes fail.
	Unready bool `msg:",omitempty" json:",omitempty"`
	// Sticky chooses the instance by the client's address.
	Sticky bool `msg:",omitempty" json:",omitempty"`
}

// Tags of registrations that nodes act on.
const (
	// TagSticky stands for ServiceTraffic.Sticky.
	TagSticky = "steppe-sticky"
	// TagPort is followed by the name of a port, which may be empty. Such a service has SRV records as in Kubernetes.
	TagPort = "steppe-port_"
	// TagSource is followed by a range of addresses. A node port whose service has such tags is open only to those.
	TagSource = "steppe-from_"
	// TagAlias makes the service's name another name for the host in the registration's address.
	TagAlias = "steppe-alias"
)

// SourceTag returns the TagSource for a range, in the letters that tags may have. Node ports are IPv4, so any other admits nobody.
func SourceTag(block netip.Prefix) string {
	if !block.Addr().Is4() {
		return TagSource + "none"
	}
	return TagSource + strings.NewReplacer(".", "-", "/", "_").Replace(block.Masked().String())
}

// Tags returns the tags of an instance. hostname is its own name below that of the Service, or "".
func (t ServiceTraffic) Tags(hostname string) (tags []string) {
	if hostname != "" {
		tags = append(tags, "host-"+hostname)
	}
	if t.Sticky {
		tags = append(tags, TagSticky)
	}
	return tags
}

// Equal reports whether two ports are registered alike.
func (s PodService) Equal(o PodService) bool {
	return s.Name == o.Name && s.Port == o.Port && s.Target == o.Target && s.NodePort == o.NodePort && s.Traffic == o.Traffic &&
		maps.Equal(s.Meta, o.Meta) && slices.Equal(s.Tags, o.Tags)
}

// Equal reports whether two pods are the same in every field.
func (p *AllocPod) Equal(o *AllocPod) bool {
	if p == nil || o == nil {
		return p == o
	}
	return p.Name == o.Name && p.UID == o.UID && p.EditIndex == o.EditIndex && p.Grace == o.Grace &&
		p.Status == o.Status && slices.Equal(p.Conditions, o.Conditions) &&
		maps.Equal(p.Labels, o.Labels) && maps.Equal(p.Annotations, o.Annotations) && slices.Equal(p.Removed, o.Removed) &&
		p.Hostname == o.Hostname && p.Subdomain == o.Subdomain && slices.Equal(p.Ports, o.Ports) &&
		slices.EqualFunc(p.Services, o.Services, PodService.Equal) && slices.Equal(p.Unlisted, o.Unlisted)
}

// Service returns the first port of a Service that leads to the pod, or nil. The pod may be nil.
func (p *AllocPod) Service(name string) *PodService {
	for i := 0; p != nil && i < len(p.Services); i++ {
		if p.Services[i].Name == name {
			return &p.Services[i]
		}
	}
	return nil
}

// Lists reports whether a service that the node reports belongs in the catalogue. So a pod leaves a Service in the log entry
// that changes its labels, even if its node does not answer. The pod may be nil.
func (p *AllocPod) Lists(s *AllocService) bool {
	if s.Bound {
		return p.Service(s.Name) != nil
	}
	if s.Name == ImageChecks {
		return false
	}
	return p == nil || !IsPodChecks(s.Name) && !slices.Contains(p.Unlisted, s.Name)
}

// Blocks returns the service blocks that stand for Services. The pod may be nil.
func (p *AllocPod) Blocks() (blocks []*Service) {
	if p == nil {
		return nil
	}
	for _, s := range p.Services {
		b := &Service{
			Name: s.Name, VirtualPort: s.Port, NodePort: s.NodePort, Meta: s.Meta,
			Headless: s.Traffic.Headless, PreferLocal: s.Traffic.PreferLocal, Tags: s.Traffic.Tags(""),
		}
		if s.Target != 0 {
			b.PortLabel = strconv.Itoa(s.Target)
		}
		if s.Name == p.Subdomain {
			b.Tags = s.Traffic.Tags(p.Hostname)
		}
		b.Tags = append(b.Tags, s.Tags...)
		blocks = append(blocks, b)
	}
	return blocks
}

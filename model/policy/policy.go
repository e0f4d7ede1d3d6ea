// Package policy decides who may connect to whom in the cluster's network. Nodes compile their firewall rules from it,
// and servers explain connections with it.
//
// Policies are additive. An instance's inbound or outbound traffic is unrestricted until a policy restricts that direction.
// From then on, a connection is allowed if any such policy allows it. Both ends must allow a connection.
//
// This traffic is always allowed, whatever the rules: replies, connections within one allocation, the node's name server, the
// ingress, and root's processes on the instance's own machine.
package policy

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

//go:generate go tool msgp -file policy.go -o codec_gen.go -tests=false -io=false

// Policy applies rules to some instances of a namespace.
type Policy struct {
	Namespace string
	// Name is unique in the namespace. Policies that are derived from a group or a namespace have a "/" in theirs.
	Name    string
	Subject Subject
	Rules   model.NetworkPolicy
	// Owner identifies what manages the policy, such as a set of applied files. It is "" for a policy created directly through the API.
	Owner       string `msg:",omitempty" json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// Subject selects instances, as the fields of a model.NetworkRule do. The zero value selects all.
type Subject struct {
	Job     string `msg:",omitempty" json:",omitempty"`
	Group   string `msg:",omitempty" json:",omitempty"`
	Service string `msg:",omitempty" json:",omitempty"`
	Labels  string `msg:",omitempty" json:",omitempty"`
}

// Instance holds the properties of an allocation that network policy selectors can match.
type Instance struct {
	AllocID   string
	NodeID    string            `msg:",omitempty"`
	Namespace string            `msg:",omitempty"`
	JobID     string            `msg:",omitempty"`
	ParentID  string            `msg:",omitempty"`
	Group     string            `msg:",omitempty"`
	Services  []string          `msg:",omitempty"`
	Labels    map[string]string `msg:",omitempty"`
	// NamespaceLabels is the meta of its namespace.
	NamespaceLabels map[string]string `msg:",omitempty"`
	// Addresses are the node-local addresses of the allocation's networks.
	Addresses []string `msg:",omitempty"`
	// Pod is set for an instance of a Kubernetes workload.
	Pod bool `msg:",omitempty"`
	// Private has the ports of its node that lead to it, and that its job has not opened to everybody.
	Private []PortPair `msg:",omitempty"`
}

// PortPair is a port of a node, and the port of an instance to which it leads.
type PortPair struct{ Host, Inside uint16 }

// Refused counts the packets that tried to open a connection to or from an instance, and that a policy has dropped.
type Refused struct{ Inbound, Outbound uint64 }

// InstanceOf describes an allocation of a job, without NamespaceLabels. It keeps the labels for which keep is true.
func InstanceOf(a *model.Allocation, job *model.Job, keep func(key string) bool) *Instance {
	i := &Instance{AllocID: a.ID, NodeID: a.NodeID, Namespace: a.Namespace, JobID: a.JobID, ParentID: job.Principal(), Group: a.TaskGroup}
	i.Addresses, i.Pod = a.NetworkStatus.OwnAddresses(), a.Pod != nil
	metas := []map[string]string{job.Meta}
	if g := job.Group(a.TaskGroup); g != nil {
		metas = append(metas, g.Meta)
		for t, s := range g.EachService {
			if name, _ := job.ServiceName(g, t, s); a.Pod == nil || !g.BindsLate() && !slices.Contains(a.Pod.Unlisted, name) {
				i.Services = append(i.Services, name)
			}
		}
	}
	var removed []string
	if a.Pod != nil {
		metas, removed = append(metas, a.Pod.Labels), a.Pod.Removed
		for _, s := range a.Pod.Services {
			i.Services = append(i.Services, s.Name)
		}
	}
	if job.ActsFor != nil {
		i.Services = append(i.Services, job.ActsFor.Services...)
	}
	slices.Sort(i.Services)
	i.Services = slices.Compact(i.Services)
	i.Labels = Keep(func(key string) bool { return keep(key) && !slices.Contains(removed, key) }, metas...)
	return i
}

// Keep merges the labels for which keep is true. Later maps take precedence.
func Keep(keep func(key string) bool, all ...map[string]string) map[string]string {
	var out map[string]string
	for _, labels := range all {
		for key, value := range labels {
			if !keep(key) {
				continue
			}
			seq.Put(&out, key, value)
		}
	}
	return out
}

// ServicePrefix and a job's ID form the name of the policy of a Compose service. Up to 0.5.0 it was stored, until the next apply.
const ServicePrefix = "compose."

// OfService reports whether the policy was generated from the networks setting of a Compose service.
func (p *Policy) OfService() bool {
	return p.Subject.Job != "" && p.Name == ServicePrefix+p.Subject.Job
}

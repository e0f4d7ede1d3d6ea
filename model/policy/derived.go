package policy

import (
	"strings"

	"github.com/steppe-project/steppe/model"
)

// ClosedName is the name of the network policy generated for a closed namespace, which blocks inbound connections from outside it.
const ClosedName = "namespace/closed"

// DatabaseLabel is the meta key that marks the job of a managed database.
const DatabaseLabel = model.MetaDatabase

// Key identifies the policy in the cluster.
func (p *Policy) Key() string { return p.Namespace + "/" + p.Name }

// ACLScope is the name by which access control grants access to the policy.
func (p *Policy) ACLScope() string { return p.Namespace }

// Derived reports whether the policy is generated from a group or a namespace, and so cannot be edited directly.
func (p *Policy) Derived() bool {
	return p.Name == ClosedName || p.Subject.Job != "" && p.Name == GroupName(p.Subject.Job, p.Subject.Group)
}

// JobPrefix returns the common prefix of the names of a job's policies.
func JobPrefix(jobID string) string { return "job/" + jobID + "/" }

// GroupName returns the name of a group's policy. It escapes slashes in the group's name, which would be ambiguous because job
// IDs may contain slashes too.
func GroupName(jobID, group string) string {
	return JobPrefix(jobID) + strings.ReplaceAll(strings.ReplaceAll(group, "%", "%25"), "/", "%2F")
}

// OfGroup returns the policy for a group's network_policy block, or nil if it has none.
func OfGroup(namespace, jobID string, g *model.TaskGroup) *Policy {
	if g == nil || g.NetworkPolicy == nil {
		return nil
	}
	return &Policy{Namespace: namespace, Name: GroupName(jobID, g.Name), Subject: Subject{Job: jobID, Group: g.Name}, Rules: *g.NetworkPolicy}
}

// Closed returns the network policy for a closed namespace. It allows inbound connections only from that namespace's own jobs.
// Set.For leaves it out for a database that has its own inbound rules.
func Closed(namespace string) *Policy {
	inbound := &model.NetworkRules{Allow: []*model.NetworkRule{{Job: Any}}}
	return &Policy{Namespace: namespace, Name: ClosedName, Rules: model.NetworkPolicy{Inbound: inbound}}
}

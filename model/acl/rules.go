// Package acl says who may do what: tokens, policies, roles and their rules.
//
// Contract and invariants:
//
//   - What no rule allows is denied.
//   - Of the patterns that match a name, only the closest count: an exact match, or else those with the most
//     characters other than stars. Their capabilities are combined, and deny wins.
//
// Example:
//
//	if who.May(acl.Namespace, job.Namespace, acl.SubmitJob) { ... }
package acl

import (
	"slices"
	"strings"
)

//go:generate go tool msgp -file . -o codec_gen.go -tests=false -io=false

// Resource is the kind of object that a rule applies to. It is the name of the rule's block in a policy.
type Resource string

// The kinds of resource. Rules for the first four select objects by name.
const (
	Namespace  Resource = "namespace"
	Variables  Resource = "variables" // selected by namespace and path
	HostVolume Resource = "host_volume"
	NodePool   Resource = "node_pool"
	Node       Resource = "node"
	Agent      Resource = "agent"
	Operator   Resource = "operator"
	Quota      Resource = "quota"
	Plugin     Resource = "plugin"
)

// Capability is one thing that a rule allows.
type Capability string

// The capabilities of resources other than namespaces.
const (
	Deny           Capability = "deny"
	List           Capability = "list"
	Read           Capability = "read"
	Write          Capability = "write"
	Delete         Capability = "delete"  // applies to node pools
	Destroy        Capability = "destroy" // applies to variables
	MountReadOnly  Capability = "mount-readonly"
	MountReadWrite Capability = "mount-readwrite"
)

// The capabilities in a namespace.
const (
	ListJobs            Capability = "list-jobs"
	ParseJob            Capability = "parse-job"
	ReadJob             Capability = "read-job"
	SubmitJob           Capability = "submit-job"
	DispatchJob         Capability = "dispatch-job"
	ReadLogs            Capability = "read-logs"
	ReadFS              Capability = "read-fs"
	AllocExec           Capability = "alloc-exec"
	AllocNodeExec       Capability = "alloc-node-exec"
	AllocLifecycle      Capability = "alloc-lifecycle"
	ListScalingPolicies Capability = "list-scaling-policies"
	ReadScalingPolicy   Capability = "read-scaling-policy"
	ReadJobScaling      Capability = "read-job-scaling"
	ScaleJob            Capability = "scale-job"
	HostVolumeCreate    Capability = "host-volume-create"
	HostVolumeRegister  Capability = "host-volume-register"
	HostVolumeRead      Capability = "host-volume-read"
	HostVolumeDelete    Capability = "host-volume-delete"
	// ReadCrashes shows the last lines of a crashed task in statuses and alerts, as ReadLogs does too.
	ReadCrashes Capability = "read-crashes"
	// ReadServices is implied by ReadJob. Workloads have it without ReadJob.
	ReadServices Capability = "read-services"
)

// Rule is one block of a policy, with all implied capabilities expanded: policy = "write" includes Read. Name and
// Path are patterns in which a star matches any text.
type Rule struct {
	Resource     Resource
	Name, Path   string
	Capabilities []Capability
	// NamespaceID is set if Name is that of one namespace. The rule then grants nothing in another namespace of that name.
	NamespaceID string `msg:",omitempty" json:",omitempty"`
}

// InNamespaces reports whether the rule's Name selects namespaces.
func (r *Rule) InNamespaces() bool { return r.Resource == Namespace || r.Resource == Variables }

// Suspended returns the rule without what it grants. It still takes precedence over wider patterns, which it may be meant to restrict.
func (r Rule) Suspended() Rule {
	if !slices.Contains(r.Capabilities, Deny) {
		r.Capabilities = nil
	}
	return r
}

// Rules are the rules of one or more policies.
type Rules []Rule

// Deny reports whether the rules expressly deny a resource that is not selected by name.
func (rules Rules) Deny(resource Resource) bool { return rules.evaluate(resource, "", "", "").denied }

// Equal reports whether two lists have the same rules, whichever namespaces these are tied to.
func (rules Rules) Equal(other Rules) bool {
	return slices.EqualFunc(rules, other, func(a, b Rule) bool {
		return a.Resource == b.Resource && a.Name == b.Name && a.Path == b.Path && slices.Equal(a.Capabilities, b.Capabilities)
	})
}

// verdict is the combined result of the closest matching rules.
type verdict struct{ matched, allowed, denied bool }

// evaluate checks whether the rules grant capability c. An empty c matches any capability.
func (rules Rules) evaluate(resource Resource, name, path string, c Capability) (v verdict) {
	var best [2]int
	for _, r := range rules {
		if r.Resource != resource {
			continue
		}
		near := [2]int{closeness(r.Name, name), closeness(r.Path, path)}
		order := slices.Compare(near[:], best[:])
		if min(near[0], near[1]) < 0 || order < 0 {
			continue
		}
		if order > 0 {
			best = near
			v = verdict{}
		}
		v.matched, v.denied = true, v.denied || slices.Contains(r.Capabilities, Deny)
		v.allowed = !v.denied && (v.allowed || slices.Contains(r.Capabilities, c) || c == "" && len(r.Capabilities) > 0)
	}
	return v
}

// Inherited returns the rules that give the namespace of a preview or fork, child, the rights of its parent. It returns none if a
// rule is meant for child, as preview-* is. A pattern such as *-staging matches only by the chance of an app's or a branch's name,
// so it grants nothing. Its denial holds, since that may be meant.
func (rules Rules) Inherited(parent, child string) (added Rules) {
	kind, _, _ := strings.Cut(child, "-")
	for _, resource := range []Resource{Namespace, Variables} {
		best, byChance := 0, false
		for _, r := range rules {
			if r.Resource != resource {
				continue
			}
			matches := closeness(r.Name, child) > 0
			if matches && strings.HasPrefix(r.Name, kind) {
				return nil
			}
			if matches && slices.Contains(r.Capabilities, Deny) && closeness(r.Name, parent) < 0 {
				added = append(added, Rule{Resource: resource, Name: child, Path: r.Path, Capabilities: r.Capabilities})
			}
			best, byChance = max(best, closeness(r.Name, parent)), byChance || matches
		}
		if byChance {
			added = append(added, grantingNothing(resource, child))
		}
		for _, r := range rules {
			if r.Resource == resource && (best > 0 || byChance) && closeness(r.Name, parent) == best {
				added = append(added, Rule{Resource: resource, Name: child, Path: r.Path, Capabilities: r.Capabilities})
			}
		}
	}
	return added
}

// grantingNothing returns a rule that only takes precedence over all patterns for a namespace.
func grantingNothing(resource Resource, namespace string) Rule {
	if resource == Variables {
		return Rule{Resource: resource, Name: namespace, Path: "*"}
	}
	return Rule{Resource: resource, Name: namespace}
}

// closeness ranks how closely a pattern matches name. It returns -1 if the pattern does not match.
func closeness(pattern, name string) int {
	if pattern == name {
		return len(name) + 1
	}
	first, rest, starred := strings.Cut(pattern, "*")
	name, ok := strings.CutPrefix(name, first)
	for ok = ok && starred; ok; {
		var part string
		if part, rest, starred = strings.Cut(rest, "*"); !starred {
			if strings.HasSuffix(name, part) {
				return len(pattern) - strings.Count(pattern, "*")
			}
			break
		}
		_, name, ok = strings.Cut(name, part)
	}
	return -1
}

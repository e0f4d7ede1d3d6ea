package acl

import (
	"maps"
	"slices"
	"time"
)

//msgp:ignore Permissions

// Permissions lists what a caller may do, so that a user interface can offer only that.
type Permissions struct {
	// Enabled is set while access control is on. While it is off, every caller has Management.
	Enabled, Anonymous, Management bool
	Name, AccessorID               string
	// UndoableOnly is set if the caller is refused whatever could not be undone.
	UndoableOnly   bool `json:",omitempty"`
	ExpirationTime *time.Time
	// Namespaces has the namespaces in which the caller has any capability.
	Namespaces map[string][]Capability
	// Variables has, by namespace, the capabilities that the caller has for some path.
	Variables map[string][]Capability
	// Variable and HostVolume hold the caller's capabilities for the variable path and the host volume name given in the request.
	Variable, HostVolume                 []Capability
	Node, Agent, Operator, Quota, Plugin []Capability
}

// Permissions lists the caller's capabilities in the given namespaces, and for cluster-wide resources such as nodes and agents.
func (p *Principal) Permissions(namespaces []string) *Permissions {
	out := &Permissions{
		Enabled: !p.Management || p.Kind != KindAnonymous, Anonymous: p.Kind == KindAnonymous, Management: p.Management, Name: p.Name,
		UndoableOnly: p.UndoableOnly(),
		Namespaces:   map[string][]Capability{}, Variables: map[string][]Capability{}, Variable: []Capability{},
		Node: p.capabilities(Node, ""), Agent: p.capabilities(Agent, ""), Operator: p.capabilities(Operator, ""),
		Quota: p.capabilities(Quota, ""), Plugin: p.capabilities(Plugin, ""),
	}
	if p.Kind == KindToken {
		out.AccessorID = p.ID
	}
	if p.Expires != 0 {
		out.ExpirationTime = new(time.Unix(0, p.Expires).UTC())
	}
	paths := []string{JobVariables} // management tokens and workloads can access this path without a rule
	for _, r := range p.Rules {
		if r.Resource == Variables {
			paths = append(paths, r.Path) // test each rule on its own pattern, for which it is the closest match
		}
	}
	for _, ns := range namespaces {
		if list := p.capabilities(Namespace, ns); len(list) > 0 {
			out.Namespaces[ns] = list
		}
		if list := p.VariableCapabilities(ns, paths...); len(list) > 0 {
			out.Variables[ns] = list
		}
	}
	return out
}

// VariableCapabilities lists the capabilities that the principal has for at least one of the paths.
func (p *Principal) VariableCapabilities(namespace string, paths ...string) []Capability {
	return slices.DeleteFunc(grantable(Variables), func(c Capability) bool {
		return !slices.ContainsFunc(paths, func(path string) bool { return p.MayVariable(namespace, path, c) })
	})
}

// HostVolumeCapabilities lists the ways in which the principal may mount the host volumes of a name.
func (p *Principal) HostVolumeCapabilities(name string) []Capability {
	return p.capabilities(HostVolume, name)
}

func (p *Principal) capabilities(resource Resource, name string) []Capability {
	return slices.DeleteFunc(grantable(resource), func(c Capability) bool { return !p.May(resource, name, c) })
}

// grantable lists every capability that a policy can grant for a resource.
func grantable(resource Resource) []Capability {
	v := Vocabularies[resource]
	all := slices.Concat(append(slices.Collect(maps.Values(v.Policies)), v.Capabilities)...)
	return slices.DeleteFunc(v.Expand(all), func(c Capability) bool { return c == Deny || c == UndoableOnly })
}

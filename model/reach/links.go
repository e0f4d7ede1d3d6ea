package reach

import (
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/policy"
)

// These name the rules that follow from a uses block, and those between the members of a group that replicates itself.
const (
	OfUses    = "link/uses"
	OfMembers = "link/members"
)

// usesLabel begins the label that an instance has for each service that it uses.
const usesLabel = "steppe.uses/"

func labelOf(namespace, service string) string {
	return usesLabel + namespace + "/" + strings.ToLower(service)
}

// IsUsesLabel reports whether a label, or a rule's selector, stands for a uses block.
func IsUsesLabel(label string) bool { return strings.HasPrefix(label, usesLabel) }

// IsOfLink reports whether a rule follows from a link, and so holds beside any policy.
func IsOfLink(r *policy.Rule) bool { return r.Policy.Name == OfUses || r.Policy.Name == OfMembers }

// fromUsers admits to each service's ports the instances that use it, from the namespaces that may. A database has a list of its apps
// instead, so that detaching one cuts its connections at once.
func (t *Target) fromUsers(job *model.Job, g *model.TaskGroup) []*policy.Rule {
	if job.Meta[policy.DatabaseLabel] != "" {
		return nil
	}
	b := newBuilder(t, OfUses)
	for _, name := range job.ServiceNames() {
		blocks := job.ServicesNamed(g, name)
		if len(blocks) == 0 {
			continue
		}
		namespaces := []string{t.Namespace}
		if offer := g.Offer(name); offer != nil {
			namespaces = append(namespaces, offer.Namespaces...)
		}
		for _, namespace := range namespaces {
			b.allow(&model.NetworkRule{Namespace: namespace, Labels: labelOf(t.Namespace, name), Ports: t.portsOf(blocks)})
		}
	}
	return append(b.rules, t.amongMembers(g)...)
}

// portsOf returns the ports at which some service blocks listen, or nil for all if one has none, or has yet to get its number.
func (t *Target) portsOf(blocks []*model.Service) (ports []string) {
	for _, s := range blocks {
		port := listensAt(t.Ports, s.PortLabel)
		if port == 0 {
			return nil
		}
		ports = append(ports, strconv.Itoa(port))
	}
	return slices.Compact(ports)
}

// toProviders lets an instance call the services that it uses. Their own rules narrow that to their ports.
func (t *Target) toProviders(job *model.Job, g *model.TaskGroup) []*policy.Rule {
	b := newBuilder(t, OfUses)
	for _, u := range g.Uses {
		l := links.OfUse(job, g, u)
		b.allow(&model.NetworkRule{Namespace: l.Namespace, Service: l.Service})
	}
	return append(b.rules, t.amongMembers(g)...)
}

func (t *Target) amongMembers(g *model.TaskGroup) []*policy.Rule {
	b := newBuilder(t, OfMembers)
	if g.ReplicatesItself() {
		b.allow(&model.NetworkRule{Job: t.JobID, Group: g.Name})
	}
	return b.rules
}

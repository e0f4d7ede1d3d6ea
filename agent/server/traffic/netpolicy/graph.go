package netpolicy

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/policy"
)

// maxGraph bounds the groups of a graph, whose cost grows with their square.
const maxGraph = 50

// allPorts stands for a rule without ports.
var allPorts = []policy.Ports{
	{Protocol: policy.SCTP, First: 1, Last: math.MaxUint16},
	{Protocol: policy.TCP, First: 1, Last: math.MaxUint16},
	{Protocol: policy.UDP, First: 1, Last: math.MaxUint16},
}

// Graph says which groups of a namespace may connect to which. The caller must be allowed to read it.
func (v *View) Graph(namespace string) *policy.Graph {
	all := seq.Select(v.groupsOf(namespace), (*end).current)
	ends := seq.Map(all[:min(len(all), maxGraph)], v.locate)
	g := &policy.Graph{Omitted: len(all) - len(ends)}
	for i, from := range ends {
		g.Groups = append(g.Groups, &policy.GraphGroup{JobID: from.job.ID, Group: from.group.Name, Unguarded: from.outside})
		for j, to := range ends {
			ports := intersect(v.openPorts(from, to, policy.Outbound), v.openPorts(to, from, policy.Inbound))
			if slices.Equal(ports, allPorts) {
				g.Edges = append(g.Edges, &policy.Edge{From: i, To: j})
			} else if len(ports) > 0 {
				g.Edges = append(g.Edges, &policy.Edge{From: i, To: j, Ports: portTexts(ports)})
			}
		}
	}
	return g
}

// openPorts returns the ports on which one end's policies allow connections with the other, sorted and without overlaps.
func (v *View) openPorts(own, other *end, d policy.Direction) []policy.Ports {
	if own.Instance == nil {
		return allPorts
	}
	policies, rules := v.restrictions(own, d)
	if len(policies) == 0 {
		return allPorts
	}
	var open []policy.Ports
	for _, r := range rules {
		ports := r.Ports
		if len(ports) == 0 {
			ports = allPorts
		}
		if r.Allows(other.End, ports[0].Protocol, ports[0].First) {
			open = append(open, ports...)
		}
	}
	return merge(open)
}

func merge(ports []policy.Ports) []policy.Ports {
	slices.SortFunc(ports, func(a, b policy.Ports) int {
		return cmp.Or(cmp.Compare(a.Protocol, b.Protocol), cmp.Compare(a.First, b.First))
	})
	var out []policy.Ports
	for _, p := range ports {
		if n := len(out); n > 0 && out[n-1].Protocol == p.Protocol && p.First-1 <= out[n-1].Last {
			out[n-1].Last = max(out[n-1].Last, p.Last)
		} else {
			out = append(out, p)
		}
	}
	return out
}

// intersect returns the intersection of two port lists, each of which must already be merged.
func intersect(a, b []policy.Ports) []policy.Ports {
	var out []policy.Ports
	for len(a) > 0 && len(b) > 0 {
		both := policy.Ports{Protocol: a[0].Protocol, First: max(a[0].First, b[0].First), Last: min(a[0].Last, b[0].Last)}
		if a[0].Protocol == b[0].Protocol && both.First <= both.Last {
			out = append(out, both)
		}
		if cmp.Or(cmp.Compare(a[0].Protocol, b[0].Protocol), cmp.Compare(a[0].Last, b[0].Last)) < 0 {
			a = a[1:]
		} else {
			b = b[1:]
		}
	}
	return out
}

// portTexts writes ports as rules do, where a range without a protocol is both TCP and UDP.
func portTexts(ports []policy.Ports) []string {
	has := map[policy.Ports]bool{}
	for _, p := range ports {
		has[p] = true
	}
	var out []string
	for _, p := range ports {
		text := fmt.Sprint(p.First)
		if p.Last != p.First {
			text += fmt.Sprint("-", p.Last)
		}
		both := has[policy.Ports{Protocol: policy.TCP, First: p.First, Last: p.Last}] && has[policy.Ports{Protocol: policy.UDP, First: p.First, Last: p.Last}]
		if !both || p.Protocol == policy.SCTP {
			out = append(out, text+"/"+p.Protocol)
		} else if p.Protocol == policy.TCP {
			out = append(out, text)
		}
	}
	return out
}

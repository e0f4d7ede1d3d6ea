package reach

import (
	"cmp"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// stranger stands for any caller on the internet. The address is reserved for documentation.
var stranger = policy.End{Address: netip.MustParseAddr("198.51.100.1")}

// Of returns who reaches a port of an instance. The zero Port stands for those that are not published.
func (r Rules) Of(t *Target, p Port) Scope {
	policies, rules := r.For(t, policy.Inbound)
	admits := func(caller policy.End) bool {
		allows := func(rule *policy.Rule) bool {
			return rule.Allows(caller, cmp.Or(p.Protocol, policy.TCP), uint16(p.Inside))
		}
		return len(policies) == 0 || slices.ContainsFunc(rules, allows)
	}
	switch {
	case p.Asks == Everybody && admits(stranger), p.Asks == Machines:
		return p.Asks
	case p.Asks == Network && admits(policy.End{Address: stranger.Address, Machine: true}):
		return Network
	case len(policies) == 0:
		return Cluster
	case len(policies) > 1:
		return Policy
	}
	switch name := policies[0].Name; {
	case name == NamespaceDefault && t.connect[p.Inside] != nil, name == policy.ServicePrefix+t.JobID:
		return App
	case name == NamespaceDefault:
		return Namespace
	case name == policy.ClosedName:
		return Closed
	case t.Labels[policy.DatabaseLabel] != "":
		return App
	}
	return Policy
}

// Answer says who reaches each task of an allocation, and each of its published ports. A task without a network has no entry.
func (r Rules) Answer(a *model.Allocation) (all []model.Reach) {
	g := a.Job.Group(a.TaskGroup)
	if g == nil {
		return nil
	}
	t, filtered := TargetOf(a, a.Job), false
	for _, task := range g.Tasks {
		switch tenancy.Footprint(g, task).Network {
		case footprint.NoNetwork:
		case footprint.BridgeNetwork:
			all, filtered = append(all, model.Reach{Task: task.Name, Who: string(r.Of(t, Port{}))}), true
		default:
			all = append(all, model.Reach{Task: task.Name, Who: string(Unfiltered)})
		}
	}
	for _, p := range t.Ports {
		who := r.Of(t, p)
		if !filtered && p.Label != "" {
			who = Unfiltered
		}
		if isChosen := p.Label == "" && p.Asks == Cluster; !isChosen {
			all = append(all, model.Reach{Task: p.Task, At: strconv.Itoa(p.Host), Who: string(who)})
		}
	}
	return all
}

// Text puts the answer for one task on a line, such as "namespace; everybody: 8080, shop.example.com".
func Text(all []model.Reach) string {
	var parts []string
	at := map[string][]string{}
	for _, r := range all {
		if r.At == "" {
			parts = append(parts, r.Who)
		} else {
			at[r.Who] = append(at[r.Who], r.At)
		}
	}
	for _, who := range seq.SortedKeys(at) {
		if !slices.Contains(parts, who) {
			parts = append(parts, who+": "+strings.Join(seq.Abridge(at[who], maxListed), ", "))
		}
	}
	return strings.Join(parts, "; ")
}

const maxListed = 4

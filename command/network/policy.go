package network

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"
	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

const (
	// countsAtOnce bounds the nodes that are asked at the same time, and countsPatience the wait for all of them.
	countsAtOnce   = 16
	countsPatience = 5 * time.Second
)

var policyListCommand = &base.Command{
	Name: "network policy list", Synopsis: "List network policies",
	Long: "Lists the policies of a namespace: those of network_policy blocks, that of a closed namespace, and those that were applied by themselves. " +
		"A direction is open, closed, or has some rules that allow connections.",
	Example: "steppe network policy list\nsteppe network policy list -namespace '*'",
	New:     base.WithData(listPolicies),
}

var policyStatusCommand = &base.Command{
	Name: "network policy status", Synopsis: "Show a network policy, and the instances that it guards", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long: "Shows a policy's rules, and the instances that it applies to. Each instance has the packets that any policy has refused since it started; " +
		"a caller that tries again is counted again. Warnings name the rules that match nothing now, and the instances that cannot be guarded.",
	Example: "steppe network policy status job/shop/db\nsteppe network policy status namespace/closed",
	New:     base.WithData(showPolicy),
}

var policyDeleteCommand = &base.Command{
	Name: "network policy delete", Synopsis: "Delete a network policy", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long: "A direction that no other policy restricts is open afterwards. " +
		"The policy of a group or a closed namespace cannot be deleted: change the job or the namespace.",
	Example: "steppe network policy delete default-deny",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		if err := o.Client.Network().DeletePolicy(ctx, "", args[0]); err != nil {
			return err
		}
		o.Say("Network policy %s is deleted", base.Clean(args[0]))
		return nil
	}),
}

func listPolicies(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	all, err := o.Client.Network().Policies(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	rows := base.Rows(all, func(p *policy.Policy) []string {
		return []string{p.Name, p.Namespace, p.Subject.String(), summary(p.Rules.Inbound), summary(p.Rules.Outbound), origin(p)}
	})
	o.TableOr("No network policies", []string{"Name", "Namespace", "Applies To", "Inbound", "Outbound", "Origin"}, rows)
	return nil
}

func summary(rules *model.NetworkRules) string {
	switch {
	case rules == nil:
		return "open"
	case len(rules.Allow) == 0:
		return "closed"
	}
	return english.Plural(len(rules.Allow), "rule", "")
}

func origin(p *policy.Policy) string {
	switch {
	case p.Name == policy.ClosedName:
		return "closed namespace"
	case p.Derived():
		return "job " + p.Subject.Job
	case p.Owner != "":
		return p.Owner
	}
	return "API"
}

func showPolicy(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	s, err := o.Client.Network().PolicyStatus(ctx, "", args[0])
	if err != nil {
		return err
	}
	refused := refusedCounts(ctx, o, s.Instances)
	done, err := o.Data(data, struct {
		*policy.Status
		Refused map[string]*policy.Refused
	}{s, refused})
	if done {
		return err
	}
	p := s.Policy
	o.Fields("Name", p.Name, "Namespace", p.Namespace, "Applies To", p.Subject.String(), "Origin", origin(p),
		"Inbound", summary(p.Rules.Inbound), "Outbound", summary(p.Rules.Outbound))
	var rules [][]string
	for at, r := range p.EachRule {
		rules = append(rules, []string{at.String(), policy.Text(r)})
	}
	o.Section("Rules", nil, rules)
	o.Title("Instances")
	o.TableOr("None is running", []string{"ID", "Name", "Node", "Refused Inbound", "Refused Outbound"},
		base.Rows(s.Instances, func(i *policy.Selected) []string {
			counts := []string{"unknown", "unknown"}
			if r := refused[i.AllocID]; r != nil {
				counts = []string{fmt.Sprint(r.Inbound), fmt.Sprint(r.Outbound)}
			} else if i.Unguarded != "" {
				counts = []string{"not guarded", "not guarded"}
			}
			return append([]string{base.ShortID(i.AllocID, data.Verbose), i.Name, i.NodeName}, counts...)
		}))
	o.Section("Warnings", nil, base.Rows(s.Warnings, func(text string) []string { return []string{"* " + text} }))
	return nil
}

// refusedCounts fetches the dropped-packet counters of the instances that a policy applies to. Instances whose node does not
// answer are left out.
func refusedCounts(ctx context.Context, o *base.IO, instances []*policy.Selected) map[string]*policy.Refused {
	ctx, cancel := context.WithTimeout(ctx, countsPatience)
	defer cancel()
	answers := make([]*policy.Refused, len(instances))
	errs := make([]error, len(instances))
	var g errgroup.Group
	g.SetLimit(countsAtOnce)
	for n, i := range instances {
		if i.Unguarded == "" {
			g.Go(func() error {
				answers[n], errs[n] = o.Client.Network().Refused(ctx, i.AllocID)
				return errs[n]
			})
		}
	}
	if err := g.Wait(); err != nil {
		o.Say("Some counts are unknown: %s", base.Clean(strings.TrimSpace(err.Error())))
	}
	counts := map[string]*policy.Refused{}
	for n, i := range instances {
		if answers[n] != nil && errs[n] == nil {
			counts[i.AllocID] = answers[n]
		}
	}
	return counts
}

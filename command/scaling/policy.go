// Package scaling implements the commands for scaling policies.
package scaling

import (
	"context"
	"flag"
	"strconv"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
)

// PolicyList is "scaling policy list".
var PolicyList = &base.Command{
	Name: "scaling policy list", Synopsis: "List scaling policies",
	Long: "A scaling policy is a group's scaling block. It sets the bounds of the group's count, and holds settings for an " +
		"autoscaler such as nomad-autoscaler. Stopped jobs have no policies. For the groups that Steppe scales by itself, see job autoscale.",
	Example: "steppe scaling policy list\nsteppe scaling policy list -job web",
	New:     func() base.Runner { return &policyList{} },
}

type policyList struct {
	base.DataOptions
	job, kind string
}

func (l *policyList) Flags(fs *flag.FlagSet) {
	l.DataFlags(fs)
	fs.StringVar(&l.job, "job", "", "Only those of the `job` with this id.")
	fs.StringVar(&l.kind, "type", "", "Only those of this `type`. All are horizontal.")
}

func (l *policyList) Run(ctx context.Context, o *base.IO, _ []string) error {
	all, _, err := o.Client.Scaling().Policies(ctx, &api.Query{Params: map[string]string{"job": l.job, "type": l.kind}})
	if err != nil {
		return err
	}
	if done, err := o.Data(l.DataOptions, all); done {
		return err
	}
	var rows [][]string
	for _, p := range all {
		rows = append(rows, []string{
			base.ShortID(p.ID, l.Verbose), base.YesNo(p.Enabled), p.Type, p.Target["Namespace"], p.Target["Job"], p.Target["Group"],
		})
	}
	o.TableOr("No scaling policies", []string{"ID", "Enabled", "Type", "Namespace", "Job", "Group"}, rows)
	return nil
}

// PolicyInfo is "scaling policy status".
var PolicyInfo = &base.Command{
	Name: "scaling policy status", Synopsis: "Show a scaling policy", Args: "POLICY", MinArgs: 1, MaxArgs: 1,
	Long:    "Shows the bounds of a group's count, and its policy block, which only autoscalers read.",
	Example: "steppe scaling policy status 3f1c",
	New:     base.WithData(showPolicy),
}

func showPolicy(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	p, err := o.ScalingPolicy(ctx, args[0])
	if err != nil {
		return err
	}
	if done, err := o.Data(data, p); done {
		return err
	}
	o.Fields("ID", base.ShortID(p.ID, data.Verbose), "Enabled", base.YesNo(p.Enabled), "Type", p.Type,
		"Namespace", p.Namespace, "Job", p.Target["Job"], "Group", p.Target["Group"],
		"Min", strconv.FormatInt(p.Min, 10), "Max", strconv.FormatInt(p.Max, 10))
	if len(p.Policy) == 0 {
		return nil
	}
	o.Title("Policy")
	return o.PrintJSON(p.Policy)
}

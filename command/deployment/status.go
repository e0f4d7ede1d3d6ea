package deployment

import (
	"context"
	"flag"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Status is "deployment status".
var Status = &base.Command{
	Name: "deployment status", Synopsis: "Show a deployment", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long: `Shows the progress of each group, and the deployment's allocations. -monitor follows the deployment until it has ended.
Exit codes: 0 success; 1 an error occurred or, with -monitor, the deployment failed or was cancelled.`,
	Example: "steppe deployment status 3f1c\nsteppe deployment status -monitor 3f1c",
	New:     func() base.Runner { return &status{} },
}

type status struct {
	base.DataOptions
	monitor bool
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.BoolVar(&s.monitor, "monitor", false, "Follow it until it has ended.")
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	d, err := o.Deployment(ctx, args[0])
	if err != nil {
		return err
	}
	if s.monitor {
		return follow(ctx, o, d)
	}
	if done, err := o.Data(s.DataOptions, d); done {
		return err
	}
	Show(o, d, s.Verbose)
	if err := waits(ctx, o, d); err != nil {
		return err
	}
	allocs, _, err := o.Client.Deployments().Allocations(ctx, d.ID, nil)
	if err != nil {
		return err
	}
	o.Title("Allocations")
	var rows [][]string
	for _, a := range allocs {
		rows = append(rows, []string{base.ShortID(a.ID, s.Verbose), a.NodeName, a.TaskGroup, a.DesiredStatus,
			standing.OfAlloc(a).Word, standing.Health(a.DeploymentStatus), base.Ago(a.CreateTime)})
	}
	o.Table([]string{"ID", "Node", "Task Group", "Desired", "Status", "Health", "Created"}, rows)
	return nil
}

// waits prints the dependencies or disruption budgets that a deployment's groups are waiting for.
func waits(ctx context.Context, o *base.IO, d *model.Deployment) error {
	if !d.Active() {
		return nil
	}
	evals, _, err := o.Client.Jobs().Evaluations(ctx, d.JobID, &api.Query{Namespace: d.Namespace})
	if err != nil {
		return err
	}
	for _, e := range evals {
		for _, g := range seq.SortedKeys(e.FailedTGAllocs) {
			if m := e.FailedTGAllocs[g]; e.Status == model.EvalBlocked && m != nil {
				for _, w := range m.Waits {
					o.Print("Group %q %s", base.Clean(g), base.Clean(w))
				}
			}
		}
	}
	return nil
}

// followWait is the timeout of one blocking query.
const followWait = 60 * time.Second

// follow shows a deployment until it has ended.
func follow(ctx context.Context, o *base.IO, d *model.Deployment) error {
	var screen *base.Screen
	if o.Live {
		screen = o.Screen()
	}
	o.Say("Deployment %s of job %q, version %d", base.ShortID(d.ID, false), base.Clean(d.JobID), d.JobVersion)
	said := ""
	changes := base.Watch(o, api.Query{Index: d.ModifyIndex, Wait: followWait}, func(ctx context.Context, q *api.Query) (*model.Deployment, api.Meta, error) {
		return o.Client.Deployments().Get(ctx, d.ID, q)
	})
	for {
		if screen != nil {
			screen.Draw(Lines(d, time.Now()))
		} else {
			for _, name := range d.GroupNames() {
				if l := base.Clean(name) + ": " + Counts(d.TaskGroups[name], time.Time{}); l != said {
					said = l
					o.Say("  %s", l)
				}
			}
		}
		if !d.Active() {
			return Conclude(o, d)
		}
		next, err := changes.Next(ctx)
		if err != nil {
			return err
		}
		d = next
	}
}

// Conclude prints how a deployment ended. If it failed, Conclude returns a base.Exit error.
func Conclude(o *base.IO, d *model.Deployment) error {
	if d.Status == model.DeploymentSuccessful {
		o.Say("%s", o.Paint(base.Green, base.Clean(d.StatusDescription)))
		return nil
	}
	o.Say("%s", o.Paint(base.Red, base.Clean(d.StatusDescription)))
	return &base.Exit{Code: base.ExitError}
}

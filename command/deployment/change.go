package deployment

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Fail is "deployment fail".
var Fail = &base.Command{
	Name: "deployment fail", Synopsis: "Fail a deployment", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long: "Stops the update, so that no further instances are replaced. " +
		"Canaries are stopped, and a job with auto_revert goes back to its newest stable version.",
	Example: "steppe deployment fail 3f1c",
	New:     func() base.Runner { return &change{find: byID, do: failed} },
}

// Pause is "deployment pause".
var Pause = &base.Command{
	Name: "deployment pause", Synopsis: "Pause a deployment", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long: "No further instances are updated until you resume the deployment, and its deadline is suspended. " +
		"An instance that is lost in the meantime is replaced with the version that it had.",
	Example: "steppe deployment pause 3f1c",
	New:     func() base.Runner { return &change{find: byID, do: paused} },
}

// Resume is "deployment resume".
var Resume = &base.Command{
	Name: "deployment resume", Synopsis: "Resume a paused deployment", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long:    "The deployment continues where it stopped, and its progress deadlines start over.",
	Example: "steppe deployment resume 3f1c",
	New:     func() base.Runner { return &change{find: byID, do: resumed} },
}

// Unblock is "deployment unblock".
var Unblock = &base.Command{
	Name: "deployment unblock", Synopsis: "Refused: deployments do not wait for other regions", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long: "In Nomad, a multi-region deployment waits for the other regions, and this command lets it continue. " +
		"Steppe deploys to each region independently, so there is nothing to unblock.",
	Example: "steppe deployment unblock 3f1c",
	New: func() base.Runner {
		return &change{find: byID, do: func(ctx context.Context, o *base.IO, d *model.Deployment) (string, *api.DeploymentUpdate, error) {
			out, err := o.Client.Deployments().Unblock(ctx, d.ID, in(d))
			return "goes on", out, err
		}}
	},
}

// finder finds the deployment that an argument names.
type finder func(ctx context.Context, o *base.IO, name string) (*model.Deployment, error)

func byID(ctx context.Context, o *base.IO, id string) (*model.Deployment, error) {
	return o.Deployment(ctx, id)
}

// change is the Runner of the commands that modify a deployment.
type change struct {
	find    finder
	verbose bool
	// do makes the change, and returns a phrase for the deployment's new state.
	do func(ctx context.Context, o *base.IO, d *model.Deployment) (string, *api.DeploymentUpdate, error)
}

func (c *change) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.verbose, "verbose", false, "Print whole ids.")
}

func (c *change) Run(ctx context.Context, o *base.IO, args []string) error {
	d, err := c.find(ctx, o, args[0])
	if err != nil {
		return err
	}
	words, out, err := c.do(ctx, o, d)
	if err != nil {
		return err
	}
	o.Say("Deployment %s of job %q %s", base.ShortID(d.ID, c.verbose), base.Clean(d.JobID), words)
	if v := out.RevertedJobVersion; v != nil {
		o.Say("The job goes back to version %d", *v)
	}
	return nil
}

// failed fails a deployment.
func failed(ctx context.Context, o *base.IO, d *model.Deployment) (string, *api.DeploymentUpdate, error) {
	out, err := o.Client.Deployments().Fail(ctx, d.ID, in(d))
	return "has failed", out, err
}

// paused pauses a deployment.
func paused(ctx context.Context, o *base.IO, d *model.Deployment) (string, *api.DeploymentUpdate, error) {
	out, err := o.Client.Deployments().Pause(ctx, d.ID, true, in(d))
	return "is paused", out, err
}

// resumed resumes a paused deployment.
func resumed(ctx context.Context, o *base.IO, d *model.Deployment) (string, *api.DeploymentUpdate, error) {
	out, err := o.Client.Deployments().Pause(ctx, d.ID, false, in(d))
	return "goes on", out, err
}

func in(d *model.Deployment) *api.Query { return &api.Query{Namespace: d.Namespace} }

// Promote is "deployment promote".
var Promote = &base.Command{
	Name: "deployment promote", Synopsis: "Promote a deployment's canaries", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long:    "The canaries replace instances of the old version, and then the remaining instances are updated. All canaries must be healthy.",
	Example: "steppe deployment promote 3f1c\nsteppe deployment promote -group web -group api 3f1c",
	New:     func() base.Runner { return &promote{find: byID} },
}

type promote struct {
	find    finder
	groups  base.Strings
	verbose bool
}

func (p *promote) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&p.verbose, "verbose", false, "Print whole ids.")
	fs.Var(&p.groups, "group", "Only this group's canaries, a `name`; may be given many times. Default: all.")
}

func (p *promote) Run(ctx context.Context, o *base.IO, args []string) error {
	d, err := p.find(ctx, o, args[0])
	if err != nil {
		return err
	}
	if _, err := o.Client.Deployments().Promote(ctx, d.ID, p.groups, in(d)); err != nil {
		return err
	}
	o.Say("Deployment %s of job %q is promoted", base.ShortID(d.ID, p.verbose), base.Clean(d.JobID))
	return nil
}

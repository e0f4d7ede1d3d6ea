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
	Long:    "Nothing more is updated. Canaries are stopped, and a job with auto_revert goes back to its newest stable version.",
	Example: "steppe deployment fail 3f1c",
	New:     func() base.Runner { return &change{find: byID, do: failed} },
}

// Pause is "deployment pause".
var Pause = &base.Command{
	Name: "deployment pause", Synopsis: "Pause a deployment", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long:    "Nothing more is updated until it is resumed, and no deadline runs. What is lost meanwhile is replaced by instances of its own version.",
	Example: "steppe deployment pause 3f1c",
	New:     func() base.Runner { return &change{find: byID, do: paused} },
}

// Resume is "deployment resume".
var Resume = &base.Command{
	Name: "deployment resume", Synopsis: "Have a paused deployment go on", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long:    "It goes on where it was, with its progress deadlines anew.",
	Example: "steppe deployment resume 3f1c",
	New:     func() base.Runner { return &change{find: byID, do: resumed} },
}

// Unblock is "deployment unblock".
var Unblock = &base.Command{
	Name: "deployment unblock", Synopsis: "Refused: deployments do not wait for other regions", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long:    "In Nomad, a deployment in one of several regions waits for the others, and this has it go on. Steppe deploys in each region by itself, so there is nothing to unblock.",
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

// change is a write of the deployment that is named.
type change struct {
	find    finder
	verbose bool
	// do returns the words for what the deployment is now.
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

// resumed has a paused deployment go on.
func resumed(ctx context.Context, o *base.IO, d *model.Deployment) (string, *api.DeploymentUpdate, error) {
	out, err := o.Client.Deployments().Pause(ctx, d.ID, false, in(d))
	return "goes on", out, err
}

func in(d *model.Deployment) *api.Query { return &api.Query{Namespace: d.Namespace} }

// Promote is "deployment promote".
var Promote = &base.Command{
	Name: "deployment promote", Synopsis: "Promote a deployment's canaries", Args: "DEPLOYMENT", MinArgs: 1, MaxArgs: 1,
	Long:    "The canaries take the places of instances of the old version, and the rest is updated. All canaries must be healthy.",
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

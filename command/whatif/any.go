package whatif

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/loss"
)

// anyMachine stands for each machine in turn. A node of that name is node:any.
const anyMachine = "any"

// maxMachines bounds what is listed without -verbose.
const maxMachines = 20

func (c *command) loseAny(ctx context.Context, o *base.IO, q *insight.Question) error {
	if len(q.Lose)+len(q.Drain)+len(q.Add)+len(q.Jobs)+len(q.Scale)+len(q.Stop) > 1 {
		return model.Errorf(model.CodeInvalid, "-lose any goes with no other change. For a node that is named so, write node:any")
	}
	out, err := o.Client.Forecasts().Losses(ctx)
	if err != nil {
		return err
	}
	done, err := o.Data(c.DataOptions, out)
	if !done {
		printOutlook(o, out, c.Verbose)
	}
	if err == nil && len(out.Machines) > 0 {
		return &base.Exit{Code: base.ExitPlacement}
	}
	return err
}

func printOutlook(o *base.IO, out *loss.Outlook, verbose bool) {
	shown := out.Machines
	if !verbose {
		shown = slices.Clip(shown[:min(len(shown), maxMachines)])
	}
	for _, m := range shown {
		for _, r := range m.Risks {
			o.Print("%s", base.RiskText(m, r))
		}
	}
	switch more := len(out.Machines) - len(shown); {
	case more > 0:
		o.Print("and %d more machines; -verbose lists them", more)
	case len(shown) == 0 && out.Unknown == 0:
		o.Print("Without any one machine, %s.", loss.Harmless)
	}
	if out.Unknown > 0 {
		o.Print("The leader has not yet simulated whether the instances of %d nodes would find room.", out.Unknown)
	}
	for _, note := range out.Notes {
		o.Print("%s", base.Clean(note))
	}
}

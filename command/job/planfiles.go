package job

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/files"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/model"
)

// PlanFiles is "plan".
var PlanFiles = &base.Command{
	Name: "plan", Synopsis: "Show what applying files would change, and what would follow", Args: "DIR|FILE|- ...", MinArgs: 1, MaxArgs: -1,
	Long: `Makes the whole change of steppe apply on a copy of the cluster's state, and prints each difference. Then it runs the real scheduler ` +
		`on that copy, and prints which instances would start, restart, stop or not fit, which hosts and ports would open, ` +
		`which data would be left, and which apps would no longer survive the loss of a machine. It changes nothing, and shows no secret.
For a single job file, it is the same as steppe job plan.
Exit codes: 0 the cluster is as the files say; 1 it differs; 255 an error occurred.`,
	Example: "steppe plan cluster/\nsteppe plan -prune -json cluster/\nsteppe plan web.hcl",
	Fault:   planError,
	New:     func() base.Runner { return &planFiles{} },
}

type planFiles struct {
	plan
	options apply.Options
	watch   string
}

func (p *planFiles) Flags(fs *flag.FlagSet) {
	p.plan.Flags(fs)
	setFlags(fs, &p.options)
	fs.BoolVar(&p.markdown, "markdown", false, "Print the plan as a comment for a merge request.")
	fs.StringVar(&p.watch, "as", "", "Plan the directory as the `watch` of this name would apply it, and print Markdown or JSON. That needs only plan-job.")
}

func (p *planFiles) Run(ctx context.Context, o *base.IO, args []string) error {
	isForSet := p.options.Prune || p.options.Reset || p.options.Force || p.options.Set != ""
	if p.watch != "" {
		return p.asWatch(ctx, o, args, isForSet)
	}
	isOneJob := len(args) == 1 && !apply.IsBundle(&o.In, args[0]) && !apply.HasBlocks(&o.In, args[0])
	if isOneJob && !isForSet && !p.markdown {
		return p.plan.Run(ctx, o, args)
	}
	p.options.Forecast = true
	return p.bundle(ctx, o, p.options, args)
}

func (p *planFiles) asWatch(ctx context.Context, o *base.IO, args []string, hasOptions bool) error {
	if hasOptions || len(p.file.Vars)+len(p.file.VarFiles) > 0 {
		return model.Errorf(model.CodeInvalid, "-as uses the options of the watch: leave the others out")
	}
	result, err := files.PlanAs(ctx, o, p.watch, args)
	if err != nil {
		return err
	}
	if p.file.JSON || p.data.JSON {
		o.Answer(result)
	} else {
		o.Print("%s", files.Markdown(o, result))
	}
	switch {
	case len(result.Problems) > 0:
		return base.ExitFor(planError, model.Errorf(model.CodeInvalid, "The watch would refuse these files."))
	case files.Differs(result):
		return &base.Exit{Code: planChanges}
	}
	return nil
}

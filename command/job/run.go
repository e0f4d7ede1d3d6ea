package job

import (
	"context"
	"flag"
	"strconv"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/model"
)

// Run is "job run".
var Run = &base.Command{
	Name: "job run", Synopsis: "Run a job file, or update the job", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: `Reads a job file (- is standard input) and submits the job. It goes to the region that the file names, ` +
		`or else to that of -region or of the agent. ` +
		`A job with a multiregion block goes through its regions in turn; run the command again to resume after an interruption.
The command then follows the job. For a service, it waits until all instances run the new version and are healthy, ` +
		`or until the canaries are healthy and ready for job promote. For a batch job, it waits until all instances have completed. ` +
		`A periodic or parameterized job is only registered. If instances cannot start, the command says why and what would help. ` +
		`Interrupting the command does not stop the job.
You can also give a Kubernetes manifest, a Compose file or a directory, which is run as with steppe apply.
Exit codes: 0 the tasks are running, or have completed in a batch job; ` +
		`1 an error occurred, tasks or the deployment failed, or somebody stopped the job; 2 some instances could not be placed; 130 interrupted. ` +
		`With -detach, 0 means that the job was submitted.`,
	Example: "steppe job run web.hcl\nsteppe job run -var image=v2 -var-file prod.vars web.hcl\nsteppe job inspect web | steppe job run -",
	New:     func() base.Runner { return &run{} },

	WarnsOfRisks: true,
}

type run struct {
	following
	file         apply.FileOptions
	bundle       apply.Options
	output       bool
	keep         keepOptions
	regions      region.Names
	checkIndex   string
	evalPriority int
}

func (r *run) Flags(fs *flag.FlagSet) {
	r.following.Flags(fs)
	fileFlags(fs, &r.file)
	fs.BoolVar(&r.output, "output", false, "Print the job as the API's JSON and register nothing.")
	r.keep.register(fs)
	forceFlag(fs, &r.bundle)
	fs.Lookup("force").Usage += " It also lets a job go on without the data of a volume."
	r.regions.Flag(fs)
	fs.StringVar(&r.checkIndex, "check-index", "", "Register only if the job's modify `index` is still this; 0: only if there is no such job.")
	fs.IntVar(&r.evalPriority, "eval-priority", 0, "The evaluation's `priority`, 1 to 100. Default: the job's.")
}

func (r *run) Run(ctx context.Context, o *base.IO, args []string) error {
	if apply.IsBundle(&o.In, args[0]) {
		if r.output || r.checkIndex != "" || r.evalPriority != 0 {
			return model.Errorf(model.CodeInvalid,
				"-output, -check-index and -eval-priority are for one job file: see steppe convert and steppe apply -dry-run")
		}
		return (&applier{following: r.following, options: r.bundle, file: File{r.file}, keep: r.keep, regions: r.regions}).Run(ctx, o, args)
	}
	req, err := r.keep.request()
	if err != nil {
		return err
	}
	req.EvalPriority, req.Force = r.evalPriority, r.bundle.Force
	if r.checkIndex != "" {
		index, err := strconv.ParseUint(r.checkIndex, 10, 64)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "-check-index %q is not an index: a number, 0 or more", r.checkIndex)
		}
		req.EnforceIndex, req.JobModifyIndex = true, index
	}
	l, err := r.file.Load(session(o), args[0])
	if err != nil {
		return err
	}
	if r.output {
		return o.PrintJSON(map[string]any{"Job": l.Job})
	}
	if err := bare(l.Check(session(o))); err != nil {
		return err
	}
	o.AwaitAgent(ctx)
	if l.Region != "" {
		o.Client = o.Client.WithRegion(l.Region)
	}
	if isSpread(l, r.regions) {
		return r.spread(ctx, o, l, req)
	}
	return r.submit(ctx, o, l, req)
}

func (r *run) submit(ctx context.Context, o *base.IO, l *apply.JobFile, req *api.Register) error {
	req.Submission = l.Submission
	out, err := o.Client.Jobs().Register(ctx, l.Job, req)
	if req.JobModifyIndex != 0 && overtaken(ctx, o, l.Job, req, err) {
		return model.Errorf(model.CodeConflict, "%w. The job has changed since: see what would happen now with steppe job plan", err)
	}
	if err != nil {
		return err
	}
	warn(o, out.Warnings)
	note(o.Say, out.Note)
	if l.Job.IsTemplate() {
		o.JobResult(l.Job.ID, l.Job.Namespace, "")
		registered(o, l.Job)
		return nil
	}
	return r.end(ctx, o, out, l.Job.ID, l.Job.Namespace)
}

package job

import (
	"context"
	"flag"
	"io"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Inspect is "job inspect".
var Inspect = &base.Command{
	Name: "job inspect", Synopsis: "Print a job as the API's JSON", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "You can edit the output and submit it again with job run.",
	Example: "steppe job inspect web\nsteppe job inspect -t '{{.Type}}' web",
	New:     func() base.Runner { return &inspect{} },
}

type inspect struct {
	template        string
	version         int
	json, hcl, vars bool
}

func (i *inspect) Flags(fs *flag.FlagSet) {
	fs.StringVar(&i.template, "t", "", "Print through a Go `template`.")
	fs.BoolVar(&i.hcl, "hcl", false, "Print the file that the job was registered from.")
	fs.BoolVar(&i.vars, "with-vars", false, "With -hcl, print the variables that it was given to standard error.")
	fs.BoolVar(&i.json, "json", false, "Has no effect, because the output is always JSON.")
	fs.IntVar(&i.version, "version", -1, "Print this version, a `number`. Default: the newest.")
}

func (i *inspect) Run(ctx context.Context, o *base.IO, args []string) error {
	if i.hcl && (i.json || i.template != "") || i.vars && !i.hcl {
		return model.Errorf(model.CodeInvalid, "-hcl excludes -json and -t, and -with-vars needs -hcl")
	}
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	if i.version >= 0 {
		all, _, err := o.Client.Jobs().Versions(ctx, job.ID, &api.Query{Namespace: job.Namespace})
		if err != nil {
			return err
		}
		if job, err = pick(job.ID, all, uint64(i.version)); err != nil {
			return err
		}
	}
	if i.hcl {
		return i.source(ctx, o, job)
	}
	if i.template != "" {
		_, err := o.Data(base.DataOptions{Template: i.template}, job)
		return err
	}
	return o.PrintJSON(map[string]any{"Job": job})
}

// source prints the file of a job's version.
func (i *inspect) source(ctx context.Context, o *base.IO, job *model.Job) error {
	version := job.Version
	if job.Stop && version > 0 { // stopping a job creates a version that has no file
		version--
	}
	s, _, err := o.Client.Jobs().Submission(ctx, job.ID, version, &api.Query{Namespace: job.Namespace})
	if model.CodeOf(err) == model.CodeNotFound {
		return model.Errorf(model.CodeNotFound, "version %d of job %q was registered without its file: try an older -version, or leave -hcl out",
			job.Version, job.ID)
	}
	if err != nil {
		return err
	}
	if i.vars {
		note(o.Say, s.Variables)
		for _, name := range seq.SortedKeys(s.VariableFlags) {
			o.Say("%s = %q", base.Clean(name), s.VariableFlags[name])
		}
	}
	_, err = io.WriteString(o.Out, s.Source)
	return err
}

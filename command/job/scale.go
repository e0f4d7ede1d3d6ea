package job

import (
	"context"
	"flag"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Scale is "job scale".
var Scale = &base.Command{
	Name: "job scale", Synopsis: "Set a group's count", Args: "JOB [GROUP] COUNT", MinArgs: 2, MaxArgs: 3,
	Long: "Sets the number of instances of a group, and waits until that many are running. You can leave out GROUP if the job has only one. " +
		"Running the job's file again keeps this count, unless the count in the file has changed or you use job run -reset-counts. " +
		"In an autoscaled group, the autoscaler goes on from this count.",
	Example: "steppe job scale web 5\nsteppe job scale web servers 5",
	New:     func() base.Runner { return &scale{} },

	WarnsOfRisks: true,
}

type scale struct {
	following
	message    string
	checkIndex uint64
}

func (s *scale) Flags(fs *flag.FlagSet) {
	s.following.Flags(fs)
	fs.Uint64Var(&s.checkIndex, "check-index", 0, "Scale only if the job's modify `index` is still this.")
	fs.StringVar(&s.message, "message", "", "A `text` that gives the reason; job scaling-events shows it.")
}

func (s *scale) Run(ctx context.Context, o *base.IO, args []string) error {
	count, err := strconv.Atoi(args[len(args)-1])
	if err != nil || count < 0 {
		return model.Errorf(model.CodeInvalid, "%q is not a count: a number, 0 or more", args[len(args)-1])
	}
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	group := ""
	if len(args) == 3 {
		group = args[1]
	}
	if group, err = groupOf(job, group); err != nil {
		return err
	}
	out, err := o.Client.Jobs().ScaleAt(ctx, job.ID, group, count, s.message, s.checkIndex, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	if job.Stop {
		o.Say("Job %q is stopped, and stays so. The count of group %q is kept, %d; to start the job with it: steppe job start %[1]s",
			base.Clean(job.ID), base.Clean(group), count)
		return nil
	}
	return s.end(ctx, o, out, job.ID, job.Namespace)
}

// groupOf returns the name of the requested group or, if none was named, of the job's only group.
func groupOf(job *model.Job, name string) (string, error) {
	var names []string
	for _, g := range job.TaskGroups {
		if g.Name == name {
			return name, nil
		}
		names = append(names, g.Name)
	}
	switch {
	case name == "" && len(names) == 1:
		return names[0], nil
	case name == "":
		return "", model.Errorf(model.CodeInvalid, "job %q has several groups, name one: %s", job.ID, strings.Join(names, ", "))
	}
	hint := ""
	if c := base.Closest(name, names); c != "" {
		hint = " (did you mean " + strconv.Quote(c) + "?)"
	}
	return "", model.Errorf(model.CodeNotFound, "job %q has no group %q%s; it has: %s", job.ID, name, hint, strings.Join(names, ", "))
}

// keepOptions are the flags of job run and job plan that preserve settings of the running job.
type keepOptions struct{ counts, resources, reset bool }

func (k *keepOptions) register(fs *flag.FlagSet) {
	fs.BoolVar(&k.counts, "preserve-counts", false, "Keep the counts of groups that the job already has, also where the file changes them.")
	fs.BoolVar(&k.reset, "reset-counts", false, "Give every group the file's count. Without it a count that was scaled stays until the file changes its count.")
	fs.BoolVar(&k.resources, "preserve-resources", false, "Keep the resources of tasks that the job already has.")
}

func (k *keepOptions) request() (*api.Register, error) {
	if k.counts && k.reset {
		return nil, model.Errorf(model.CodeInvalid, "-preserve-counts and -reset-counts exclude each other")
	}
	return &api.Register{PreserveCounts: k.counts, PreserveResources: k.resources, KeepScaled: !k.reset, KeepSettings: &model.KeepSettings{}}, nil
}

// note prints a message from the servers, line by line.
func note(line func(string, ...any), text string) {
	for l := range strings.Lines(text) {
		line("%s", base.Clean(strings.TrimSpace(l)))
	}
}

package job

import (
	"context"
	"flag"
	"strconv"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// Stop is "job stop".
var Stop = &base.Command{
	Name: "job stop", Synopsis: "Stop jobs", Args: "JOB...", MinArgs: 1, MaxArgs: -1,
	Long: "Stops all tasks of the jobs, and waits until they have ended. A stopped job stays until you start it again with job start, " +
		"or delete it with -purge, which steppe undo takes back for seven days. If any of the named jobs does not exist, none is stopped. " +
		"Stopping a periodic or parameterized job prevents further launches, but its children keep running.",
	Example: "steppe job stop web\nsteppe job stop -purge web db",
	New:     func() base.Runner { return &stop{} },
}

type stop struct {
	following
	base.TrashOptions
	purge, yes, noShutdownDelay bool
	evalPriority                int
}

func (s *stop) Flags(fs *flag.FlagSet) {
	s.following.Flags(fs)
	s.TrashFlags(fs)
	fs.BoolVar(&s.purge, "purge", false, "Move the job and its history to the trash. A new job of that name continues the version numbers "+
		"until the old allocations have been collected.")
	fs.BoolVar(&s.yes, "yes", false, "Stop the job even if JOB is only a prefix of its id.")
	fs.BoolVar(&s.noShutdownDelay, "no-shutdown-delay", false, "Skip the shutdown_delay of groups and tasks.")
	fs.IntVar(&s.evalPriority, "eval-priority", 0, "The evaluation's `priority`, 1 to 100. Default: the job's.")
	fs.Bool("global", false, "Accepted for compatibility. It has no effect, because a job is only in one region.")
}

func (s *stop) Run(ctx context.Context, o *base.IO, args []string) error {
	if s.Forever && !s.purge {
		return model.Errorf(model.CodeInvalid, "-forever erases a purged job: give -purge too")
	}
	jobs, err := namedJobs(ctx, o, args, s.yes)
	if err != nil {
		return err
	}
	return s.each(ctx, o, jobs, s.stop)
}

func (s *stop) stop(ctx context.Context, o *base.IO, job *model.Job) (*api.Registered, error) {
	q := &api.Query{Namespace: job.Namespace}
	if s.evalPriority != 0 {
		q.Params = map[string]string{"eval_priority": strconv.Itoa(s.evalPriority)}
	}
	out, err := o.Client.Jobs().Deregister(ctx, job.ID, s.purge, s.noShutdownDelay, s.TrashQuery(q))
	if err != nil {
		return nil, err
	}
	warn(o, out.Warnings)
	if s.purge {
		s.SayTrashed(ctx, o, trash.Ref{Namespace: job.Namespace, Kind: trash.Job, Name: job.ID})
	}
	if job.IsTemplate() {
		o.Say("Job %q launches nothing any more. Its children go on; stop them one by one: steppe job status %s", base.Clean(job.ID), base.Clean(job.ID))
		return nil, nil
	}
	return out, nil
}

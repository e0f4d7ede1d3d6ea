package job

import (
	"cmp"
	"context"
	"flag"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/trash"
)

// Stop is "job stop".
var Stop = &base.Command{
	Name: "job stop", Synopsis: "Stop jobs", Args: "JOB...", MinArgs: 1, MaxArgs: -1,
	Long: "Stops all tasks of the jobs, and waits until they have ended. A stopped job stays until you start it again with job start, " +
		"or delete it with -purge, which steppe undo takes back for seven days. If any of the named jobs does not exist, none is stopped. " +
		"Stopping a periodic or parameterized job prevents further launches, but its children keep running. " +
		"A job of several regions is stopped in all of them, unless you give -region.",
	Example: "steppe job stop web\nsteppe job stop -purge web db",
	New:     func() base.Runner { return &stop{} },
}

type stop struct {
	following
	base.TrashOptions
	purge, yes, app, noShutdownDelay, global bool
	evalPriority                             int
}

func (s *stop) Flags(fs *flag.FlagSet) {
	s.following.Flags(fs)
	s.TrashFlags(fs)
	fs.BoolVar(&s.purge, "purge", false, "Move the job and its history to the trash. A new job of that name continues the version numbers "+
		"until the old allocations have been collected.")
	fs.BoolVar(&s.app, "app", false, "Take the names as those of apps, and act on all of their jobs. Unlike with app delete, their data stays.")
	fs.BoolVar(&s.yes, "yes", false, "Stop the job even if JOB is only a prefix of its id.")
	fs.BoolVar(&s.noShutdownDelay, "no-shutdown-delay", false, "Skip the shutdown_delay of groups and tasks.")
	fs.IntVar(&s.evalPriority, "eval-priority", 0, "The evaluation's `priority`, 1 to 100. Default: the job's.")
	fs.BoolVar(&s.global, "global", false, "Stop a job in all of its regions, even if -region or STEPPE_REGION names one.")
}

func (s *stop) Run(ctx context.Context, o *base.IO, args []string) error {
	if s.Forever && !s.purge {
		return model.Errorf(model.CodeInvalid, "-forever erases a purged job: give -purge too")
	}
	if s.app {
		var ids []string
		for _, app := range args {
			own, err := jobsOfApp(ctx, o, "", app)
			if len(own) == 0 {
				return cmp.Or[error](err, model.Errorf(model.CodeNotFound, "no app is named %q: steppe ps lists what runs", app))
			}
			ids = append(ids, own...)
		}
		args = ids
	}
	jobs, err := namedJobs(ctx, o, args, s.yes)
	if err != nil {
		return err
	}
	needs := []acl.Capability{acl.SubmitJob, acl.PurgeJob}
	if !s.purge {
		needs = append(needs, acl.DeregisterJob)
	}
	shares, err := region.Shares(ctx, o, jobs, s.global, needs...)
	if err != nil {
		return err
	}
	return region.Each(ctx, shares, func(in *region.Share) error {
		err := s.each(ctx, in.IO, dependentsFirst(in.Jobs), s.stop)
		if s.purge && err == nil {
			sayWhatStays(ctx, in.IO, in.Jobs)
		}
		return err
	})
}

// dependentsFirst moves each job behind those that depend on it. The scheduler lets a job wait only for dependents that are stopped already,
// and a database can be deleted only after its apps.
func dependentsFirst(jobs []*model.Job) (ordered []*model.Job) {
	seen := map[*model.Job]bool{}
	var add func(job *model.Job)
	add = func(job *model.Job) {
		if seen[job] {
			return
		}
		seen[job] = true
		for _, other := range jobs {
			if links.Follows(other, job) {
				add(other)
			}
		}
		ordered = append(ordered, job)
	}
	for _, job := range jobs {
		add(job)
	}
	return ordered
}

// jobsOfApp returns the IDs of an app's jobs, without the cron jobs, which follow their service.
func jobsOfApp(ctx context.Context, o *base.IO, namespace, app string) (ids []string, err error) {
	all, _, err := o.Client.Jobs().List(ctx, &api.Query{Namespace: namespace, Params: map[string]string{"meta": "true"}})
	for _, j := range all {
		isCron := j.Periodic && slices.ContainsFunc(ids, func(id string) bool { return strings.HasPrefix(j.ID, apps.CronID(id, "")) })
		if j.ParentID == "" && !isCron && apps.NameOf(&model.Job{ID: j.ID, Meta: j.Meta}) == app {
			ids = append(ids, j.ID)
		}
	}
	slices.Reverse(ids) // releases go to the trash with the last service, and come back with it
	return ids, err
}

// sayWhatStays names the rest of the deleted jobs' apps, as far as the token may see that.
func sayWhatStays(ctx context.Context, o *base.IO, deleted []*model.Job) {
	seen := map[string]bool{}
	for _, job := range deleted {
		app := apps.NameOf(job)
		argument := base.InNamespace(job.Namespace, app)
		if seen[argument] {
			continue
		}
		seen[argument] = true
		if rest, _ := jobsOfApp(ctx, o, job.Namespace, app); len(rest) > 0 {
			o.Say("Its app still has %s. To delete all of it: steppe job delete -app %s", base.Clean(strings.Join(seq.Abridge(rest, 5), ", ")), argument)
		}
		for _, name := range apps.DatabasesOf(job) {
			if !slices.ContainsFunc(deleted, func(j *model.Job) bool { return j.ID == name }) {
				o.Say("The database %s stays, as a job of its own.", base.Clean(name))
			}
		}
		if _, _, err := o.Client.Git().Get(ctx, app, &api.Query{Namespace: job.Namespace}); err == nil {
			o.Say("Its repository stays connected, with any previews. To end that: steppe git delete %s", argument)
		}
	}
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
		rest := "Its children go on; stop them one by one: steppe job status " + base.Clean(job.ID)
		if s.purge {
			rest = "Its waiting runs are stopped, and those that have begun go on."
		}
		o.Say("Job %q launches nothing any more. %s", base.Clean(job.ID), rest)
		return nil, nil
	}
	return out, nil
}

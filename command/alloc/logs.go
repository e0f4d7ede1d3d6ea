package alloc

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
)

// Logs is "alloc logs".
var Logs = &base.Command{
	Name: "alloc logs", Synopsis: "Print or follow what tasks wrote", Args: "JOB|ALLOC [TASK]", MinArgs: 1, MaxArgs: 3, // 3 allows for a number after -tail
	Local: base.LocalTasks,
	Long: `Prints the standard output and error of an allocation's tasks, or of all instances of a job, ` +
		`in the order in which they were written. A task's standard error is printed to standard error, unless -stderr is given. ` +
		`With more than one task, each line begins with its instance and allocation, and -n and -c apply to each task separately.
With -f, the command keeps following across restarts of tasks and agents, and continues with the new allocation after an update. ` +
		`For a job, it also picks up every new instance, and exits when the job has ended. At most 64 tasks are read at a time.`,
	Example: "steppe logs -f web\nsteppe logs -since 10m -timestamps web\nsteppe logs -tail -stderr 8f3a server",
	New:     func() base.Runner { return &logs{} },
}

type logs struct {
	tail
	stderr, stdout, job, timestamps, noPrefix, raw, verbose, json bool
	count                                                         tailCount
	task, group, since                                            string
}

func (l *logs) Flags(fs *flag.FlagSet) {
	l.tail.Flags(fs)
	fs.Lookup("tail").Usage = "Begin 10 lines before the end, or as many as a number after it says."
	fs.BoolVar(&l.json, "json", false, "Print each line as a JSON object, with its time, allocation, task and stream.")
	fs.BoolVar(&l.stderr, "stderr", false, "Print standard error only; with -stdout, both as one text.")
	fs.BoolVar(&l.stdout, "stdout", false, "Print standard output only.")
	fs.BoolVar(&l.timestamps, "timestamps", false, "Begin each line with its time, in UTC.")
	fs.StringVar(&l.since, "since", "", "Begin at this `time`: 10m, 2d, 2006-01-02, 2006-01-02T15:04:05Z.")
	fs.BoolVar(&l.noPrefix, "no-prefix", false, "Do not begin lines with their instance.")
	fs.BoolVar(&l.raw, "raw", false, "Pass control characters on, also to a terminal.")
	fs.BoolVar(&l.job, "job", false, "The first argument is a job, not an allocation.")
	fs.StringVar(&l.group, "group", "", "Only instances of this `group`.")
	fs.StringVar(&l.task, "task", "", "The `task`, like the second argument.")
	fs.BoolVar(&l.verbose, "verbose", false, "Print whole ids.")
}

func (l *logs) Run(ctx context.Context, o *base.IO, args []string) error {
	args, err := l.takeCount(ctx, o, args)
	if err := cmp.Or(err, l.check()); err != nil {
		return err
	}
	since, err := parseSince(l.since, time.Now())
	if err != nil {
		return err
	}
	s := &logSession{logs: l, o: o, printer: &printer{o: o, logs: l}, known: map[string]*source{}}
	s.request = api.Output{Since: since, Lines: l.lines, Bytes: l.bytes}
	if l.stdout && !l.stderr {
		s.request.Type = "stdout"
	} else if l.stderr && !l.stdout {
		s.request.Type = "stderr"
	}
	first, err := s.resolve(ctx, args)
	if err == nil {
		err = s.run(ctx, first)
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil // Ctrl-C is the normal way to end
	}
	return err
}

// parseSince reads a time, or how long ago it was. A time without a zone is local.
func parseSince(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := time.ParseDuration(strings.ToLower(text)); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if days, ok := strings.CutSuffix(strings.ToLower(text), "d"); ok {
		if n, err := strconv.ParseUint(days, 10, 16); err == nil {
			return now.AddDate(0, 0, -int(n)), nil
		}
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, strings.Replace(strings.ToUpper(text), " ", "T", 1), now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, model.Errorf(model.CodeInvalid, "-since %q is neither a duration with a unit (30s, 10m, 2d) nor a time (2006-01-02T15:04:05Z)", text)
}

// resolve finds what the arguments name, and returns the allocations to begin with.
func (s *logSession) resolve(ctx context.Context, args []string) ([]*model.AllocListStub, error) {
	a, job, err := allocOrJob(ctx, s.o, args[0], s.job)
	if err != nil {
		return nil, err
	}
	if a != nil {
		s.jobID = a.JobID
		s.namespace = a.Namespace
		s.only = standing.Stub(a)
		if s.group != "" && s.group != a.TaskGroup {
			return nil, model.Errorf(model.CodeInvalid, "allocation %s is of group %q, not %q", base.ShortID(a.ID, false), a.TaskGroup, s.group)
		}
		s.task, err = named(a, args, s.task)
		return []*model.AllocListStub{s.only}, err
	}
	s.jobID, s.namespace = job.ID, job.Namespace
	if job.IsTemplate() {
		return nil, model.Errorf(model.CodeNotFound, "job %q only launches others: name one of its children. See: steppe job status %s", job.ID, job.ID)
	}
	if s.task, err = taskArgument(args, s.task); err != nil {
		return nil, err
	}
	if s.task == "" {
		s.task = base.ServiceTask(job, args[0])
	}
	if err := base.CheckNames(job, nonEmpty(s.group), nonEmpty(s.task)); err != nil {
		return nil, err
	}
	all, meta, err := s.o.Client.Jobs().Allocations(ctx, job.ID, false, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return nil, err
	}
	s.began = meta.Index
	if len(all) == 0 && (!s.follow || job.Status == model.JobStatusDead) {
		return nil, model.Errorf(model.CodeNotFound, "job %q has no allocations, so no task has started. See: steppe explain %s", job.ID, job.ID)
	}
	if len(all) == 0 {
		s.printer.note("job %q has no allocations yet. See: steppe explain %s", job.ID, job.ID)
	}
	return present(job, all), nil
}

func nonEmpty(text string) []string {
	if text == "" {
		return nil
	}
	return []string{text}
}

// present returns a job's live allocations, plus the last allocation of each instance that has ended.
func present(job *model.Job, all []*model.AllocListStub) []*model.AllocListStub {
	out := slices.DeleteFunc(standing.Newest(all), func(a *model.AllocListStub) bool { return standing.Live(a) || !standing.Wanted(job, a) })
	for _, a := range all {
		if standing.Live(a) {
			out = append(out, a)
		}
	}
	if len(out) == 0 { // scaled to zero
		return standing.Newest(all)
	}
	slices.SortFunc(out, standing.CompareInstances)
	return out
}

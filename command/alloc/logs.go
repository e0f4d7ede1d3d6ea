package alloc

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/logsearch"
	"github.com/steppe-project/steppe/model/standing"
)

// Logs is "alloc logs".
var Logs = &base.Command{
	Name: "alloc logs", Synopsis: "Print or follow what tasks wrote", Args: "JOB|ALLOC [TASK]", MinArgs: 1, MaxArgs: 3, // 3 allows for a number after -tail
	Local: base.LocalTasks,
	Long: `Prints the standard output and error of an allocation's tasks, or of all instances of a job, ` +
		`in the order in which they were written. A task's standard error is printed to standard error, unless -stderr is given. ` +
		`With more than one task, each line begins with its instance and allocation, and -n and -c apply to each task separately. ` +
		`Of a periodic job, it prints the last run.
With -since, -until or -grep, the nodes search all instances of that time, also replaced ones and those of a job that is gone. ` +
		`The name may then be an app, and -n counts all lines together. Lines that begin with ==> say what is missing.
With -f, the command keeps following across restarts of tasks and agents, and continues with the new allocation after an update. ` +
		`For a job, it also picks up every new instance, and exits when the job has ended. At most 64 tasks are read at a time.`,
	Example: "steppe logs -f web\nsteppe logs shop -since 3d -grep timeout\nsteppe logs -tail -stderr 8f3a server",
	New:     func() base.Runner { return &logs{} },
}

type logs struct {
	tail
	stderr, stdout, job, timestamps, noPrefix, raw, verbose, json bool
	count                                                         tailCount
	task, group, since, until, grep                               string
}

func (l *logs) Flags(fs *flag.FlagSet) {
	l.tail.Flags(fs)
	fs.Lookup("tail").Usage = "Begin 10 lines before the end, or as many as a number after it says."
	fs.BoolVar(&l.json, "json", false, "Print each line as a JSON object, with its time, allocation, task and stream.")
	fs.BoolVar(&l.stderr, "stderr", false, "Print standard error only; with -stdout, both as one text.")
	fs.BoolVar(&l.stdout, "stdout", false, "Print standard output only.")
	fs.BoolVar(&l.timestamps, "timestamps", false, "Begin each line with its time, in UTC.")
	fs.StringVar(&l.since, "since", "", "Begin at this `time`: "+when.Examples+".")
	fs.StringVar(&l.until, "until", "", "End at this `time`.")
	fs.StringVar(&l.grep, "grep", "", "Only lines that match this regular `expression`. Begin it with (?i) to ignore case.")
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
	s := &logSession{logs: l, o: o, printer: &printer{o: o, logs: l}, known: map[string]*source{}}
	if err := s.prepare(args[0], time.Now()); err != nil {
		return err
	}
	err = s.show(ctx, args)
	if errors.Is(ctx.Err(), context.Canceled) {
		return nil // Ctrl-C is the normal way to end
	}
	return err
}

// PrintLogs prints the output of a job, as the command does.
func PrintLogs(ctx context.Context, o *base.IO, job string, follow bool) error {
	return (&logs{tail: tail{follow: follow}, job: true, noPrefix: true}).Run(ctx, o, []string{job})
}

// prepare turns the options into a search, and into a request for the output of single tasks.
func (s *logSession) prepare(name string, now time.Time) error {
	since, errSince := parseTime("-since", s.since, now)
	until, errUntil := parseTime("-until", s.until, now)
	if err := cmp.Or(errSince, errUntil); err != nil {
		return err
	}
	if since > now.UnixNano() && !s.follow {
		s.o.Say("Warning: -since is in the future, by this machine's clock.")
	}
	s.query = logsearch.Query{Name: name, Group: s.group, Since: since, Until: until, Grep: s.grep}
	if s.stdout && !s.stderr {
		s.query.Type = "stdout"
	} else if s.stderr && !s.stdout {
		s.query.Type = "stderr"
	}
	s.request = api.Output{Type: s.query.Type, Lines: s.lines, Bytes: s.bytes}
	if since != 0 {
		s.request.Since = time.Unix(0, since)
	}
	if s.until != "" && (s.follow || s.bytes > 0) {
		return model.Errorf(model.CodeInvalid, "-until excludes -f and -c")
	}
	if s.searchable() || s.until != "" {
		s.query.Last = s.lines
	}
	return s.query.Validate()
}

// searchable reports whether a search can do what the options ask for.
func (s *logSession) searchable() bool {
	return !s.follow && s.bytes == 0 && s.lines <= logsearch.MaxLast
}

// parseTime returns the time of an option in nanoseconds since 1970, or 0 if it is not given.
func parseTime(option, text string, now time.Time) (int64, error) {
	if text == "" {
		return 0, nil
	}
	t, err := when.Parse(text, now)
	if err != nil {
		return 0, model.Errorf(model.CodeInvalid, "%s: %w", option, err)
	}
	return max(t.UnixNano(), 1), nil
}

// show has the nodes search if the past is asked for, and otherwise reads the present tasks one by one.
func (s *logSession) show(ctx context.Context, args []string) error {
	a, job, err := allocOrJob(ctx, s.o, args[0], s.job)
	if s.searchable() && (s.grep != "" || s.until != "" || s.since != "" && a == nil || model.CodeOf(err) == model.CodeNotFound) {
		if done, err := s.search(ctx, args, a, job, err); done {
			return err
		}
		if s.until != "" {
			return model.Errorf(model.CodeInvalid, "-until needs the cluster's servers")
		}
	}
	if err != nil {
		return err
	}
	if s.grep != "" {
		s.printer.pattern = regexp.MustCompile(s.grep) // prepare has checked it
	}
	first, err := s.resolve(ctx, args, a, job)
	if err != nil {
		return err
	}
	return s.run(ctx, first)
}

// resolve checks the arguments against the allocation or job that they name, and returns the allocations to begin with.
func (s *logSession) resolve(ctx context.Context, args []string, a *model.Allocation, job *model.Job) (_ []*model.AllocListStub, err error) {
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
	if job.IsTemplate() {
		if job, err = s.lastRun(ctx, job); err != nil {
			return nil, err
		}
	}
	s.jobID, s.namespace = job.ID, job.Namespace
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
		return nil, noAllocations(job)
	}
	if len(all) == 0 {
		s.printer.note("job %q has no allocations yet. See: steppe explain %s", job.ID, job.ID)
	}
	shown := present(job, all)
	if (!s.follow || s.since != "" && s.since != "0s") && s.hasEarlier(ctx, shown, all) {
		s.printer.note("earlier instances are left out. To see them: steppe logs -since 7d %s", job.ID)
	}
	return shown, nil
}

// lastRun returns the newest child of a periodic or parameterized job.
func (s *logSession) lastRun(ctx context.Context, parent *model.Job) (*model.Job, error) {
	q := &api.Query{Namespace: parent.Namespace, Prefix: parent.ID + "/", Filter: "ParentID == " + strconv.Quote(parent.ID), Reverse: true, PerPage: 1}
	runs, _, err := s.o.Client.Jobs().List(ctx, q)
	if err != nil {
		return nil, err
	}
	earlier := "steppe logs -since 7d " + base.InNamespace(parent.Namespace, parent.ID)
	if len(runs) == 0 {
		return nil, model.Errorf(model.CodeNotFound, "job %q has no recent run. For earlier ones: %s", parent.ID, earlier)
	}
	s.printer.note("its last run, of %s. For earlier ones: %s", base.Ago(runs[0].SubmitTime), earlier)
	run, _, err := s.o.Client.Jobs().Get(ctx, runs[0].ID, &api.Query{Namespace: parent.Namespace})
	return run, err
}

// hasEarlier reports whether a job has had other allocations than those shown, though the servers may have collected them.
func (s *logSession) hasEarlier(ctx context.Context, shown, all []*model.AllocListStub) bool {
	if len(shown) != len(all) || len(shown) == 0 {
		return len(all) > len(shown)
	}
	newest := slices.MaxFunc(shown, func(a, b *model.AllocListStub) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	a, _, err := s.o.Client.Allocations().Get(ctx, newest.ID, nil)
	return err == nil && a.PreviousAllocation != ""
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

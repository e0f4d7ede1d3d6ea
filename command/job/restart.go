package job

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/restart"
	"github.com/steppe-project/steppe/model/standing"
)

// Restart is "job restart".
var Restart = &base.Command{
	Name: "job restart", Synopsis: "Restart a job's instances, one after the other", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long: `Where two instances may run, as for a group with a route and without a volume, a successor starts before the old one stops. ` +
		`Other instances restart on their nodes. Each batch begins when the previous one has passed its checks for its min_healthy_time. ` +
		`If an instance does not come back, the remaining ones are left alone. It also fails if an instance does not run. ` +
		`The cluster carries the restart out, and Ctrl-C cancels it.
A job that is stopped, complete or failed is started, as with job start.`,
	Example: "steppe job restart web\nsteppe job restart -batch-size 25% -batch-wait 30s -group api web",
	New:     func() base.Runner { return &restarting{} }, StopsSlowly: true,
}

// ask is the value of -batch-wait and -on-error that prompts the operator.
const ask = "ask"

type restarting struct {
	request              restart.Request
	yes, verbose, detach bool
	batchWait, onError   string
}

func (r *restarting) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&r.request.AllTasks, "all-tasks", false, "Also restart tasks that have ended, such as prestart tasks. Implies -in-place.")
	fs.StringVar(&r.request.BatchSize, "batch-size", "1", "The `number` of instances at a time, or their share: 25%.")
	fs.StringVar(&r.batchWait, "batch-wait", "0", "The `time` between two batches, or ask.")
	fs.Var((*base.Strings)(&r.request.Groups), "group", "Only instances of this `group`. May be given many times.")
	fs.Var((*base.Strings)(&r.request.Tasks), "task", "Only this `task`, in place. May be given many times.")
	fs.BoolVar(&r.request.InPlace, "in-place", false, "Keep each instance, with its id and files, even where a successor could start first.")
	fs.BoolVar(&r.request.Reschedule, "reschedule", false, "Replace each instance, perhaps on another node.")
	fs.BoolVar(&r.request.NoShutdownDelay, "no-shutdown-delay", false, "With -reschedule: skip the shutdown_delay of groups and tasks.")
	fs.StringVar(&r.onError, "on-error", "fail", "The `action` when an instance does not come back: fail, or ask whether to go on.")
	fs.BoolVar(&r.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
	fs.BoolVar(&r.yes, "yes", false, "Answer questions with yes, and accept a prefix of the job's id.")
	fs.BoolVar(&r.verbose, "verbose", false, "Print whole ids.")
}

func (r *restarting) asks() bool { return r.batchWait == ask || r.onError == ask }

// check completes the request.
func (r *restarting) check() (err error) {
	r.request.BatchWait, err = time.ParseDuration(r.batchWait)
	switch {
	case err != nil && r.batchWait != ask:
		return model.Errorf(model.CodeInvalid, "-batch-wait %q is neither a duration with a unit, such as 30s, nor ask", r.batchWait)
	case r.onError != "fail" && r.onError != ask:
		return model.Errorf(model.CodeInvalid, "-on-error %q is neither fail nor ask", r.onError)
	case r.detach && r.asks():
		return model.Errorf(model.CodeInvalid, "-detach leaves nobody to ask: give -batch-wait a duration, and leave -on-error out")
	}
	return r.request.Validate()
}

func (r *restarting) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := r.check(); err != nil {
		return err
	}
	jobs, err := namedJobs(ctx, o, args, r.yes)
	if err != nil {
		return err
	}
	job := jobs[0]
	if err := base.CheckNames(job, r.request.Groups, r.request.Tasks); err != nil {
		return err
	}
	if job.IsTemplate() {
		return model.Errorf(model.CodeInvalid, "job %q only launches others: restart one of its children. See: steppe job status %s", job.ID, job.ID)
	}
	current, err := o.JobStanding(ctx, job.Namespace, job.ID)
	if err != nil {
		return err
	}
	hasEnded := slices.Contains([]string{standing.Stopped, standing.Complete, standing.Failed}, current.Word)
	if hasEnded && len(r.request.Groups)+len(r.request.Tasks) == 0 {
		return (&following{verbose: r.verbose, detach: r.detach}).each(ctx, o, jobs, startJob)
	}
	if current.Word == standing.Idle {
		o.Print("Job %q is idle, so nothing needs a restart. Its next request starts new instances.", base.Clean(job.ID))
		return nil
	}
	if renewed, err := renewDatabase(ctx, o, job); renewed {
		return err
	}
	r.request.DryRun = r.asks()
	plan, err := o.Client.Jobs().Restart(ctx, job.ID, &r.request, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	announce(o, plan)
	if r.asks() {
		err = r.batchByBatch(ctx, o, job, plan.Allocations)
	} else {
		err = follow.Operation(ctx, o, plan.Operation, r.detach)
	}
	if err != nil || r.detach {
		return err
	}
	return conclude(o, fmt.Sprintf("Job %q", job.ID), plan)
}

// announce says what a restart leaves out or interrupts.
func announce(o *base.IO, plan *restart.Plan) {
	for _, text := range plan.Absent {
		o.Say("%s", base.Clean(text))
	}
	for _, text := range plan.Warnings {
		o.Say("Warning: %s.", base.Clean(text))
	}
}

// conclude ends a restart whose operation has succeeded. It fails if an instance was left out.
func conclude(o *base.IO, subject string, plan *restart.Plan) error {
	if len(plan.Absent) > 0 {
		return fmt.Errorf("%s is not restarted in full, because some instances do not run. To replace failed ones: "+
			"steppe job eval -force-reschedule JOB", base.Clean(subject))
	}
	o.Say("%s", o.Paint(base.Green, base.Clean(subject)+" is restarted."))
	return nil
}

// renewDatabase restarts an outdated database with what it lacks. If that is refused, the leader does it after an ordinary restart.
func renewDatabase(ctx context.Context, o *base.IO, job *model.Job) (renewed bool, err error) {
	if !apps.Outdated(job) {
		return false, nil
	}
	out, err := o.Client.Apps().Change(ctx, job.ID, &apps.Change{Renew: true}, &api.Query{Namespace: job.Namespace})
	if err != nil || out.Release == nil {
		return false, nil
	}
	return true, follow.Change(ctx, o, out, false)
}

// batchByBatch starts an operation for each batch, so that the operator can be asked in between.
func (r *restarting) batchByBatch(ctx context.Context, o *base.IO, job *model.Job, ids []string) error {
	answers := bufio.NewReader(o.In)
	one := r.request
	one.DryRun, one.BatchSize = false, "100%"
	begun, failures := 0, 0
	for batch := range slices.Chunk(ids, min(r.request.Batch(len(ids)), restart.MaxBatch)) {
		one.Allocations, begun = batch, begun+len(batch)
		plan, err := o.Client.Jobs().Restart(ctx, job.ID, &one, &api.Query{Namespace: job.Namespace})
		if err == nil {
			err = follow.Operation(ctx, o, plan.Operation, false)
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			failures++
			o.Say("%s", o.Paint(base.Red, base.Clean(err.Error())))
		}
		if begun == len(ids) || !r.goesOn(ctx, o, answers, err != nil) {
			break
		}
		wake.Sleep(ctx, r.request.BatchWait)
	}
	if begun < len(ids) || failures > 0 {
		return fmt.Errorf("job %q is not restarted in full: %d of its batches failed, and %d of %d instances were left alone",
			job.ID, failures, len(ids)-begun, len(ids))
	}
	return nil
}

// goesOn decides whether the next batch begins. If it asks the operator, the default is no.
func (r *restarting) goesOn(ctx context.Context, o *base.IO, answers *bufio.Reader, failed bool) bool {
	switch {
	case failed && r.onError != ask:
		return false
	case failed || r.batchWait == ask:
		return r.yes || confirm(ctx, o, answers, "Go on with the next batch?")
	}
	return true
}

func confirm(ctx context.Context, o *base.IO, answers *bufio.Reader, question string) bool {
	o.Say("%s [y/N]", question)
	answer := make(chan string, 1)
	go func() { line, _ := answers.ReadString('\n'); answer <- line }() // in a goroutine, because a terminal read cannot be cancelled
	select {
	case line := <-answer:
		return strings.HasPrefix(strings.ToLower(strings.TrimSpace(line)), "y")
	case <-ctx.Done():
		return false
	}
}

package declare

// This file stops the apps whose blocks say so, and starts them again.

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// processes returns the jobs of an app that steppe app stop is for: all but those that run once. Its cron jobs rest with them.
func (s *stage) processes(key kinds.Key) []*model.Job {
	return seq.Select(s.base.Target(key.Namespace, key.Name).Jobs, func(job *model.Job) bool {
		return s.isSetUp(job) && (job.Stop || job.IsTemplate() || !apps.RunsOnce(job))
	})
}

func isStopped(job *model.Job) bool { return job.Stop }

// stoppedOf counts an app's processes, and those of them that are stopped.
func (s *stage) stoppedOf(key kinds.Key) (stopped, all int) {
	jobs := s.processes(key)
	return seq.Count(slices.Values(jobs), isStopped), len(jobs)
}

// canBeginStopped reports whether an app is new, and its files have all of its jobs.
func (c *change) canBeginStopped(f *appFiles, block *kinds.App) bool {
	return len(c.base.Target(f.block.Namespace, f.block.Name).Jobs) == 0 && block.Git == nil && f.converted == nil
}

// writeStopped stores the jobs of a new app, and stops them in the same commit. That is no release, so no release command runs.
func (c *change) writeStopped(ctx context.Context, f *appFiles, r *msg.ObjectsWriteRequest, steps map[kinds.Key]kinds.Step) error {
	r.Release = nil
	if err := c.writeChanged(ctx, f, r, steps); err != nil {
		return err
	}
	for _, part := range seq.Select(r.Jobs, func(part msg.JobRegisterRequest) bool { return part.Job.ActsFor == nil }) {
		if err := c.stopJob(ctx, part.Job); err != nil {
			return err
		}
	}
	return nil
}

func (c *change) stopJob(ctx context.Context, job *model.Job) error {
	return call(ctx, c.stage, &msg.JobDeregister, &msg.JobDeregisterRequest{WriteOptions: in(jobKey(job)), JobID: job.ID})
}

// stopApp stops what runs of an app, and leaves its settings and its jobs as they are. r is the release that would change them.
func (c *change) stopApp(ctx context.Context, f *appFiles, r *msg.ObjectsWriteRequest, block *kinds.App) error {
	key := f.block.Key
	step := kinds.Step{Key: key, Verb: kinds.Unchanged}
	if f.converted != nil {
		return invalid("its Compose file would start it again: take stopped out, and run steppe app stop %s", key.Name)
	}
	if block.Git != nil && len(c.base.Target(key.Namespace, key.Name).Jobs) == 0 {
		step.Verb, step.Note = kinds.Differs, "the cluster does not have it, and building it would start it: keep its file, or take stopped out"
		c.result.Unmet = append(c.result.Unmet, f.block.say(step.Note))
		return c.concludeApp(f, step, nil)
	}
	switch err := c.compareStopped(ctx, r, block); {
	case errors.Is(err, errDiffers):
		step.Verb, step.Note = kinds.Differs, "its files have changes that wait until stopped is taken out"
	case err != nil:
		return err
	}
	for _, job := range c.processes(key) {
		if job.Stop {
			continue
		}
		step.Verb, step.Fields = kinds.Update, []kinds.Field{{Path: "stopped", New: "true"}}
		if err := c.stopJob(ctx, job); err != nil {
			return err
		}
	}
	return c.concludeApp(f, step, nil)
}

// compareStopped returns errDiffers if an app's files change more than whether it runs.
func (c *change) compareStopped(ctx context.Context, r *msg.ObjectsWriteRequest, block *kinds.App) error {
	trial := c.frozen(ctx)
	out, err := trial.Settings.Declare(ctx, r, block, c.Force, func(ctx context.Context, r *msg.ObjectsWriteRequest) error {
		if writesBesideJobs(r) {
			return errDiffers
		}
		for _, part := range r.Jobs {
			next, err := trial.Admission.NextVersion(ctx, &part)
			stored := trial.snapshot().Job(part.Job.Namespace, part.Job.ID)
			if err != nil || stored == nil {
				return cmp.Or(err, errDiffers)
			}
			next.Stop = stored.Stop
			if same, err := message.SameSpec(stored, next); !same {
				return cmp.Or(err, errDiffers)
			}
		}
		return nil
	})
	if err == nil && len(kinds.Named(kinds.KindApp).Diff(out.Before, out.After)) > 0 {
		return errDiffers
	}
	return err
}

// startApp adds to an app's release the stopped jobs of its repository, and reports whether anything of the app starts.
func (c *change) startApp(r *msg.ObjectsWriteRequest, key kinds.Key, block *kinds.App) (starts bool) {
	var built []*model.Job
	if block.Git != nil {
		built = c.snapshot().Target(key.Namespace, key.Name).Jobs
	}
	for _, job := range seq.Select(built, isStopped) {
		isSent := slices.ContainsFunc(r.Jobs, func(part msg.JobRegisterRequest) bool { return part.Job.ID == job.ID })
		isPurged := slices.ContainsFunc(r.Purge, func(part msg.JobDeregisterRequest) bool { return part.JobID == job.ID })
		if !isSent && !isPurged {
			part := msg.JobRegisterRequest{WriteOptions: in(key), Job: job.Copy(), EnforceIndex: true, JobModifyIndex: job.JobModifyIndex, Settled: true}
			r.Jobs = append(r.Jobs, part)
		}
	}
	for _, part := range r.Jobs {
		now := c.snapshot().Job(key.Namespace, part.Job.ID)
		if now != nil && now.Stop && now.ActsFor == nil {
			part.Job.Stop, starts = false, true
		}
	}
	return starts
}

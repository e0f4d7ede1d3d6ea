package declare

// This file stops the apps whose blocks say so, and starts them again.

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/kinds"
)

// processes returns the jobs of an app that steppe app stop is for: all but its cron jobs and those that run once.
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

// stopApp stops what runs of an app. It creates none that is missing, and leaves its settings and its jobs as they are.
func (c *change) stopApp(ctx context.Context, f *appFiles) error {
	key := f.block.Key
	step := kinds.Step{Key: key, Verb: kinds.Unchanged}
	for _, job := range slices.Concat(c.processes(key), c.base.Target(key.Namespace, key.Name).Crons) {
		if job.Stop {
			continue
		}
		step.Verb, step.Fields = kinds.Update, []kinds.Field{{Path: "stopped", New: "true"}}
		if err := call(ctx, c.stage, &msg.JobDeregister, &msg.JobDeregisterRequest{WriteOptions: in(key), JobID: job.ID}); err != nil {
			return err
		}
	}
	return c.concludeApp(f, step, nil)
}

// startApp adds to an app's release the stopped jobs that no file has, and reports whether anything of the app starts.
func (c *change) startApp(r *msg.ObjectsWriteRequest, key kinds.Key, block *kinds.App) (starts bool) {
	stored := c.snapshot().Target(key.Namespace, key.Name)
	jobs := stored.Crons
	if block.Git != nil {
		jobs = slices.Concat(stored.Jobs, jobs)
	}
	for _, job := range seq.Select(jobs, isStopped) {
		isSent := slices.ContainsFunc(r.Jobs, func(part msg.JobRegisterRequest) bool { return part.Job.ID == job.ID })
		isPurged := slices.ContainsFunc(r.Purge, func(part msg.JobDeregisterRequest) bool { return part.JobID == job.ID })
		if !isSent && !isPurged {
			part := msg.JobRegisterRequest{WriteOptions: in(key), Job: job.Copy(), EnforceIndex: true, JobModifyIndex: job.JobModifyIndex, Settled: true}
			r.Jobs = append(r.Jobs, part)
		}
	}
	for _, part := range r.Jobs {
		now := c.snapshot().Job(key.Namespace, part.Job.ID)
		if now != nil && now.Stop {
			part.Job.Stop, starts = false, true
		}
	}
	return starts
}

package forks

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/standing"
)

// migrate runs the new code's migrations while the old code still runs, as a release would.
func (h *Handlers) migrate(ctx context.Context, run *operations.Run, p *plan) error {
	if !p.Migrating { // otherwise another leader has begun
		if _, away := h.surveyAll(ctx, run, p, surveyBefore); away != nil {
			return away
		}
	}
	if len(p.New.Commands)+len(p.New.Gates) == 0 {
		return run.Say(ctx, "The deploy has no release command.")
	}
	jobs, err := h.fit(ctx, run, p, &p.New.Code)
	if err != nil {
		return err
	}
	migrations := seq.Select(jobs, func(job *model.Job) bool { return slices.Contains(p.New.Gates, job.ID) })
	for _, job := range jobs {
		if text := p.New.Commands[job.ID]; text != "" {
			migrations = append(migrations, releases.CommandJob(job, text))
		}
	}
	if err := h.Settings.WriteInFork(ctx, &p.Fork, newDependencies(run.Snapshot(), jobs), ""); err != nil {
		return err
	}
	locks, err := h.watchLocks(ctx, p)
	if err != nil {
		return err
	}
	defer locks.stop()
	resumed := p.Migrating
	p.Migrating = true
	if err := run.Save(ctx, p); err != nil {
		return err
	}
	// The scheduler keeps the order of the gates. The release commands follow one by one.
	gates := len(p.New.Gates)
	for _, stage := range append([][]*model.Job{migrations[:gates]}, slices.Collect(slices.Chunk(migrations[gates:], 1))...) {
		if err := h.runStage(ctx, run, p, stage); err != nil {
			return err
		}
	}
	return run.SayAll(ctx, locks.report(resumed)...)
}

// newDependencies returns the services that come with a deploy, and that its migration may need, such as a queue.
func newDependencies(snap *state.Snapshot, jobs []*model.Job) []*model.Job {
	return seq.Select(jobs, func(job *model.Job) bool {
		isNeeded := func(other *model.Job) bool { return links.Follows(other, job) }
		return snap.Job(job.Namespace, job.ID) == nil && !apps.RunsOnce(job) && slices.ContainsFunc(jobs, isNeeded)
	})
}

// runStage runs some jobs to their ends, and says how long each took.
func (h *Handlers) runStage(ctx context.Context, run *operations.Run, p *plan, jobs []*model.Job) error {
	if err := h.Settings.WriteInFork(ctx, &p.Fork, jobs, ""); err != nil {
		return err
	}
	for _, job := range jobs {
		run.Progress("running " + job.ID)
		a, err := h.awaitEnd(ctx, p, job.ID)
		if err != nil {
			return err
		}
		task := a.TaskStates[apps.MainTask(job.TaskGroups[0]).Name]
		if a.ClientStatus != model.ClientComplete || task == nil {
			return fmt.Errorf("%s has failed on the fork's data: %s. %s", job.ID,
				cmp.Or(standing.LastCrash(cmp.Or(task, &model.TaskState{})), a.ClientStatus), lookAt(&p.Fork, a.ID))
		}
		if err := run.Say(ctx, "%s took %s.", job.ID, seconds(task.FinishedAt.Sub(task.StartedAt))); err != nil {
			return err
		}
	}
	return nil
}

// awaitEnd returns the instance of a job's present version once that has ended.
func (h *Handlers) awaitEnd(ctx context.Context, p *plan, id string) (*model.Allocation, error) {
	for began := time.Now(); wake.Sleep(ctx, look); {
		snap := h.Store.Snapshot()
		job := snap.Job(p.Fork.Namespace, id)
		if err := h.checkAlive(&p.Fork); err != nil {
			return nil, err
		}
		if job == nil || job.Stop {
			return nil, fmt.Errorf("%s was stopped", id)
		}
		if time.Since(began) > releases.StageLimit {
			return nil, fmt.Errorf("%s has not ended within %v, so a release would have stopped it", id, releases.StageLimit)
		}
		own := slices.Collect(seq.Filter(snap.AllocsByJob(job.Namespace, id), func(a *model.Allocation) bool { return a.JobVersion == job.Version }))
		if len(own) == 0 {
			if err := checkRoom(snap, job, began); err != nil {
				return nil, fmt.Errorf("%s does not start: %w", id, err)
			}
		}
		if a := seq.Find(slices.Values(own), (*model.Allocation).ClientTerminal); a != nil {
			return a, nil
		}
	}
	return nil, ctx.Err()
}

func seconds(d time.Duration) string { return fmt.Sprintf("%.1f s", d.Seconds()) }

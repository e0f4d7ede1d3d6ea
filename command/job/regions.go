package job

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/internal/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// isSpread reports whether a job file goes to several regions. A job that was read from a region is that region's copy.
func isSpread(l *apply.JobFile, names region.Names) bool {
	return names != nil || l.Job.Multiregion != nil && l.Job.Rollout() == 0
}

// localized returns the copy of a job file for the region of o.
func localized(ctx context.Context, o *base.IO, spread *apply.Spread, l *apply.JobFile) (*apply.JobFile, error) {
	own := *l
	own.Job = l.Job.Copy()
	return &own, spread.Localize(ctx, session(o), &own)
}

// spread runs a job file in several regions.
func (r *run) spread(ctx context.Context, o *base.IO, l *apply.JobFile, req *api.Register) error {
	if req.EnforceIndex {
		return model.Errorf(model.CodeInvalid, "each region has its own index, so -check-index is only for a job of one region")
	}
	rollout := &region.Rollout{Block: l.Job.Multiregion, Only: r.regions, Namespace: l.Job.Namespace, Detach: r.detach}
	return rollout.Run(ctx, o, func(ctx context.Context, o *base.IO, spread *apply.Spread) error {
		own, err := localized(ctx, o, spread, l)
		if err != nil {
			return err
		}
		if !spread.Rehearsing() {
			return r.submit(ctx, o, own, new(*req))
		}
		plan, err := o.Client.Jobs().PlanWith(ctx, own.Job, req, true, nil)
		if err != nil || plan.Diff.Type == jobdiff.None {
			return err
		}
		have, _, err := o.Client.Jobs().Get(ctx, own.Job.ID, &api.Query{Namespace: own.Job.Namespace})
		if err == nil {
			spread.Differs(have)
		} else if model.CodeOf(err) != model.CodeNotFound {
			return err
		}
		return nil
	})
}

// spread shows the plan of each region.
func (p *plan) spread(ctx context.Context, o *base.IO, l *apply.JobFile, req *api.Register) error {
	plans := map[string]*api.JobPlan{}
	rollout := &region.Rollout{Block: l.Job.Multiregion, Only: p.regions, Namespace: l.Job.Namespace, DryRun: true}
	err := rollout.Run(ctx, o, func(ctx context.Context, o *base.IO, spread *apply.Spread) error {
		own, err := localized(ctx, o, spread, l)
		if err != nil {
			return err
		}
		out, err := p.ask(ctx, o, own.Job, req)
		if err == nil && p.data == (base.DataOptions{}) {
			p.print(o, own.Job, out)
		}
		plans[o.Client.Config().Region] = out
		return err
	})
	if exit, is := errors.AsType[*base.Exit](err); is {
		exit.Code = planError
	}
	if err != nil {
		return err
	}
	if _, err := o.Data(p.data, plans); err != nil || !seq.Any(maps.Values(plans), changes) {
		return err
	}
	return &base.Exit{Code: planChanges}
}

// spread applies the files in several regions. block is that of their jobs, or nil.
func (a *applier) spread(ctx context.Context, o *base.IO, block *model.Multiregion, paths []string) error {
	var mu sync.Mutex
	results := map[string]*api.ApplyResult{}
	text := *o
	if a.json {
		text.Out = o.Err
	}
	rollout := &region.Rollout{Block: block, Only: a.regions, DryRun: a.options.DryRun, Detach: a.detach}
	err := rollout.Run(ctx, &text, func(ctx context.Context, o *base.IO, spread *apply.Spread) error {
		own := *a
		s := own.session(o)
		s.Spread = spread
		set := apply.NewSet(s, a.options)
		own.rehearses = spread.Rehearsing()
		b, err := set.Read(ctx, paths)
		if err == nil {
			err = own.carryOut(ctx, o, set, b)
		}
		mu.Lock()
		defer mu.Unlock()
		results[o.Client.Config().Region] = set.Result(err)
		if a.options.DryRun {
			a.changed = a.changed || own.changed
		}
		return err
	})
	if a.json {
		return cmp.Or(err, o.PrintJSON(results))
	}
	return err
}

// alignVersion reverts a region's copy of a job to its newest version of a rollout.
func (r *revert) alignVersion(ctx context.Context, s *region.Share, rollouts map[string]int) error {
	job := s.Jobs[0]
	versions, _, err := s.IO.Client.Jobs().Versions(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	versions = seq.Select(versions, func(v *model.Job) bool { return v.Rollout() == rollouts[job.ID] && !v.Stop })
	if len(versions) == 0 {
		return model.Errorf(model.CodeNotFound, "job %q has no version of rollout %d here: run that rollout's file again", job.ID, rollouts[job.ID])
	}
	to := cmp.Or(seq.Find(slices.Values(versions), func(v *model.Job) bool { return v.Stable }), versions[0])
	return r.submit(ctx, s.IO, job, &api.Revert{JobID: job.ID, JobVersion: to.Version, EnforcePriorVersion: &job.Version, CodeAndVariables: r.keepsCounts})
}

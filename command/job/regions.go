package job

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/engine/apply"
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
		o.Answer(results)
	}
	return err
}

// spread reverts a job to one rollout in all of its regions. A version or tag in target is that of the region of home.
func (r *revert) spread(ctx context.Context, shares []*region.Share, home *model.Job, target []string) (err error) {
	if r.prior != "" {
		return model.Errorf(model.CodeInvalid, "each region numbers its versions by itself, so -if-version needs -region")
	}
	versions := map[*region.Share][]*model.Job{}
	for _, s := range shares {
		if versions[s], _, err = s.IO.Client.Jobs().Versions(ctx, home.ID, &api.Query{Namespace: home.Namespace}); err != nil {
			return fmt.Errorf("region %q: %w", s.Jobs[0].Region, err)
		}
		versions[s] = seq.Select(versions[s], func(v *model.Job) bool { return !v.Stop && (v.Stable || len(target) > 0) })
	}
	of := func(s *region.Share, rollout int) *model.Job {
		return seq.Find(slices.Values(versions[s]), func(v *model.Job) bool { return v.Rollout() == rollout })
	}
	lead := region.Lead(shares, "")
	wanted := func(v *model.Job) bool { return v.Rollout() < lead.Jobs[0].Rollout() }
	if len(target) > 0 {
		lead = region.Lead(shares, home.Region)
		wanted = func(v *model.Job) bool {
			return fmt.Sprint(v.Version) == target[0] || v.VersionTag != nil && v.VersionTag.Name == target[0]
		}
	}
	// A rollout that was stable only in the first regions is one that failed.
	chosen := seq.Find(slices.Values(versions[lead]), func(v *model.Job) bool {
		return wanted(v) && !slices.ContainsFunc(shares, func(s *region.Share) bool { return of(s, v.Rollout()) == nil })
	})
	if chosen == nil {
		return model.Errorf(model.CodeNotFound, "job %q has no such version, or no earlier stable one, that all of its regions have had. "+
			"Run the earlier file again, or revert one region with -region", home.ID)
	}
	return region.Each(ctx, shares, func(s *region.Share) error {
		job, to := s.Jobs[0], of(s, chosen.Rollout())
		if s == lead {
			to = chosen
		} else if job.Rollout() == to.Rollout() && !job.Stop {
			s.IO.Say("This region runs rollout %d already.", to.Rollout())
			return nil
		}
		s.IO.Say("Going back to rollout %d, which is version %d here.", to.Rollout(), to.Version)
		in := &api.Revert{JobID: job.ID, JobVersion: to.Version, EnforcePriorVersion: &job.Version, CodeAndVariables: len(target) == 0}
		return r.submit(ctx, s.IO, job, in)
	})
}

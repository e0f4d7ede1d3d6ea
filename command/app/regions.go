package app

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// spreadJobs returns the app's jobs that run in several regions. The rollback itself reports an app that cannot be read.
func spreadJobs(ctx context.Context, o *base.IO, app string) (jobs []*model.Job) {
	releases, _, _ := o.Client.Apps().Releases(ctx, app, nil)
	if len(releases) == 0 {
		return nil
	}
	for _, part := range releases[0].Parts {
		if job, _, err := o.Client.Jobs().Get(ctx, part.Job, nil); err == nil && job.Rollout() > 0 {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// spread lets one region choose the release, and takes the others to the same rollouts. A release's number is that in the region home.
func (r *rollback) spread(ctx context.Context, shares []*region.Share, app, home string) error {
	if r.data != (base.DataOptions{}) {
		return model.Errorf(model.CodeInvalid, "-json and -t describe the rollback of one region: give -region")
	}
	if r.request.To == 0 {
		home = ""
	}
	lead := region.Lead(shares, home)
	planned, err := lead.IO.Client.Apps().Rollback(ctx, app, &apps.Rollback{To: r.request.To, DryRun: true}, nil)
	if err != nil {
		return err
	}
	if planned.Release == nil { // the real call says why there is nothing to do
		return r.rollBack(ctx, lead.IO, app, r.request)
	}
	number := planned.Release.Restores // 0 if it only ends the release in progress
	history, err := servedReleases(ctx, lead, app)
	target := seq.Find(slices.Values(history), func(s *served) bool { return s.number == number || number == 0 })
	if target == nil {
		return cmp.Or[error](err, model.Errorf(model.CodeNotFound, "no release of %q was live in every region: roll back with -region", app))
	}
	bySetting := target != history[0] && maps.Equal(target.rollouts, history[0].rollouts)
	numbers := map[*region.Share]int{lead: r.request.To}
	for _, s := range shares {
		if s == lead || !bySetting && !slices.ContainsFunc(s.Jobs, func(job *model.Job) bool { return job.Rollout() != target.rollouts[job.ID] }) {
			continue
		}
		theirs, err := servedReleases(ctx, s, app)
		if err != nil {
			return err
		}
		same := counterpart(target, history, theirs)
		if same == nil {
			return model.Errorf(model.CodeNotFound, "that release was never live in region %q, or the regions have had different settings since: "+
				"name another one, or roll back with -region. Nothing was changed", s.Jobs[0].Region)
		}
		numbers[s] = same.number
	}
	return region.Each(ctx, shares, func(s *region.Share) error {
		request, goes := r.request, false
		if request.To, goes = numbers[s]; !goes {
			s.IO.Say("This region runs that release already.")
			return nil
		}
		return r.rollBack(ctx, s.IO, app, request)
	})
}

// served is a release that was live, with the rollout of each of its jobs.
type served struct {
	number   int
	reason   string
	rollback bool
	rollouts map[string]int
}

// counterpart returns the release of another region that stands for target, or nil. A setting makes a release and no rollout, so
// within a rollout both regions must have had the same releases since.
func counterpart(target *served, ours, theirs []*served) *served {
	ofRollout := func(s *served) bool { return maps.Equal(s.rollouts, target.rollouts) }
	ours, theirs = seq.Select(ours, ofRollout), seq.Select(theirs, ofRollout)
	later := slices.Index(ours, target)
	same := func(a, b *served) bool { return a.reason == b.reason || a.rollback && b.rollback }
	if later >= len(theirs) || !slices.EqualFunc(ours[:later], theirs[:later], same) {
		return nil
	}
	return theirs[later]
}

// servedReleases returns those of one region, the newest first.
func servedReleases(ctx context.Context, s *region.Share, app string) (out []*served, err error) {
	rollouts := map[string]map[uint64]int{}
	for _, job := range s.Jobs {
		versions, _, err := s.IO.Client.Jobs().Versions(ctx, job.ID, nil)
		if err != nil {
			return nil, err
		}
		rollouts[job.ID] = map[uint64]int{}
		for _, v := range versions {
			rollouts[job.ID][v.Version] = v.Rollout()
		}
	}
	releases, _, err := s.IO.Client.Apps().Releases(ctx, app, nil)
	for _, r := range seq.Select(releases, func(r *apps.Release) bool { return r.Status == apps.Live || r.Status == apps.Replaced }) {
		next := &served{number: r.Number, reason: r.Reason, rollback: r.Restores != 0, rollouts: map[string]int{}}
		for _, part := range r.Parts {
			next.rollouts[part.Job] = rollouts[part.Job][part.Version]
		}
		out = append(out, next)
	}
	return out, err
}

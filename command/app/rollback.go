package app

import (
	"cmp"
	"context"
	"flag"
	"slices"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// Rollback is "rollback".
var Rollback = &base.Command{
	Name: "rollback", Synopsis: "Bring back the code and variables of an earlier release", Args: "APP [N]", MinArgs: 1, MaxArgs: 2,
	Long: "Without a number, the app returns to the newest release that was live with other code or variables, and a second rollback goes further back. " +
		"Counts, domains and data stay as they are, and no release command runs. " +
		"If a release is in progress, the command ends it and takes it back instead. " +
		"An app of several regions returns to the same rollout in all of them, unless you give -region.",
	Example: "steppe rollback shop\nsteppe rollback shop 3\nsteppe rollback -dry-run shop",
	New:     func() base.Runner { return &rollback{} },
}

type rollback struct {
	request apps.Rollback
	data    base.DataOptions
	detach  bool
}

func (r *rollback) Flags(fs *flag.FlagSet) {
	r.data.DataFlags(fs)
	fs.StringVar(&r.request.Reason, "reason", "", "A `text` for the list of releases.")
	fs.BoolVar(&r.request.DryRun, "dry-run", false, "Only say what would happen.")
	fs.BoolVar(&r.detach, "detach", false, "Do not wait for the release.")
}

func (r *rollback) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	if r.request.To, err = releaseNumber(args[1:]); err != nil {
		return err
	}
	jobs := spreadJobs(ctx, o, args[0])
	shares, err := region.Shares(ctx, o, jobs, false, acl.SubmitJob)
	if err != nil {
		return err
	}
	home := ""
	if r.request.To != 0 && len(jobs) > 0 { // each region numbers its releases by itself
		home = jobs[0].Region
	}
	if len(shares) > 1 && r.data != (base.DataOptions{}) {
		return model.Errorf(model.CodeInvalid, "-json and -t describe the rollback of one region: give -region")
	}
	back := func(s *region.Share) error { return r.rollBack(ctx, s.IO, args[0], r.request) }
	if r.request.DryRun && len(shares) > 1 {
		o.Say("The other regions would return to the same rollout as this one.")
		shares = []*region.Share{region.Lead(shares, home)}
	}
	return region.Back(ctx, shares, home, back, func(s *region.Share, rollouts map[string]int) (err error) {
		request := r.request
		if request.To, err = releaseOf(ctx, s, args[0], rollouts); err != nil {
			return err
		}
		return r.rollBack(ctx, s.IO, args[0], request)
	})
}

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

// releaseOf returns a region's newest release that was live with the given rollouts of its jobs.
func releaseOf(ctx context.Context, s *region.Share, app string, rollouts map[string]int) (int, error) {
	matches := map[string]map[uint64]bool{}
	for id, number := range rollouts {
		versions, _, err := s.IO.Client.Jobs().Versions(ctx, id, nil)
		if err != nil && model.CodeOf(err) != model.CodeNotFound {
			return 0, err
		}
		matches[id] = map[uint64]bool{}
		for _, v := range versions {
			matches[id][v.Version] = v.Rollout() == number
		}
	}
	releases, _, err := s.IO.Client.Apps().Releases(ctx, app, nil)
	for _, r := range releases {
		differs := func(p apps.Part) bool { return matches[p.Job] != nil && !matches[p.Job][p.Version] }
		if (r.Status == apps.Live || r.Status == apps.Replaced) && !slices.ContainsFunc(r.Parts, differs) {
			return r.Number, nil
		}
	}
	return 0, cmp.Or(err, error(model.Errorf(model.CodeNotFound, "that release was never live here: deploy it again, or roll back with -region")))
}

func (r *rollback) rollBack(ctx context.Context, o *base.IO, app string, request apps.Rollback) error {
	out, err := o.Client.Apps().Rollback(ctx, app, &request, nil)
	if err != nil {
		return err
	}
	for _, text := range slices.Concat(out.Notes, out.Warnings) {
		o.Say("%s", base.Clean(text))
	}
	switch release := out.Release; {
	case release == nil:
	case r.request.DryRun:
		o.Say("Nothing was changed, because of -dry-run.")
	case r.detach:
		o.Say("v%d is %s. See: steppe releases %s", release.Number, release.Status, base.Clean(release.App))
	default:
		ends := release.Failure != "" // the rollback has cancelled this release, instead of beginning it
		if err = follow.Release(ctx, o, release); err != nil && ends && (release.Status == apps.Cancelled || release.Serving > 0) && !release.Status.Active() {
			err = nil
		}
	}
	_, unprinted := o.Data(r.data, out)
	return cmp.Or(err, unprinted)
}

package app

import (
	"cmp"
	"context"
	"flag"
	"slices"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/command/region"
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
	if len(shares) > 1 {
		return r.spread(ctx, shares, args[0], jobs[0].Region)
	}
	return r.rollBack(ctx, o, args[0], r.request)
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

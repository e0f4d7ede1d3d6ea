package job

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// Revert is "job revert".
var Revert = &base.Command{
	Name: "job revert", Synopsis: "Take a job back to an older version", Args: "JOB [VERSION|TAG]", MinArgs: 1, MaxArgs: 2,
	Long: "Submits an older version of the job again, as a new version. If you name no version, it uses the last stable one before the current one " +
		"that differs in more than counts, and keeps the present counts, domains and databases. " +
		"With the version come the values that its release had stored in variables. " +
		"Any deployment in progress is cancelled, and canaries are skipped. Instances are replaced according to that version's update block. " +
		"The command follows the update like job run, and has the same exit codes. Reverting a stopped job starts it again.\n" +
		"A job of several regions returns to the same rollout in all of them, unless you give -region.",
	Example: "steppe job revert web\nsteppe job revert web 3\nsteppe job revert web golden",
	New:     func() base.Runner { return &revert{} },
}

type revert struct {
	following
	prior string
}

func (r *revert) Flags(fs *flag.FlagSet) {
	r.following.Flags(fs)
	fs.StringVar(&r.prior, "if-version", "", "Only if this `number` is the job's present version.")
}

func (r *revert) Run(ctx context.Context, o *base.IO, args []string) error {
	job, err := region.Job(ctx, o, args[0])
	if err != nil {
		return err
	}
	shares, err := region.Shares(ctx, o, []*model.Job{job}, false, acl.SubmitJob, acl.RevertJob)
	if err != nil {
		return err
	}
	if len(shares) > 1 {
		return r.spread(ctx, shares, job, args[1:])
	}
	return r.revert(ctx, shares[0].IO, shares[0].Jobs[0], args[1:])
}

func (r *revert) revert(ctx context.Context, o *base.IO, job *model.Job, target []string) error {
	in, err := revertTarget(ctx, o, job, target)
	if err != nil {
		return err
	}
	if r.prior != "" {
		n, err := strconv.ParseUint(r.prior, 10, 64)
		if err != nil {
			return model.Errorf(model.CodeInvalid, "-if-version %q is not a version: a number, 0 or more", r.prior)
		}
		in.EnforcePriorVersion = &n
	}
	return r.submit(ctx, o, job, in)
}

func (r *revert) submit(ctx context.Context, o *base.IO, job *model.Job, in *api.Revert) error {
	out, err := o.Client.Jobs().Revert(ctx, in, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return err
	}
	warn(o, out.Warnings)
	for note := range strings.Lines(out.Note) {
		o.Say("%s", base.Clean(strings.TrimSpace(note)))
	}
	noteEndedAutoscaling(ctx, o, job)
	if job.IsTemplate() {
		if job, err = o.Job(ctx, job.ID); err == nil {
			registered(o, job)
		}
		return err
	}
	return r.end(ctx, o, out, job.ID, job.Namespace)
}

// revertTarget returns the version that args name, or else the last stable one.
func revertTarget(ctx context.Context, o *base.IO, job *model.Job, args []string) (*api.Revert, error) {
	if len(args) > 0 {
		version, err := strconv.ParseUint(args[0], 10, 64)
		if err != nil {
			return &api.Revert{JobID: job.ID, VersionTag: args[0]}, nil
		}
		return &api.Revert{JobID: job.ID, JobVersion: version}, nil
	}
	versions, _, err := o.Client.Jobs().Versions(ctx, job.ID, &api.Query{Namespace: job.Namespace})
	if err != nil {
		return nil, err
	}
	stable := job.StableBefore(slices.Values(slices.DeleteFunc(versions, func(v *model.Job) bool { return onlyScaled(v, job) })))
	if stable == nil {
		return nil, model.Errorf(model.CodeNotFound,
			"job %q has no stable version before version %d that differs in more than counts: a version becomes stable when its deployment succeeds. "+
				"Name one that steppe job history %[1]s lists", job.ID, job.Version)
	}
	o.Say("The last stable version of job %q is %d", base.Clean(job.ID), stable.Version)
	// Require that the job is unchanged since it was read, because the choice of version depends on that.
	return &api.Revert{JobID: job.ID, JobVersion: stable.Version, EnforcePriorVersion: &job.Version, CodeAndVariables: true}, nil
}

// onlyScaled reports whether a job differs from an earlier version at most in its counts, and in the new settings that a revert keeps.
func onlyScaled(earlier, now *model.Job) bool {
	if len(now.Settings) > len(earlier.Settings) {
		earlier = apps.RolledBack(earlier, now)
		earlier.SettleOrder()
	}
	earlier = earlier.Copy()
	earlier.Settings = now.Settings // they only say where the values come from
	for _, g := range earlier.TaskGroups {
		g.Count = now.Counts()[g.Name]
	}
	return jobdiff.Of(earlier, now, false).Type == jobdiff.None
}

// TagApply is "job tag apply".
var TagApply = &base.Command{
	Name: "job tag apply", Synopsis: "Tag a job's version with a name", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long: "A tagged version is kept for as long as it has the tag, and you can give the tag to job revert. " +
		"A version can have one tag, so applying another replaces it. A tag cannot consist of digits only, since that would look like a version number.",
	Example: "steppe job tag apply -name golden web\nsteppe job tag apply -name golden -version 3 -description 'before the move' web",
	New:     func() base.Runner { return &tagApply{} },
}

type tagApply struct {
	name, description string
	version           int64
}

func (t *tagApply) Flags(fs *flag.FlagSet) {
	fs.StringVar(&t.name, "name", "", "The tag's `name`.")
	fs.Int64Var(&t.version, "version", -1, "The version, a `number`. Default: the present one.")
	fs.StringVar(&t.description, "description", "", "A `text` that describes the tag.")
}

func (t *tagApply) Run(ctx context.Context, o *base.IO, args []string) error {
	if t.name == "" {
		return model.Errorf(model.CodeInvalid, "give the version a name with -name")
	}
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	version := job.Version
	if t.version >= 0 {
		version = uint64(t.version)
	}
	q := &api.Query{Namespace: job.Namespace}
	all, _, err := o.Client.Jobs().Versions(ctx, job.ID, q)
	if err != nil {
		return err
	}
	if err := o.Client.Jobs().TagVersion(ctx, job.ID, &version, t.name, t.description, q); err != nil {
		return err
	}
	o.Say("Version %d of job %q has the tag %q%s", version, base.Clean(job.ID), base.Clean(t.name), insteadOf(all, version, t.name))
	return nil
}

// insteadOf returns a phrase that names the tag which a version had before its new one replaced it.
func insteadOf(all []*model.Job, version uint64, name string) string {
	for _, v := range all {
		if v.Version == version && v.VersionTag != nil && v.VersionTag.Name != name {
			return fmt.Sprintf(", and no longer %q", base.Clean(v.VersionTag.Name))
		}
	}
	return ""
}

// TagUnset is "job tag delete".
var TagUnset = &base.Command{
	Name: "job tag delete", Synopsis: "Remove a tag from a job's version", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long:    "Without its tag, the version is deleted in time like any other old version.",
	Example: "steppe job tag delete -name golden web",
	New:     func() base.Runner { return &tagUnset{} },
}

type tagUnset struct{ name string }

func (t *tagUnset) Flags(fs *flag.FlagSet) {
	fs.StringVar(&t.name, "name", "", "The `name` of the tag to remove.")
}

func (t *tagUnset) Run(ctx context.Context, o *base.IO, args []string) error {
	if t.name == "" {
		return model.Errorf(model.CodeInvalid, "name the tag to remove with -name")
	}
	job, err := o.Job(ctx, args[0])
	if err != nil {
		return err
	}
	if err := o.Client.Jobs().UntagVersion(ctx, job.ID, t.name, &api.Query{Namespace: job.Namespace}); err != nil {
		return err
	}
	o.Say("No version of job %q has the tag %q any more", base.Clean(job.ID), base.Clean(t.name))
	return nil
}

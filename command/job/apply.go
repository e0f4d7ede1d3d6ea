package job

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/files"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/command/region"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
)

// Apply is "apply".
var Apply = &base.Command{
	Name: "apply", Synopsis: "Make the cluster as the files in a directory describe it", Args: "[DIR|FILE|- ...]", MaxArgs: -1,
	Long: `Reads HCL files with jobs, apps, databases, teams and settings, variables (*.nv.hcl, *.nv.json), network policies ` +
		`(*.network-policy.json), Kubernetes manifests and Compose files, including those in subdirectories. Their order does not matter. ` +
		`Nothing is written unless all of it is valid and fits the namespaces' rules and quotas. The command then waits for what has changed. ` +
		`Applying the same files again changes nothing.
The files form a set, which is named by a set block, or else after the Compose project or the directory. ` +
		`-prune lists and then removes the members of the set that are no longer in the files. Volumes, databases and namespaces are never pruned.
Several Compose projects can run side by side. If a job with a service's name already exists, the new job is called PROJECT-SERVICE, ` +
		`and the project's containers still reach it by the plain name.
With -watch, the leader applies each commit of a repository instead, and raises an alert if the cluster differs from it. ` +
		`That has your rights, within the namespace. With a management token and no -namespace, it may change the whole cluster.
The exit codes are those of job run.`,
	Example: "steppe apply cluster/\nsteppe apply -prune shop/\nsteppe apply compose.yaml compose.prod.yaml\n" +
		"helm template shop | steppe apply -set shop -\nsteppe apply -regions eu,us shop/\nsteppe apply -watch git@example.com:ops/cluster.git -path prod",
	New: func() base.Runner { return &applier{} },

	WarnsOfRisks: true,
}

type applier struct {
	following
	options   apply.Options
	file      File
	keep      keepOptions
	yes, json bool
	regions   region.Names
	watch     files.Watch
	markdown  bool

	// These are set by Run.
	changed, differs, rehearses bool
	input                       []byte // standard input, which each region reads again
}

func (a *applier) Flags(fs *flag.FlagSet) {
	a.following.Flags(fs)
	fs.Lookup("detach").Usage = "Return once everything is registered."
	setFlags(fs, &a.options)
	a.file.Register(fs)
	a.keep.register(fs)
	a.regions.Flag(fs)
	a.watch.Flags(fs)
	fs.Func("plan", "Change nothing unless the plan still has this `digest`, which steppe plan has printed.", func(digest string) error {
		if digest == "" { // a variable of a pipeline that is not set
			return errors.New("the digest is empty")
		}
		a.options.Digest = digest
		return nil
	})
	fs.BoolVar(&a.options.DryRun, "dry-run", false, "Show the difference, and change nothing.")
	fs.BoolVar(&a.json, "json", false, "Print the report, the steps and any problems as JSON.")
	fs.StringVar(&a.options.Reason, "reason", "", "A `text` for the list of releases.")
	fs.Bool("f", false, base.Unlisted) // kubectl's: the file that follows is an ordinary argument
	fs.BoolVar(&a.yes, "yes", false, "Prune without asking at a terminal.")
}

// setFlags adds the options that plan and apply share.
func setFlags(fs *flag.FlagSet, options *apply.Options) {
	conversionFlags(fs, options)
	fs.Lookup("force").
		Usage += " It also allows these things: taking over the objects of another set (except when applying a Compose project), " +
		"replacing or removing containers whose data is not in a volume, letting a job go on without the data of a volume, " +
		"and, with -prune, removing jobs that may belong to another project."
	fs.StringVar(&options.Set, "set", "", "The set's `name`. Default: that of the set block, the Compose project, or the first argument's directory.")
	fs.BoolVar(&options.Prune, "prune", false, "Remove the set's members that the files do not have.")
	fs.BoolVar(&options.Reset, "reset", false, "Drop what commands have set for the apps that have no app block.")
}

func (a *applier) Run(ctx context.Context, o *base.IO, args []string) error {
	register, err := a.keep.request()
	watches, misfit := a.watch.Chosen(args)
	if err := cmp.Or(err, misfit); err != nil {
		return err
	}
	if watches {
		return a.watch.Connect(ctx, o, a.options.Set, a.options.Prune, a.detach, a.json)
	}
	a.options.Files, a.options.Register = a.file.options, *register
	o.AwaitAgent(ctx)
	if slices.Contains(args, "-") {
		if a.input, err = io.ReadAll(io.LimitReader(o.In, convert.MaxSourceBytes+1)); err != nil { // reading it again refuses the size
			return err
		}
	}
	if a.regions != nil {
		return a.spread(ctx, o, nil, args)
	}
	text := *o
	if a.json || a.markdown {
		text.Out = o.Err // keep standard output free for the result
	}
	set := apply.NewSet(a.session(&text), a.options)
	b, err := set.Read(ctx, args)
	var block *model.Multiregion
	if err == nil {
		block, err = b.Multiregion()
	}
	if block != nil {
		return a.spread(ctx, o, block, args)
	}
	if err == nil {
		err = a.carryOut(ctx, &text, set, b)
	}
	if begun := set.Begun(); err == nil && begun != nil && begun.Unfinished {
		err = a.finish(ctx, &text, args)
	}
	if a.json {
		o.Answer(set.Result(err))
	} else if a.markdown {
		o.Print("%s", files.Markdown(o, set.Result(err)))
	}
	if begun := set.Begun(); err == nil && begun != nil && len(begun.Unmet) > 0 {
		return &base.Exit{Code: base.ExitError, Text: "The files are applied, but for this:\n" + strings.Join(seq.Map(begun.Unmet, base.Clean), "\n")}
	}
	return err
}

// finish applies the files once more, for the settings that have waited for the first release of their app.
func (a *applier) finish(ctx context.Context, o *base.IO, paths []string) error {
	if a.detach {
		o.Say("Some settings wait for the first release of their app. Apply the files again after that.")
		return nil
	}
	o.Say("\nNow the settings that have waited for a first release:")
	a.options.Digest = ""
	set := apply.NewSet(a.session(o), a.options)
	b, err := set.Read(ctx, paths)
	if err != nil {
		return err
	}
	return a.carryOut(ctx, o, set, b)
}

func (a *applier) session(o *base.IO) *apply.Session {
	s := session(o)
	if a.input != nil {
		s.Input = bytes.NewReader(a.input)
	}
	return s
}

func (a *applier) carryOut(ctx context.Context, o *base.IO, set *apply.Set, b *apply.Bundle) error {
	if err := report(o, b, a.options.Force); err != nil {
		return err
	}
	steps, err := set.Plan(ctx)
	if err != nil {
		return err
	}
	a.show(o, steps)
	if lines := files.EffectLines(o, set.Effects()); len(lines) > 0 {
		o.Print("\nWhat follows:\n  %s\n", strings.Join(seq.Map(lines, base.Clean), "\n  "))
	}
	if a.options.DryRun || a.rehearses {
		a.conclude(o, set)
		return nil
	}
	if !a.agreed(ctx, o, steps) {
		return &base.Exit{Code: base.ExitError, Text: apply.NothingChanged}
	}
	if err := set.CarryOut(ctx); err != nil {
		return err
	}
	a.conclude(o, set)
	if a.detach {
		return nil
	}
	if begun := set.Begun(); begun != nil {
		if err := a.awaitGoals(ctx, o, begun); err != nil {
			return err
		}
	}
	// A first release is followed job by job, which says more about a start, unless a job waits for its release command.
	release, guarded := set.Release()
	if release != nil && (guarded && release.Serving > 0 || release.Status != apps.Starting) {
		if err := follow.Release(ctx, o, release); err != nil {
			return err
		}
		steps = seq.Select(steps, func(s *apply.Step) bool { return !waitsForRelease(s) && s.Verb != apply.VerbUpdate })
	}
	err = a.follow(ctx, o, steps)
	if err == nil || release == nil {
		return err
	}
	switch now := present(ctx, o, release); {
	case now.Unplaced:
		o.Say("v%d has failed: %s", now.Number, base.Clean(now.Failure))
	case guarded && now.Status == apps.Starting && isTaskFailure(err):
		o.Say("\nv%d goes on, because a service may crash until those that it depends on have started.", now.Number)
		if err := follow.Release(ctx, o, now); err != nil {
			return err
		}
		return a.follow(ctx, o, steps)
	}
	return err
}

// present returns a release as it is now, or an empty one.
func present(ctx context.Context, o *base.IO, begun *apps.Release) *apps.Release {
	all, _, _ := o.Client.Apps().Releases(ctx, begun.App, &api.Query{Namespace: begun.Namespace}) // the command has failed anyway
	return cmp.Or(seq.Find(slices.Values(all), func(r *apps.Release) bool { return r.Number == begun.Number }), &apps.Release{})
}

func isTaskFailure(err error) bool {
	exit, ok := errors.AsType[*base.Exit](err)
	return ok && exit.Code == base.ExitError
}

func waitsForRelease(s *apply.Step) bool {
	return s.Registered != nil && s.Registered.EvalID == "" && !s.Job.IsTemplate()
}

var stepColors = map[apply.Verb]string{apply.VerbCreate: base.Green, apply.VerbStart: base.Green, apply.VerbUpdate: base.Yellow, apply.VerbRemove: base.Red}

func (a *applier) show(o *base.IO, steps []*apply.Step) {
	for _, s := range steps {
		if isOnlyCounted(s) {
			continue
		}
		a.differs = a.differs || s.Verb == apply.VerbDiffers
		word := fmt.Sprintf("%-10s", s.Verb)
		if color, changes := stepColors[s.Verb]; changes {
			word = o.Paint(color, word)
			a.changed = true
		}
		o.Print("%s %s", word, base.Clean(s.What))
		if !a.options.DryRun && s.Verb != apply.VerbDiffers {
			continue
		}
		for line := range strings.Lines(s.Diff) {
			o.Print("    %s", base.Clean(strings.TrimSpace(line)))
		}
		if s.JobDiff != nil {
			o.Print("    %s", strings.ReplaceAll(strings.TrimSpace(diffText(o, s.JobDiff, false)), "\n", "\n    "))
		}
		if s.Plan != nil {
			note(func(format string, args ...any) { o.Print("    "+format, args...) }, s.Plan.Note)
		}
	}
	unchanged := seq.Select(steps, isOnlyCounted)
	if joining := seq.Select(unchanged, func(s *apply.Step) bool { return s.Joins }); len(joining) > 0 {
		names := seq.Abridge(seq.Map(joining, func(s *apply.Step) string { return base.Clean(s.What) }), 10)
		o.Print("%-10s %s: as members of the set, -prune may remove them", "adopt", strings.Join(names, ", "))
	}
	if len(unchanged) > 0 {
		o.Print("%-10s %s", apply.VerbUnchanged, english.Plural(len(unchanged), "object", ""))
	}
}

// isOnlyCounted is true of the unchanged objects of blocks, of which a cluster has too many to list.
func isOnlyCounted(s *apply.Step) bool { return s.OfMany && s.Verb == apply.VerbUnchanged }

// conclude says so if nothing has changed. Only the leader knows whether a tag has moved, so that must follow the write.
func (a *applier) conclude(o *base.IO, set *apply.Set) {
	release, _ := set.Release()
	switch {
	case a.changed && a.options.Forecast && a.regions == nil:
		o.Say("Nothing was changed. To make just these changes, give steppe apply the same options and: -plan %s", set.Digest())
	case a.changed && a.options.DryRun:
		o.Say("Nothing was changed: this is a dry run.")
	case a.changed || release != nil:
	case a.differs:
		o.Say("Nothing to change in the set %q, but not all is as its files say.", set.Name())
	case a.options.DryRun && set.FollowsTags():
		o.Say("Nothing to change in the set %q, unless the tag of an image has moved.", set.Name())
	default:
		o.Say("Nothing to change in the set %q.", set.Name())
	}
}

// agreed asks for confirmation before anything is removed, if stdin is a terminal.
func (a *applier) agreed(ctx context.Context, o *base.IO, steps []*apply.Step) bool {
	in := base.Terminal(o.In)
	if a.yes || in == nil || !slices.ContainsFunc(steps, func(s *apply.Step) bool { return s.Verb == apply.VerbRemove }) {
		return true
	}
	return confirm(ctx, o, bufio.NewReader(in), "Go on, and remove these?")
}

// follow follows the jobs that changed, and returns the first failure.
func (a *applier) follow(ctx context.Context, o *base.IO, steps []*apply.Step) error {
	var first error
	for _, s := range steps {
		switch {
		case s.Registered == nil || ctx.Err() != nil:
		case s.Job.IsTemplate():
			registered(o, s.Job)
		default:
			o.Client = s.Client
			if first == nil && len(apply.Needs(s.Job)) > 0 {
				awaitPlacement(ctx, o, s.Job)
			}
			err := a.end(ctx, o, s.Registered, s.Job.ID, s.Job.Namespace)
			if exit := new(base.Exit); err != nil && first != nil && (!errors.As(err, &exit) || exit.Text != "") {
				o.Say("%v", err)
			}
			first = cmp.Or(first, err)
		}
	}
	return first
}

// awaitPlacement gives the servers a moment to see that a job's dependencies are met.
func awaitPlacement(ctx context.Context, o *base.IO, job *model.Job) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	changes := base.Watch(o, api.Query{Namespace: job.Namespace}, func(ctx context.Context, q *api.Query) ([]*model.AllocListStub, api.Meta, error) {
		return o.Client.Jobs().Allocations(ctx, job.ID, false, q)
	})
	// Following the job reports any error.
	_, _ = changes.Until(ctx, func(allocs []*model.AllocListStub) bool { return slices.ContainsFunc(allocs, standing.Live) })
}

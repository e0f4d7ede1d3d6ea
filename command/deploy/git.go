package deploy

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
)

// The commands for the repositories of apps, and for their previews.
var (
	GitList = &base.Command{
		Name: "git list", Synopsis: "List the apps and the files that follow repositories",
		Long: "Shows the newest commit of each branch, and why it waits or has failed. " +
			"steppe deploy REPOSITORY adds an app, and steppe apply -watch files, as NAME.set.",
		Example: "steppe git list", New: base.WithData(listSources),
	}
	GitStatus = &base.Command{
		Name: "git status", Synopsis: "Show the repository, commit and deploy key of an app or a watch", Args: "APP", MinArgs: 1, MaxArgs: 1,
		Long: "The last deployed commit stays the same after a rollback: steppe releases shows what is live. " +
			"For a watch, it lists what differs from that commit.",
		Example: "steppe git status shop", New: base.WithData(showSource),
	}
	GitLogs = &base.Command{
		Name: "git logs", Synopsis: "Print the log of the newest commit, until it ends", Args: "APP [BRANCH]", MinArgs: 1, MaxArgs: 2,
		Long:    "With a branch, it is the log of that preview. The command fails unless the commit is deployed.",
		Example: "steppe git logs shop\nsteppe git logs shop fix-cart", New: base.Plain(sourceLogs),
	}
	GitSync = &base.Command{
		Name: "git sync", Synopsis: "Deploy the head of the branch now", Args: "APP [BRANCH]", MinArgs: 1, MaxArgs: 2,
		Long:    "Use it after a failure or a rollback, or instead of waiting for the next check. With a branch, it deploys that preview.",
		Example: "steppe git sync shop", New: func() base.Runner { return &syncer{} },
	}
	GitDelete = &base.Command{
		Name: "git delete", Synopsis: "Stop watching an app's repository", Args: "APP", MinArgs: 1, MaxArgs: 1,
		Long:    "The app runs on. Its deploy key, its token and its previews are deleted, and steppe undo does not bring them back.",
		Example: "steppe git delete shop", New: base.Plain(deleteSource),
	}
	PreviewList = &base.Command{
		Name: "preview list", Synopsis: "List the previews of branches",
		Long:    "Shows the URL and the namespace of each. steppe deploy REPOSITORY -watch BRANCH -previews turns them on.",
		Example: "steppe preview list", New: base.WithData(listPreviews),
	}
	PreviewDelete = &base.Command{
		Name: "preview delete", Synopsis: "Delete a preview with its data", Args: "APP BRANCH", MinArgs: 2, MaxArgs: 2,
		Long:    "That frees its place. The branch gets a new preview with its next commit.",
		Example: "steppe preview delete shop fix-cart", New: base.Plain(deleteSource),
	}
)

func short(commit string) string { return base.Dash(fmt.Sprintf("%.7s", commit)) }

func listSources(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	all, _, err := o.Client.Git().List(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	o.TableOr("No repositories", []string{"App", "Repository", "Branch", "Watched", "Commit", "Status", "Note"}, base.Rows(all, func(s *repos.Source) []string {
		b := s.Main
		return []string{o.Name(s.Namespace, s.App), s.Repository, base.Dash(b.Name), base.YesNo(s.Watch),
			short(b.Commit), b.Status, cmp.Or(s.Problem, b.Reason, driftNote(s), "-")}
	}))
	return nil
}

func driftNote(s *repos.Source) string {
	if s.Files == nil || len(s.Files.Drift) == 0 {
		return ""
	}
	return english.Plural(len(s.Files.Drift)+s.Files.MoreDrift, "object differs", "objects differ")
}

// findSource returns the repository of an app, or else the watch of that name.
func findSource(ctx context.Context, o *base.IO, name string) (*repos.Source, error) {
	s, _, err := o.Client.Git().Get(ctx, name, nil)
	if model.CodeOf(err) == model.CodeNotFound {
		if watch, _, err := o.Client.Git().Get(ctx, name+repos.FilesSuffix, nil); err == nil {
			return watch, nil
		}
	}
	return s, err
}

// sourceName returns the full name of a source. A token that may not read it has to give that.
func sourceName(ctx context.Context, o *base.IO, name string) string {
	if s, err := findSource(ctx, o, name); err == nil {
		return s.App
	}
	return name
}

func showSource(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	s, err := findSource(ctx, o, args[0])
	if err != nil {
		return err
	}
	if done, err := o.Data(data, s); done {
		return err
	}
	b := s.Main
	fields := []string{
		"Repository", s.Repository, "Branch", base.Dash(b.Name), "Directory", cmp.Or(s.Dir, "."), "Watched", base.YesNo(s.Watch),
		"Connected by", base.Dash(s.Author), "Problem", base.Dash(s.Problem), "Commit", short(b.Commit), "Seen", base.Ago(b.SeenTime),
		"Status", strings.TrimSuffix(b.Status+": "+b.Reason, ": "), "Last deployed", short(b.Deployed),
	}
	if f := s.Files; f != nil {
		fields = append(fields, "Subject", base.Dash(f.Subject), "Author", base.Dash(f.Author), "Set", base.Dash(f.SetName),
			"Whole cluster", base.YesNo(f.WholeCluster), "Prunes", base.YesNo(s.Prune), "Heals", base.YesNo(f.Heal))
	} else {
		fields = append(fields, "Previews", fmt.Sprintf("%d of at most %d", len(s.Previews), s.MaxPreviews), "Preview data", base.YesNo(s.CopyData),
			"Public previews", base.YesNo(s.PublicPreviews), "Rehearsals", base.YesNo(s.Rehearse != nil))
	}
	o.Fields(append(fields, "Deploy key", base.Dash(s.DeployKey), "Host key", base.Dash(s.HostKey))...)
	if driftNote(s) != "" {
		o.Print("\nDiffers from the commit:\n  %s", strings.Join(seq.Map(s.Files.DriftLines(), base.Clean), "\n  "))
		o.Say("Change the files to match, or take these back with steppe git sync %s", s.App)
		if !s.Files.Heal {
			o.Say("That leaves the settings of apps without an app block: write one, or take them back by command.")
		}
	}
	switch b.Status {
	case repos.Failed:
		o.Say("See its log with steppe git logs %s, and try it again with steppe git sync %[1]s", s.App)
	case repos.Held:
		o.Say("To go on: %s", follow.Approval(s))
	}
	return nil
}

func sourceLogs(ctx context.Context, o *base.IO, args []string) error {
	s, err := findSource(ctx, o, args[0])
	if err != nil {
		return err
	}
	var unread error
	err = follow.CommitLog(ctx, o, s, append(args, "")[1], o.Out, func(err error) { unread = err })
	return errors.Join(err, unread)
}

type syncer struct {
	detach, json bool
	approve      string
}

func (c *syncer) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.detach, "detach", false, "Return once the commit is known.")
	fs.StringVar(&c.approve, "approve", "", "Let this `commit` of a watch go on, which waits for a person because of what it removes.")
	fs.BoolVar(&c.json, "json", false, "Print the repository's state as JSON.")
}

func (c *syncer) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	var s *repos.Source
	name, branch := sourceName(ctx, o, args[0]), append(args, "")[1]
	if c.approve != "" {
		s, err = o.Client.Git().Approve(ctx, name, c.approve)
	} else {
		s, err = o.Client.Git().Sync(ctx, name, branch)
	}
	if err != nil {
		return err
	}
	if !c.detach {
		err = follow.Commit(ctx, o, s, branch)
	}
	return printURLs(o, c.json, s, s.Branch(branch), err)
}

func deleteSource(ctx context.Context, o *base.IO, args []string) error {
	branch := append(args, "")[1]
	if len(args) > 1 && branch == "" {
		return model.Errorf(model.CodeInvalid, "the name of the branch is empty")
	}
	name := sourceName(ctx, o, args[0])
	if err := o.Client.Git().Delete(ctx, name, branch); err != nil {
		return err
	}
	switch {
	case branch != "":
		o.Say("The preview of %s is being deleted.", base.Clean(branch))
	case strings.HasSuffix(name, repos.FilesSuffix):
		o.Say("The repository is no longer watched. What it has applied stays.")
	default:
		o.Say("%s runs on without its repository. Any previews are being deleted.", name)
	}
	return nil
}

func listPreviews(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	type preview struct {
		App string
		repos.Branch
	}
	sources, _, err := o.Client.Git().List(ctx, nil)
	if err != nil {
		return err
	}
	all := []preview{}
	for _, s := range sources {
		sayLeftOut(o, s)
		for _, b := range s.Previews {
			all = append(all, preview{o.Name(s.Namespace, s.App), b})
		}
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	o.TableOr("No previews", []string{"App", "Branch", "URL", "Commit", "Status", "Namespace", "Note"}, base.Rows(all, func(p preview) []string {
		return []string{p.App, p.Name, base.Dash(strings.Join(p.URLs, " ")), short(p.Commit), p.Status, p.Namespace, base.Dash(p.Reason)}
	}))
	return nil
}

func sayLeftOut(o *base.IO, s *repos.Source) {
	if s.LeftOut > 0 {
		o.Say("Branches of %s without a preview: %d. While one of its %d places is free, a push gives them one, and so does: steppe git sync %[1]s BRANCH",
			s.App, s.LeftOut, s.MaxPreviews)
	}
}

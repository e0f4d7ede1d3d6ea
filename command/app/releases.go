package app

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Releases is "releases".
var Releases = &base.Command{
	Name: "releases", Synopsis: "List an app's releases", Args: "APP [N]", MinArgs: 1, MaxArgs: 2,
	Long: "A release is an app's jobs, image digests and variables at one point. " +
		"With a number, the command shows that release's images and steps, and why it failed.",
	Example: "steppe releases shop\nsteppe releases shop 3",
	New:     func() base.Runner { return &releaseList{} },
}

type releaseList struct{ data base.DataOptions }

func (l *releaseList) Flags(fs *flag.FlagSet) { l.data.DataFlags(fs) }

func (l *releaseList) Run(ctx context.Context, o *base.IO, args []string) error {
	number, err := releaseNumber(args[1:])
	if err != nil {
		return err
	}
	list, _, err := o.Client.Apps().Releases(ctx, args[0], nil)
	if err != nil {
		return err
	}
	list = seq.Select(list, func(r *apps.Release) bool { return number == 0 || r.Number == number })
	if len(list) == 0 && number != 0 {
		return model.Errorf(model.CodeNotFound, "%q has no release v%d (any more): see steppe releases %[1]s", args[0], number)
	}
	if done, err := o.Data(l.data, list); done {
		return err
	}
	o.TableOr("No release yet.", []string{"Release", "Status", "Reason", "Author", "Created"}, base.Rows(list, func(r *apps.Release) []string {
		return []string{fmt.Sprint("v", r.Number), string(r.Status), base.Dash(r.Reason), base.Dash(r.Author), base.Ago(r.CreateTime)}
	}))
	for _, r := range seq.Select(list, func(r *apps.Release) bool { return r.Status == apps.Live && r.WatchedUntil != 0 }) {
		o.Say("v%d is still watched, and is taken back if it crashes or its server errors jump.", r.Number)
	}
	if number != 0 {
		showRelease(ctx, o, list[0])
	}
	return nil
}

func showRelease(ctx context.Context, o *base.IO, r *apps.Release) {
	o.Title("Jobs")
	o.TableOr("", []string{"Job", "Version", "Images"}, base.Rows(r.Parts, func(p apps.Part) []string {
		names := seq.Map(seq.SortedKeys(p.Images), func(name string) string { return strings.TrimSpace(fmt.Sprintf("%s %.19s", name, p.Images[name])) })
		return []string{p.Job, fmt.Sprint(p.Version), base.Dash(strings.Join(names, ", "))}
	}))
	lines := r.Steps
	if r.Failure != "" {
		lines = append(lines, string(r.Status)+": "+r.Failure)
	}
	lines = append(lines, outcome.Output(ctx, o.Client, r)...)
	if len(r.Dropped) > 0 {
		lines = append(lines, "dropped with it: "+strings.Join(r.Dropped, ", "))
	}
	if r.FailedAlloc != "" {
		lines = append(lines, "its output: steppe logs "+base.ShortID(r.FailedAlloc, false))
	}
	if len(lines) > 0 {
		o.Title("Steps")
	}
	for _, line := range lines {
		fmt.Fprintln(o.Out, base.Clean(line))
	}
}

// releaseNumber reads an optional argument such as 3 or v3. It returns 0 if there is none.
func releaseNumber(args []string) (int, error) {
	if len(args) == 0 {
		return 0, nil
	}
	number, err := strconv.Atoi(strings.TrimPrefix(strings.ToLower(args[0]), "v"))
	if err != nil || number < 1 {
		return 0, model.Errorf(model.CodeInvalid, "%q is not a release: give its number, such as 3 or v3", args[0])
	}
	return number, nil
}

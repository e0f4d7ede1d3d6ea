// Package region implements the region commands, and takes the commands about jobs and apps through several regions.
package region

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/regions"
)

// patience is how long a region may take to answer a question before it counts as unreachable.
const patience = 8 * time.Second

// Commands returns the commands of this package.
func Commands() []*base.Command {
	return []*base.Command{listCommand, statusCommand, followCommand, unfollowCommand}
}

var listCommand = &base.Command{
	Name: "region list", Synopsis: "List the federated regions",
	Long:    "Asks each region for its version, and from which region it copies namespaces and access control.",
	Example: "steppe region list",
	New:     func() base.Runner { return &list{} },
}

type list struct{ base.DataOptions }

func (l *list) Flags(fs *flag.FlagSet) { l.DataFlags(fs) }

func (l *list) Run(ctx context.Context, o *base.IO, _ []string) error {
	names, err := o.Client.WithRegion("").Cluster().Regions(ctx)
	if err != nil {
		return err
	}
	all := inEach(ctx, o, names, func(ctx context.Context, client *api.Client) *regions.Status {
		s, err := client.Regions().Status(ctx, "")
		if err != nil {
			return &regions.Status{Name: client.Config().Region, Problem: explain(err).Error()}
		}
		return s
	})
	if done, err := o.Data(l.DataOptions, all); done {
		return err
	}
	o.Table([]string{"Region", "Version", "Follows", "Checked", "Problem"}, base.Rows(all, func(s *regions.Status) []string {
		r := cmp.Or(s.Replication, &regions.Replication{})
		return []string{s.Name, base.Dash(s.Version), base.Dash(r.Source), checked(r), base.Dash(cmp.Or(r.Paused, s.Problem))}
	}))
	return nil
}

// inEach asks all regions at once.
func inEach[T any](ctx context.Context, o *base.IO, names []string, ask func(context.Context, *api.Client) T) []T {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	out := make([]T, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { out[i] = ask(ctx, o.Client.WithRegion(name)) })
	}
	all.Wait()
	return out
}

// explain rewords the errors of asking a region for its status.
func explain(err error) error {
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return model.Errorf(model.CodeUnavailable, "it does not answer")
	case errtext.NoRegion.In(err):
		return model.Errorf(model.CodeInvalid, "no such region is known: see steppe region list")
	}
	return err
}

func checked(r *regions.Replication) string {
	if r.CheckedAt == 0 {
		return "-"
	}
	return base.Ago(r.CheckedAt)
}

var statusCommand = &base.Command{
	Name: "region status", Synopsis: "Show what a region copies from another",
	Long: "Shows the age of the region's copies, and the objects that are not copied because it has its own. " +
		"The exit code is 1 if copying fails or is paused.",
	Example: "steppe region status -region us",
	New:     func() base.Runner { return &status{} },
}

type status struct{ base.DataOptions }

func (s *status) Flags(fs *flag.FlagSet) { s.DataFlags(fs) }

func (s *status) Run(ctx context.Context, o *base.IO, _ []string) error {
	now, err := o.Client.Regions().Status(ctx, "")
	if err != nil {
		return err
	}
	return show(o, s.DataOptions, now)
}

func show(o *base.IO, data base.DataOptions, s *regions.Status) error {
	r := cmp.Or(s.Replication, &regions.Replication{})
	done, err := o.Data(data, s)
	if !done {
		fields := []string{"Region", s.Name, "Version", s.Version, "Follows", cmp.Or(r.Source, "no region")}
		if r.Source != "" {
			counts := seq.Map(seq.SortedKeys(s.Copies), func(kind string) string { return fmt.Sprintf("%s %d", kind, s.Copies[kind]) })
			fields = append(fields, "Checked", checked(r), "Copies", base.Dash(strings.Join(counts, ", ")))
		}
		o.Fields(fields...)
		line := func(text string) []string { return []string{text} }
		o.Section("Not Copied", nil, base.Rows(r.Skipped, line))
		o.Section("Lost by the Source, and Still Valid Here Until You Delete Them", nil, base.Rows(r.Kept, line))
	}
	if problem := cmp.Or(r.Paused, s.Problem); problem != "" && err == nil {
		return &base.Exit{Code: base.ExitError, Text: "The copies are not current: " + base.Clean(problem)}
	}
	return err
}

var followCommand = &base.Command{
	Name: "region follow", Synopsis: "Copy namespaces and access control from another region", Args: "REGION", MinArgs: 1, MaxArgs: 1,
	Long: "From now on, this region has read-only copies of REGION's namespaces, policies, roles and global tokens. So REGION's operators can act here. " +
		"The region keeps its own objects, also those with the same names, which the command lists.\n" +
		"Run it again to go on after REGION was restored or replaced. Copies that it no longer has are kept.",
	Example: "steppe region follow -region us eu",
	New:     func() base.Runner { return &follower{} },
}

var unfollowCommand = &base.Command{
	Name: "region unfollow", Synopsis: "Stop copying from another region",
	Long:    "The copies stay and can be changed, so their tokens keep working until you delete them here. Other regions can then follow this one.",
	Example: "steppe region unfollow -region us",
	New:     followCommand.Without("replace"),
}

type follower struct {
	base.DataOptions
	request regions.Follow
}

func (f *follower) Flags(fs *flag.FlagSet) {
	f.DataFlags(fs)
	fs.BoolVar(&f.request.Replace, "replace", false, "Replace this region's own namespaces and policies that have the names of REGION's.")
}

func (f *follower) Run(ctx context.Context, o *base.IO, args []string) error {
	if f.request.Source = strings.Join(args, ""); len(args) > 0 && f.request.Source == "" {
		return model.Errorf(model.CodeInvalid, "name the region to follow")
	}
	now, err := o.Client.Regions().Follow(ctx, f.request)
	if err != nil {
		return err
	}
	return show(o, f.DataOptions, now)
}

package app

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/when"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
)

// ForkCommands returns "fork" and the commands below it.
func ForkCommands() []*base.Command { return []*base.Command{fork, forkList, forkDelete} }

var fork = &base.Command{
	Name: "fork", Synopsis: "Run a private copy of an app, as it is or as it was", Args: "APP", MinArgs: 1, MaxArgs: 1,
	Long: "The copy has the release, the databases and the volumes of one moment, from the backups. It has a namespace of its own, and a URL that " +
		"only teammates can open. It reaches neither production nor the internet, runs no cron jobs, and has random values in place of secrets. " +
		"It counts against the quota, sleeps when nobody uses it, and is deleted after a day.",
	Example: "steppe fork shop\nsteppe fork shop -at 'tue 03:00'\nsteppe fork shop -name invoices -ttl 72h -with-secret RAILS_MASTER_KEY",
	New:     func() base.Runner { return &forking{} }, StopsSlowly: true,
}

type forking struct {
	request      repos.ForkRequest
	access       base.ForkAccess
	detach, json bool
}

func (c *forking) Flags(fs *flag.FlagSet) {
	fs.Func("at", "The `time` whose code and data it gets, such as 90m, 'tue 03:00' or '2026-12-01 03:00'. Default: now.", func(text string) error {
		at, err := when.Parse(text, time.Now())
		c.request.At = max(at.UnixNano(), 1)
		return err
	})
	fs.StringVar(&c.request.Name, "name", "", "The fork's `name`, which is part of its URL. Default: a number.")
	fs.DurationVar(&c.request.TTL, "ttl", repos.DefaultForkTTL, "How long it stays, as a `duration` of up to 720h.")
	c.access.Flags(fs)
	fs.BoolVar(&c.detach, "detach", false, "Return once the fork has begun.")
	fs.BoolVar(&c.json, "json", false, "Print the fork as JSON.")
}

func (c *forking) Run(ctx context.Context, o *base.IO, args []string) error {
	c.request.ForkAccess = c.access.Value()
	out, err := o.Client.Forks().Create(ctx, args[0], &c.request, nil)
	if err != nil {
		return err
	}
	if err := follow.Operation(ctx, o, out.Operation, c.detach); err != nil {
		return err
	}
	f, err := readFork(ctx, o.Client, out.Fork.App, out.Fork.Name)
	switch {
	case err != nil:
		return err
	case f == nil:
		return fmt.Errorf("the fork %s has been deleted meanwhile", out.Fork.Name)
	case c.json:
		return o.PrintJSON(f)
	}
	o.Say("Other commands reach it with -namespace %s. It is deleted in %s, or with: steppe fork delete %s %s",
		f.Namespace, timeLeft(f), base.InNamespace(f.Parent, base.Clean(f.App)), f.Name)
	for _, url := range f.URLs {
		o.Print("%s", base.Clean(url))
	}
	if len(f.URLs) == 0 {
		o.Say("It has no URL, because the app has no domain. To reach one of its ports, see steppe alloc port-forward -help")
	}
	return nil
}

// readFork returns nil if there is no such fork.
func readFork(ctx context.Context, client *api.Client, app, name string) (*repos.Fork, error) {
	all, _, err := client.Forks().List(ctx, app, nil)
	return seq.Find(slices.Values(all), func(f *repos.Fork) bool { return f.Name == name }), err
}

func localTime(at int64) string { return time.Unix(0, at).Format(time.DateTime) }

func timeLeft(f *repos.Fork) string {
	return standing.Age(max(time.Until(time.Unix(0, f.ExpireTime)), 0).Round(time.Minute))
}

var forkList = &base.Command{
	Name: "fork list", Synopsis: "List the forks of an app, or of all", Args: "[APP]", MaxArgs: 1,
	Long:    "Shows for each fork the moment whose data it has, its release, when it is deleted, and its URL.",
	Example: "steppe fork list\nsteppe fork list shop",
	New:     base.WithData(listForks),
}

func listForks(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	all, _, err := o.Client.Forks().List(ctx, append(args, "")[0], nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	o.TableOr("No forks. To make one: steppe fork APP", []string{"App", "Name", "Status", "Data Of", "Release", "Expires In", "Namespace", "URL"},
		base.Rows(all, func(f *repos.Fork) []string {
			return []string{
				f.App, f.Name, f.Status, f.DataText(localTime), fmt.Sprint("v", f.Release), timeLeft(f), f.Namespace,
				strings.Join(f.URLs, " "),
			}
		}))
	return nil
}

var forkDelete = &base.Command{
	Name: "fork delete", Synopsis: "Delete a fork with its data", Args: "APP NAME", MinArgs: 2, MaxArgs: 2,
	Long:    "Its jobs, databases, volumes and namespace are erased, and do not go to the trash. The app itself is not touched.",
	Example: "steppe fork delete shop 1",
	New:     func() base.Runner { return &forkDeleting{} },
}

type forkDeleting struct{ detach bool }

func (c *forkDeleting) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&c.detach, "detach", false, "Return once the deletion has begun.")
}

func (c *forkDeleting) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := o.Client.Forks().Delete(ctx, args[0], args[1], nil); err != nil {
		return err
	}
	looks := poll.Every(200*time.Millisecond, func(ctx context.Context) (*repos.Fork, error) { return readFork(ctx, o.Client, args[0], args[1]) })
	looks.Timeout = time.Minute
	f, err := looks.Until(ctx, func(f *repos.Fork) bool { return f == nil || f.Status != repos.ForkDeleting || c.detach })
	switch {
	case err != nil:
		return err
	case f != nil && f.Status == repos.ForkDeleting:
		o.Say("The fork %s is being deleted. That ends when its instances have stopped: see steppe fork list", base.Clean(args[1]))
	default:
		o.Say("The fork %s is deleted.", base.Clean(args[1]))
	}
	return nil
}

// Package db has the commands for the databases of apps. The servers make their jobs, and shells, dumps and restores run the
// engine's own programs in its container.
package db

import (
	"cmp"
	"context"
	"flag"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/model/apps"
)

// Commands lists the commands of this package.
func Commands() []*base.Command {
	return []*base.Command{
		create, remove, addExtension, listExtensions, attach, detach, list, shell, dump, restore, verify, switchOver, upgrade, reopen, importing, password,
	}
}

var create = &base.Command{
	Name: "db create", Synopsis: "Start a database, and give an app its URL", Args: "postgres|mariadb|valkey", MinArgs: 1, MaxArgs: 1,
	Long: "The database is an ordinary job with a volume and a generated password. It publishes no port, and only its apps may connect to it. " +
		"The app is released with the URL once the database is healthy. Deleting the app keeps the database; " +
		"steppe db delete moves it to the trash.",
	Example: "steppe db create postgres -for shop\nsteppe db create postgres -name search -image pgvector/pgvector:pg17",
	New:     func() base.Runner { return &creating{} },

	WarnsOfRisks: true,
}

const (
	variableUsage = "The `name` of the variable for the URL, which replaces one that the app has. Default: DATABASE_URL, or REDIS_URL for valkey."
	partsUsage    = "Also give the parts of the URL, as PGHOST, MYSQL_HOST or REDIS_HOST and their like."
	forceUsage    = "Replace the app's instances even if they have data in no named volume."
	detachUsage   = "Do not wait for the database or the app's release."
)

type creating struct {
	request apps.NewDatabase
	memory  string
	size    string
	detach  bool
}

func (c *creating) Flags(fs *flag.FlagSet) {
	fs.StringVar(&c.request.For, "for", "", "The `app`, or APP/SERVICE, that gets the database's URL.")
	fs.StringVar(&c.request.Variable, "variable", "", variableUsage)
	fs.BoolVar(&c.request.Parts, "parts", false, partsUsage)
	fs.StringVar(&c.request.Name, "name", "", "The database's `name`. Default: APP-db, or APP-cache for valkey.")
	fs.StringVar(&c.request.Version, "version", "", "The engine's major `version`. Default: that of -image, else 17, 11.4 or 8.")
	fs.StringVar(&c.request.Image, "image", "", "An `image` that works like the engine's official one, such as one with extensions.")
	fs.StringVar(&c.memory, "memory", "", "The `amount` of memory. Default: 512m, or 256m for valkey.")
	fs.StringVar(&c.size, "size", "", "The `amount` to which the volume is limited, such as 10g. Default: no limit, unless a quota demands one.")
	fs.BoolVar(&c.request.Replica, "replica", false, "Keep a second PostgreSQL server on another machine, which has every commit and takes over.")
	fs.BoolVar(&c.request.Force, "force", false, forceUsage)
	fs.BoolVar(&c.detach, "detach", false, detachUsage)
}

func (c *creating) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	c.request.Engine = args[0]
	if c.memory != "" {
		if c.request.MemoryMB, err = apply.Megabytes("-memory", c.memory); err != nil {
			return err
		}
	}
	if c.size != "" {
		if c.request.SizeMB, err = apply.Megabytes("-size", c.size); err != nil {
			return err
		}
	}
	out, err := o.Client.Apps().CreateDatabase(ctx, &c.request, nil)
	if err != nil {
		return err
	}
	d := &out.Database
	o.Result("Databases", d)
	o.Say("%s is %s %s, with its data in the volume %s.", d.Name, d.Engine, d.Version, d.Volume)
	defer func() { warn(o, d) }() // last, where it is read
	if !c.detach {
		if err := follow.Job(ctx, o, d.Name, d.Namespace, out.EvalID, false); err != nil {
			return err
		}
	}
	if err := follow.Change(ctx, o, &out.Result, c.detach); err != nil {
		o.Say("The database stays. To try again: steppe db attach %s %s", here(o, d.Name), base.Clean(c.request.For))
		return err
	}
	if c.request.Replica && !c.detach {
		now, err := awaitReplica(ctx, o, d.Name)
		d = cmp.Or(now, d)
		return err
	}
	return nil
}

// here returns the arguments of a suggested command for the namespace in which this one runs.
func here(o *base.IO, arguments string) string {
	return base.InNamespace(o.Client.Config().Namespace, arguments)
}

func warn(o *base.IO, d *apps.Database) {
	for _, text := range d.Warnings {
		o.Say("%s %s: %s", o.Paint(base.Red, "Warning:"), base.Clean(d.Name), base.Clean(text))
	}
}

var attach = &base.Command{
	Name: "db attach", Synopsis: "Give an app access to a database", Args: "DB APP", MinArgs: 2, MaxArgs: 2,
	Long:    "The app's main service, and its others with the same image, get the URL as a secret and may connect. The app's release command runs first.",
	Example: "steppe db attach shop-db admin\nsteppe db attach -variable SHOP_URL shop-db reports/worker",
	New:     func() base.Runner { return &attaching{} },
}

var detach = &base.Command{
	Name: "db detach", Synopsis: "Take an app's access to a database away", Args: "DB APP", MinArgs: 2, MaxArgs: 2,
	Long:    "The app's connections are cut at once, and it is released without the URL. The data stays.",
	Example: "steppe db detach shop-db admin",
	New:     func() base.Runner { return &attaching{request: apps.Attachment{Detach: true}} },
}

type attaching struct {
	request apps.Attachment
	noWait  bool
}

func (a *attaching) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&a.request.Force, "force", false, forceUsage)
	fs.BoolVar(&a.noWait, "detach", false, detachUsage)
	if !a.request.Detach {
		fs.StringVar(&a.request.Variable, "variable", "", variableUsage)
		fs.BoolVar(&a.request.Parts, "parts", false, partsUsage)
	}
}

func (a *attaching) Run(ctx context.Context, o *base.IO, args []string) error {
	a.request.For = args[1]
	out, err := o.Client.Apps().AttachDatabase(ctx, args[0], &a.request, nil)
	if err != nil {
		return err
	}
	o.Result("Databases", out.Database)
	if out.Release == nil && !out.Stored {
		o.Say("The app's variables need no change. The database's policy now matches them.")
	}
	err = follow.Change(ctx, o, &out.Result, a.noWait)
	if err != nil && a.request.Detach {
		o.Say("The app can no longer connect. To let it in again: steppe db attach %s %s", here(o, args[0]), base.Clean(args[1]))
	}
	return err
}

var list = &base.Command{
	Name: "db list", Synopsis: "List databases, their apps, and what puts their data at risk",
	Long: "Lists the jobs that steppe db create has made, with the nodes of their primaries and replicas, and the times to which they can be restored. " +
		"It says what they lack, such as a backup or a network policy.",
	Example: "steppe db list",
	New:     base.WithCheck(listDatabases),
}

func listDatabases(ctx context.Context, o *base.IO, _ []string, data base.DataOptions) error {
	all, _, err := o.Client.Apps().Databases(ctx, nil)
	if err != nil {
		return err
	}
	for _, d := range all {
		for _, warning := range d.Warnings {
			o.NoteTrouble(d.Name + ": " + warning)
		}
	}
	if done, err := o.Data(data, all); done {
		return err
	}
	rows := base.Rows(all, func(d *apps.Database) []string {
		return []string{o.Name(d.Namespace, d.Name), d.Engine, d.Version, d.Volume, base.Dash(strings.Join(d.Apps, ", ")),
			replicaColumn(d.Replication), windowColumn(d.Windows)}
	})
	o.TableOr("No databases. To start one: steppe db create postgres -for APP",
		[]string{"Name", "Engine", "Version", "Volume", "Apps", "Replica", "Restorable"}, rows)
	for _, d := range all {
		sayChecked(o, d)
		warn(o, d)
	}
	return nil
}

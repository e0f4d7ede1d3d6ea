package db

import (
	"cmp"
	"context"
	"flag"
	"net/url"
	"os"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/transfer"
)

var upgrade = &base.Command{
	Name: "db upgrade", Synopsis: "Move a PostgreSQL database and its apps to a newer version", Args: "DB", MinArgs: 1, MaxArgs: 1, StopsSlowly: true,
	Long: "Makes a new database, closes the present one, copies and compares the data, and restarts the apps with the new URL. " +
		"They can neither read nor write during the copy. The old database is kept, closed and stopped. " +
		"After a failure or Ctrl-C before the apps are switched, it serves again.",
	Example: "steppe db upgrade shop-db -version 18\nsteppe db upgrade search -image pgvector/pgvector:pg18",
	New:     func() base.Runner { return &upgrading{} },
}

// planned has the flags of a command that shows its plan first.
type planned struct{ yes, dryRun, detach bool }

func (p *planned) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&p.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&p.dryRun, "dry-run", false, "Only show the plan.")
	fs.BoolVar(&p.detach, "detach", false, "Return at once. steppe operation status shows the progress.")
}

// run shows the plan of a request, asks, and follows its operation.
func (p *planned) run(ctx context.Context, o *base.IO, request func(dryRun bool) (*transfer.Plan, error), describe func(*transfer.Plan)) error {
	plan, err := request(true)
	if err != nil {
		return err
	}
	describe(plan)
	for _, text := range plan.Warnings {
		o.Say("%s %s", o.Paint(base.Red, "Warning:"), base.Clean(text))
	}
	if p.dryRun {
		o.Result("Plans", plan)
		return nil
	}
	if !p.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	if plan, err = request(false); err != nil {
		return err
	}
	return follow.Operation(ctx, o, plan.Operation, p.detach)
}

const pauseIsAGuess = "Steppe cannot tell for how long: the size suggests about %v, and many indexes or slow disks make it longer."

type upgrading struct {
	planned
	request transfer.Upgrade
}

func (u *upgrading) Flags(fs *flag.FlagSet) {
	u.planned.Flags(fs)
	fs.StringVar(&u.request.Version, "version", "", "The new major `version`. Default: that of -image.")
	fs.StringVar(&u.request.Image, "image", "", "An `image` that works like the official one, such as one with extensions.")
	fs.StringVar(&u.request.Name, "name", "", "The new database's `name`. Default: the present one with the version, as in shop-db18.")
}

func (u *upgrading) Run(ctx context.Context, o *base.IO, args []string) error {
	request := func(dryRun bool) (*transfer.Plan, error) {
		u.request.DryRun = dryRun
		return o.Client.Apps().UpgradeDatabase(ctx, args[0], u.request, nil)
	}
	return u.run(ctx, o, request, func(p *transfer.Plan) {
		old := base.Clean(args[0])
		o.Say("This copies %s (PostgreSQL %s, %s) into the new database %s (PostgreSQL %s, %s).",
			old, p.FromVersion, base.Bytes(p.Bytes), p.Name, p.Version, p.Image)
		o.Say("During the copy, nothing can read or write %s. "+pauseIsAGuess, old, p.Pause)
		o.Say("These apps then restart with the new URL: %s. Any other client needs the host %s.",
			base.Clean(cmp.Or(strings.Join(p.Apps, ", "), "none")), p.Name)
		o.Say("%s is kept, closed and stopped.", old)
	})
}

// sourceVariable has the URL of an import, unless that is an argument.
const sourceVariable = "STEPPE_IMPORT_URL"

var importing = &base.Command{
	Name: "db import", Synopsis: "Copy another server's PostgreSQL database into one of Steppe's", Args: "DB [URL]", MinArgs: 1, MaxArgs: 2, StopsSlowly: true,
	Long: "The database's container dumps the source, and loads it beside the present data, which it replaces only if the copy matches. " +
		"Steppe cannot stop the source, so first stop whatever writes to it. To keep the password off the command line, leave out URL: " +
		"it is then read from " + sourceVariable + ", or else from standard input.",
	Example: "steppe db import shop-db\nheroku config:get DATABASE_URL | steppe db import -yes shop-db\n" +
		"steppe db import -exclude-schema vault -exclude-extension supabase_vault shop-db",
	New: func() base.Runner { return &importer{} },
}

type importer struct {
	exclude transfer.Exclusion
	planned
	request transfer.Import
}

func (i *importer) Flags(fs *flag.FlagSet) {
	i.planned.Flags(fs)
	fs.BoolVar(&i.request.AsOwner, "as-owner", false, "Let the apps own the tables although they have row-level security, which spares an owner.")
	fs.Var((*base.Strings)(&i.exclude.Schemas), "exclude-schema", "Leave out this `schema`, such as one of the source's provider. May be repeated.")
	fs.Var((*base.Strings)(&i.exclude.Extensions), "exclude-extension", "Leave out this `extension`. It needs PostgreSQL 17 in DB. May be repeated.")
}

func (i *importer) Run(ctx context.Context, o *base.IO, args []string) (err error) {
	if len(i.exclude.Schemas)+len(i.exclude.Extensions) > 0 {
		i.request.Exclude = &i.exclude
	}
	if i.request.URL, err = i.source(ctx, o, args); err != nil {
		return err
	}
	request := func(dryRun bool) (*transfer.Plan, error) {
		i.request.DryRun = dryRun
		return o.Client.Apps().ImportDatabase(ctx, args[0], i.request, nil)
	}
	return i.run(ctx, o, request, func(p *transfer.Plan) {
		o.Say("This copies %s (PostgreSQL %s, %s) into %s (PostgreSQL %s), whose present data is set aside.",
			sourceName(i.request.URL), p.FromVersion, base.Bytes(p.Bytes), p.Name, p.Version)
		o.Say("Steppe cannot stop the source. Stop whatever writes to it: a write during the copy fails the import, and a later one is not copied.")
		o.Say("So writes must stop for the whole copy. "+pauseIsAGuess, p.Pause)
	})
}

// sourceName describes the database of a URL, without the password.
func sourceName(text string) string {
	u, err := url.Parse(strings.TrimSpace(text))
	if err != nil {
		return "the source"
	}
	return base.Clean("the database " + cmp.Or(strings.TrimPrefix(u.Path, "/"), u.User.Username()) + " of " + u.Host)
}

func (i *importer) source(ctx context.Context, o *base.IO, args []string) (string, error) {
	switch tty := base.Terminal(o.In); {
	case strings.Contains(args[0], "://"): // the audit would record it as a name
		return "", model.Errorf(model.CodeInvalid, "first name the database that gets the data: steppe db import DB URL")
	case len(args) > 1 && args[1] != "-":
		return args[1], nil
	case len(args) == 1 && os.Getenv(sourceVariable) != "":
		return os.Getenv(sourceVariable), nil
	case tty != nil:
		return o.AskSecret(ctx, tty, "The source's URL: ")
	case !i.yes && !i.dryRun:
		return "", model.Errorf(model.CodeInvalid, "with the URL on standard input, the command cannot ask: give -dry-run to see the plan, and then -yes")
	}
	return o.ReadLine(ctx)
}

var reopen = &base.Command{
	Name: "db reopen", Synopsis: "Start and open a database that an upgrade has closed", Args: "DB", MinArgs: 1, MaxArgs: 1, StopsSlowly: true,
	Long:    "The database has the data from before its upgrade, and nothing that was written to the new one. No app is attached to it again.",
	Example: "steppe db reopen shop-db",
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		op, err := o.Client.Apps().ReopenDatabase(ctx, args[0], nil)
		if err != nil {
			return err
		}
		return follow.Operation(ctx, o, op, false)
	}),
}

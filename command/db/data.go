package db

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/alloc"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/dbscripts"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// instance is the running container of a database.
type instance struct {
	dbscripts.Scripts
	o             *base.IO
	allocID, task string
	// user and database are those of the apps.
	user, database string
}

// find takes no prefix of a name, because a restore must not hit another database.
func find(ctx context.Context, o *base.IO, name string) (*instance, error) {
	job, _, err := o.Client.Jobs().Get(ctx, name, nil)
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return nil, err
	}
	engine, known := dbscripts.Engines[cmp.Or(job, &model.Job{}).Meta[apps.MetaDatabase]]
	if !known {
		return nil, model.Errorf(model.CodeNotFound, "no database is named %q: see steppe db list", name)
	}
	all, _, err := o.Client.Jobs().Allocations(ctx, name, false, nil)
	if err != nil {
		return nil, err
	}
	isPrimary := func(string) bool { return true }
	if apps.Replicated(job) {
		d, err := lookUp(ctx, o, name)
		if err != nil {
			return nil, err
		}
		isPrimary = func(id string) bool { return id == d.AllocID }
	}
	a := seq.Find(slices.Values(all), func(a *model.AllocListStub) bool {
		return a.ClientStatus == model.ClientRunning && a.DesiredStatus == model.DesiredRun && isPrimary(a.ID)
	})
	if a == nil {
		return nil, model.Errorf(model.CodeConflict, "%s is not running: see steppe explain %s", name, here(o, name))
	}
	i := &instance{Scripts: engine, o: o, allocID: a.ID, task: apps.MainTask(job.TaskGroups[0]).Name}
	i.user, i.database = apps.LoginOf(job)
	return i, nil
}

func (i *instance) command(script string, args ...string) api.Exec {
	return api.Exec{Task: i.task, Command: i.Command(i.user, i.database, script, args...)}
}

// run runs a script, and fails unless that reports its success.
func (i *instance) run(ctx context.Context, in io.Reader, out io.Writer, script string, args ...string) error {
	return i.runWith(ctx, in, out, i.o.Err, script, args...)
}

func (i *instance) runWith(ctx context.Context, in io.Reader, out, errOut io.Writer, script string, args ...string) error {
	x := i.command(script, args...)
	x.Stdin, x.Stdout, x.Stderr = in, out, errOut
	code, err := i.o.Client.Allocations().Exec(ctx, i.allocID, x)
	if err == nil && code != 0 {
		return fmt.Errorf("exit code %d", code)
	}
	return err
}

// failure does not wrap err, because a command that ends with a broken pipe counts as a success.
func failure(ctx context.Context, what string, err error) error {
	return cmp.Or(ctx.Err(), fmt.Errorf("%s: %s", what, err.Error()))
}

var shell = &base.Command{
	Name: "db shell", Synopsis: "Open a database's own client", Args: "DB [ARG...]", MinArgs: 1, MaxArgs: -1,
	Long:    "Runs psql, mariadb or valkey-cli in the database's container, logged in as its apps are. Put the client's options after --.",
	Example: "steppe db shell shop-db\nsteppe db shell shop-db -- -c 'select count(*) from orders'",
	New:     func() base.Runner { return &shelling{} },
}

type shelling struct{ admin bool }

func (s *shelling) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&s.admin, "admin", false, "Log in as the superuser.")
}

func (s *shelling) Run(ctx context.Context, o *base.IO, args []string) error {
	i, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	script := i.Shell
	if s.admin {
		script = i.AdminShell
	}
	return alloc.Attach(ctx, o, i.allocID, i.command(script, args[1:]...))
}

var dump = &base.Command{
	Name: "db dump", Synopsis: "Save a database's content in a file", Args: "DB [FILE]", MinArgs: 1, MaxArgs: 2,
	Long: "Writes a consistent dump of the apps' database while it serves: pg_dump's custom format, MariaDB's SQL, or Valkey's RDB. " +
		"It names the server's other databases and roles, which -all includes. " +
		"FILE is written or replaced only if the dump is complete. Without it, the dump goes to standard output.",
	Example: "steppe db dump shop-db shop.dump\nsteppe db dump -all shop-db | steppe db restore -yes staging-db",
	New:     func() base.Runner { return &dumping{} },
}

type dumping struct{ all, round bool }

func (d *dumping) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&d.all, "all", false, "Also save the server's other databases, and its roles with their passwords' hashes. PostgreSQL's dump is then SQL.")
	fs.BoolVar(&d.round, "round", false, "Let MariaDB round the values of FLOAT columns to six digits. Without it, a dump that would change one is refused.")
}

// WriteDump writes a dump for an export. It returns what that lacks of the database.
func WriteDump(ctx context.Context, o *base.IO, name string, round bool, w io.Writer) (lacks []string, err error) {
	i, err := find(ctx, o, name)
	if err != nil {
		return nil, err
	}
	var said strings.Builder
	script := i.Dump
	if i.ExportsAll {
		script = i.DumpAll
	}
	err = i.runWith(ctx, nil, w, &said, script, strconv.FormatBool(round))
	for line := range strings.Lines(said.String()) {
		if what, isLack := strings.CutPrefix(line, "The dump lacks "); isLack {
			what, _, _ = strings.Cut(what, ". steppe db dump -all")
			lacks = append(lacks, what)
		} else {
			o.Say("%s", base.Clean(strings.TrimSpace(line)))
		}
	}
	return lacks, err
}

func fileOf(args []string) string {
	if len(args) < 2 || args[1] == "-" {
		return ""
	}
	return args[1]
}

func (d *dumping) Run(ctx context.Context, o *base.IO, args []string) error {
	path := fileOf(args)
	if path == "" && base.Terminal(o.Out) != nil {
		return model.Errorf(model.CodeInvalid, "a dump is not for a terminal: name a file, as in steppe db dump %s %s.dump", here(o, args[0]), args[0])
	}
	i, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	script, round := i.Dump, strconv.FormatBool(d.round)
	if d.all {
		script = i.DumpAll
	}
	if path == "" {
		if err := i.run(ctx, nil, o.Out, script, round); err != nil {
			return failure(ctx, "the dump failed, and its output is incomplete", err)
		}
		return nil
	}
	if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
		return model.Errorf(model.CodeInvalid, "%s is not a regular file: leave it out, and redirect standard output", path)
	}
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".partial-")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	if err = i.run(ctx, nil, f, script, round); err == nil {
		err = f.Sync()
	}
	if err := cmp.Or(err, f.Close()); err != nil {
		return failure(ctx, "the dump failed, and "+path+" was not written", err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	o.Say("%s is saved in %s.", args[0], path)
	return nil
}

package db

import (
	"bufio"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/rand"
	"errors"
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
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// instance is the running container of a database.
type instance struct {
	scripts
	o             *base.IO
	allocID, task string
}

// find takes no prefix of a name, because a restore must not hit another database.
func find(ctx context.Context, o *base.IO, name string) (*instance, error) {
	job, _, err := o.Client.Jobs().Get(ctx, name, nil)
	if err != nil && model.CodeOf(err) != model.CodeNotFound {
		return nil, err
	}
	engine, known := engines[cmp.Or(job, &model.Job{}).Meta[apps.MetaDatabase]]
	if !known {
		return nil, model.Errorf(model.CodeNotFound, "no database is named %q: see steppe db list", name)
	}
	all, _, err := o.Client.Jobs().Allocations(ctx, name, false, nil)
	if err != nil {
		return nil, err
	}
	a := seq.Find(slices.Values(all), func(a *model.AllocListStub) bool {
		return a.ClientStatus == model.ClientRunning && a.DesiredStatus == model.DesiredRun
	})
	if a == nil {
		return nil, model.Errorf(model.CodeConflict, "%s is not running: see steppe explain %s", name, here(o, name))
	}
	return &instance{scripts: engine, o: o, allocID: a.ID, task: apps.MainTask(job.TaskGroups[0]).Name}, nil
}

func (i *instance) command(script string, args ...string) api.Exec {
	return api.Exec{Task: i.task, Command: append([]string{"/bin/sh", "-c", prelude + i.login + "\n" + script, "sh"}, args...)}
}

// run runs a script, and fails unless that reports its success.
func (i *instance) run(ctx context.Context, in io.Reader, out io.Writer, script string, args ...string) error {
	x := i.command(script, args...)
	x.Stdin, x.Stdout, x.Stderr = in, out, i.o.Err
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
	New: base.Plain(func(ctx context.Context, o *base.IO, args []string) error {
		i, err := find(ctx, o, args[0])
		if err != nil {
			return err
		}
		return alloc.Attach(ctx, o, i.allocID, i.command(i.shell, args[1:]...))
	}),
}

var dump = &base.Command{
	Name: "db dump", Synopsis: "Save a database's content in a file", Args: "DB [FILE]", MinArgs: 1, MaxArgs: 2,
	Long: "Writes a consistent dump while the database serves: pg_dump's custom format, MariaDB's SQL, or Valkey's RDB. " +
		"FILE is written or replaced only if the dump is complete. Without it, the dump goes to standard output.",
	Example: "steppe db dump shop-db shop.dump\nsteppe db dump shop-db | steppe db restore -yes staging-db",
	New:     base.Plain(runDump),
}

func fileOf(args []string) string {
	if len(args) < 2 || args[1] == "-" {
		return ""
	}
	return args[1]
}

func runDump(ctx context.Context, o *base.IO, args []string) error {
	path := fileOf(args)
	if path == "" && base.Terminal(o.Out) != nil {
		return model.Errorf(model.CodeInvalid, "a dump is not for a terminal: name a file, as in steppe db dump %s %s.dump", here(o, args[0]), args[0])
	}
	i, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	if path == "" {
		if err := i.run(ctx, nil, o.Out, i.dump); err != nil {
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
	if err := cmp.Or(i.run(ctx, nil, f, i.dump), f.Sync(), f.Close()); err != nil {
		return failure(ctx, "the dump failed, and "+path+" was not written", err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return err
	}
	o.Say("%s is saved in %s.", args[0], path)
	return nil
}

var restore = &base.Command{
	Name: "db restore", Synopsis: "Replace a database's content with a dump", Args: "DB [FILE]", MinArgs: 1, MaxArgs: 2,
	Long: "Reads a dump of steppe db dump or of the engine's own program, also one compressed with gzip, from FILE or standard input. " +
		"It is copied to the database's node and checked before anything changes. To go back to a backup instead, use steppe job restore.",
	Example: "steppe db restore shop-db shop.dump",
	New:     func() base.Runner { return &restoring{} },
}

type restoring struct{ yes bool }

func (r *restoring) Flags(fs *flag.FlagSet) { fs.BoolVar(&r.yes, "yes", false, "Do not ask.") }

func (r *restoring) Run(ctx context.Context, o *base.IO, args []string) error {
	i, err := find(ctx, o, args[0])
	if err != nil {
		return err
	}
	in := o.In
	if path := fileOf(args); path != "" {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		in = f
	} else if !r.yes || base.Terminal(in) != nil {
		return model.Errorf(model.CodeInvalid, "this replaces all data in %s: name the dump's file, or give -yes and pass it on standard input", args[0])
	}
	if !r.yes {
		o.Say("This replaces all data in %s.", args[0])
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	remote := "/tmp/restore-" + rand.Text()
	defer func() { _ = i.run(context.WithoutCancel(ctx), nil, nil, `rm -f "$1" "$1".*`, remote) }() // else it goes with the container
	if err := i.upload(ctx, in, remote); err != nil {
		return failure(ctx, "the dump could not be copied, and nothing was changed", err)
	}
	if err := i.run(ctx, nil, nil, i.restore, remote); err != nil {
		return failure(ctx, "the restore failed", err)
	}
	o.Say("%s is restored.", args[0])
	return nil
}

// upload copies a dump into the container. It compares sizes, because a command's input ends alike after an error.
func (i *instance) upload(ctx context.Context, in io.Reader, remote string) (err error) {
	buffered := bufio.NewReader(in)
	in = buffered
	if magic, _ := buffered.Peek(2); string(magic) == "\x1f\x8b" {
		if in, err = gzip.NewReader(buffered); err != nil {
			return err
		}
	}
	source := &counter{Reader: in, ended: make(chan error, 1)}
	var size strings.Builder
	if err := i.run(ctx, source, &size, `cat >"$1"; wc -c <"$1"`, remote); err != nil {
		return err
	}
	select {
	case err = <-source.ended:
	default:
		return io.ErrUnexpectedEOF
	}
	if !errors.Is(err, io.EOF) {
		return err
	}
	if arrived := strings.TrimSpace(size.String()); arrived != strconv.FormatInt(source.bytes, 10) {
		return fmt.Errorf("%s of %d bytes have arrived", arrived, source.bytes)
	}
	return nil
}

// counter counts what is read, and reports the error that ends it.
type counter struct {
	io.Reader
	bytes int64
	ended chan error
}

func (c *counter) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	c.bytes += int64(n)
	if err != nil {
		c.ended <- err
	}
	return n, err
}

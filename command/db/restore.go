package db

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// uploadAttempts is how often a file is sent, if a leader or the database's node fails meanwhile.
const uploadAttempts = 10

var restore = &base.Command{
	Name: "db restore", Synopsis: "Restore a database from a dump, or to an instant", Args: "DB [FILE]", MinArgs: 1, MaxArgs: 2, StopsSlowly: true,
	Long: "Reads a dump of steppe db dump or of the engine's own program, also one compressed with gzip, from FILE or standard input. " +
		"It is loaded beside the present data, and takes its place only if that succeeds. The earlier data is set aside. " +
		"Ctrl-C cancels.\n\nWith -at, it makes a new PostgreSQL database with the data of that instant, from the backups and their log. " +
		"For a backup of another engine, use steppe job restore.",
	Example: "steppe db restore shop-db -at '2026-12-29 11:59:30' -name shop-noon\nsteppe db restore shop-db shop.dump\nsteppe db restore -undo shop-db",
	New:     func() base.Runner { return &restoring{} },
}

type restoring struct {
	yes, detach, undo, all, discard, asOwner bool
	past                                     apps.TimeRestore
}

func (r *restoring) Flags(fs *flag.FlagSet) {
	r.timeFlags(fs)
	fs.BoolVar(&r.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&r.detach, "detach", false, "Return once the dump is uploaded, or the restore has begun.")
	fs.BoolVar(&r.undo, "undo", false, "Bring back the data from before the last restore, and set the present data aside.")
	fs.BoolVar(&r.discard, "discard", false, "Remove the data that restores have set aside.")
	fs.BoolVar(&r.all, "all", false, "With -undo, let MariaDB's accounts and other databases go back too.")
	fs.BoolVar(&r.asOwner, "as-owner", false,
		"Let the apps own the tables of another server's dump although they have row-level security, which spares an owner.")
}

func (r *restoring) Run(ctx context.Context, o *base.IO, args []string) error {
	name, path := args[0], fileOf(args)
	if r.past != (apps.TimeRestore{}) {
		return r.toInstant(ctx, o, args)
	}
	if r.all && !r.undo || r.asOwner && (r.undo || r.discard) {
		return model.Errorf(model.CodeInvalid, "-all goes only with -undo, and -as-owner only with a dump")
	}
	if r.undo || r.discard {
		return r.earlier(ctx, o, args)
	}
	in, size := o.In, int64(0)
	if path != "" {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		info, err := f.Stat()
		if err != nil {
			return err
		}
		if info.IsDir() {
			return model.Errorf(model.CodeInvalid, "%s is a directory. If pg_dump has made it: pg_restore --create --file=- %[1]s | steppe db restore -yes %s",
				path, here(o, name))
		}
		in = f
		if info.Mode().IsRegular() {
			size = info.Size()
		}
	} else if !r.yes || base.Terminal(in) != nil {
		return model.Errorf(model.CodeInvalid, "this replaces all data in %s: name the dump's file, or give -yes and pass it on standard input", name)
	}
	if err := r.confirm(ctx, o, "This replaces all data in %s, and sets that aside.", name); err != nil {
		return err
	}
	op, err := o.Client.Apps().RestoreDatabase(ctx, "", name, api.DumpOptions{Size: size, AsOwner: r.asOwner})
	if err != nil {
		return err
	}
	if err := upload(ctx, o, op, &source{Reader: in, failed: make(chan error, 1)}, size > 0); err != nil && ctx.Err() == nil {
		return abandon(ctx, o, op, err)
	}
	return follow.Operation(ctx, o, op, r.detach && ctx.Err() == nil)
}

func (r *restoring) confirm(ctx context.Context, o *base.IO, format, name string) error {
	if r.yes {
		return nil
	}
	o.Say(format, name)
	return o.Confirm(ctx)
}

// earlier brings back or removes the data that is set aside.
func (r *restoring) earlier(ctx context.Context, o *base.IO, args []string) error {
	if len(args) > 1 || r.undo && r.discard {
		return model.Errorf(model.CodeInvalid, "give only one of a file, -undo and -discard")
	}
	start := func(ctx context.Context, namespace, name string) (*operation.Operation, error) {
		return o.Client.Apps().UndoRestore(ctx, namespace, name, r.all)
	}
	question := "This gives %s the data and the accounts' settings from before its last restore, and sets the present data aside."
	if r.discard {
		start, question = o.Client.Apps().DiscardEarlier, "This erases the data that restores of %s have set aside."
	}
	if err := r.confirm(ctx, o, question, args[0]); err != nil {
		return err
	}
	op, err := start(ctx, "", args[0])
	if err != nil {
		return err
	}
	return follow.Operation(ctx, o, op, r.detach)
}

// source tells a failure to read a dump from one to send it.
type source struct {
	io.Reader
	failed chan error
}

// Read implements io.Reader.
func (s *source) Read(p []byte) (int, error) {
	n, err := s.Reader.Read(p)
	if err != nil && !errors.Is(err, io.EOF) && len(s.failed) == 0 {
		s.failed <- err
	}
	return n, err
}

// upload sends a dump. A file is sent again after an interruption.
func upload(ctx context.Context, o *base.IO, op *operation.Operation, dump *source, isFile bool) error {
	file, _ := dump.Reader.(io.ReaderAt)
	again := func(err error) bool { return isFile && retry.Transient(err) }
	return retry.Policy{First: time.Second, Max: 2 * time.Second, Attempts: uploadAttempts, If: again}.Do(ctx, func() error {
		if isFile {
			dump = &source{Reader: io.NewSectionReader(file, 0, 1<<62), failed: dump.failed}
		}
		sent := make(chan error, 1)
		// This goroutine may be blocked in a read of standard input, which nothing interrupts, so the command cannot wait for it.
		go func(dump io.Reader) { sent <- o.Client.Apps().UploadDump(ctx, op, dump) }(dump)
		select {
		case err := <-sent:
			return err
		case err := <-dump.failed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// abandon ends a restore whose upload has failed, and returns the best reason. When the leader refuses a dump, the connection may break
// before that answer is read.
func abandon(ctx context.Context, o *base.IO, op *operation.Operation, cause error) error {
	if code := model.CodeOf(cause); code != model.CodeInvalid && code != model.CodeConflict { // the operation does not end by itself
		now, err := o.Client.Operations().Cancel(ctx, op, false)
		if err == nil && now.Cancelled {
			_ = follow.WatchOperation(ctx, o, now) // it only says that it was cancelled
			return failure(ctx, "the dump could not be uploaded, and nothing was changed", cause)
		}
		if err != nil && model.CodeOf(err) != model.CodeConflict { // perhaps only the upload's answer was lost
			return failure(ctx, "the upload was not confirmed, and the restore could not be cancelled. If the whole dump has arrived, "+
				"it replaces the data. See steppe operation status "+here(o, op.ID), cause)
		}
	}
	return follow.Operation(ctx, o, op, false)
}

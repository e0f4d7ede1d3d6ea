package app

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/db"
	"github.com/steppe-project/steppe/command/volume"
	"github.com/steppe-project/steppe/engine/build/remote"
	"github.com/steppe-project/steppe/engine/export"
	"github.com/steppe-project/steppe/model"
)

var exportCommand = &base.Command{
	Name: "app export", Synopsis: "Write an app as a Compose project, with its variables, images and data", Args: "APP [DIR]", MinArgs: 1, MaxArgs: 2,
	Long: "docker compose up runs the project, and so does steppe deploy on another cluster. The command names what Compose cannot express. " +
		"DIR must be new, and is APP-export by default. It holds the app's secrets, so only you may read it.",
	Example: "steppe app export shop\nsteppe app export -no-data shop ~/shop-compose",
	New:     func() base.Runner { return &exporting{} }, StopsSlowly: true, // it removes what it has written, with the secrets
}

type exporting struct{ noData, round bool }

func (e *exporting) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&e.noData, "no-data", false, "Leave out the contents of databases and volumes.")
	fs.BoolVar(&e.round, "round", false, "Let MariaDB round the values of FLOAT columns, as with db dump.")
}

func (e *exporting) Run(ctx context.Context, o *base.IO, args []string) error {
	if _, err := remote.Open(".", ""); err == nil && len(args) == 1 {
		return model.Errorf(model.CodeInvalid, "this directory has code, whose next build would take in the export with its secrets: "+
			"name a directory outside of it, as in steppe app export %s ../%[1]s-export", args[0])
	}
	options := export.Options{App: args[0], Dir: append(args, filepath.Base(args[0])+"-export")[1]}
	options.Say = func(format string, args ...any) { o.Say("%s", base.Clean(fmt.Sprintf(format, args...))) }
	if !e.noData {
		options.Dump = func(ctx context.Context, name string, w io.Writer) ([]string, error) {
			return db.WriteDump(ctx, o, name, e.round, w)
		}
		options.Archive = func(ctx context.Context, name string, w io.Writer) error { return volume.WriteArchive(ctx, o, name, w) }
	}
	if !signal.Ignored(syscall.SIGHUP) { // a closed terminal must not leave half of an export, with its secrets
		var stop func()
		ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
		defer stop()
	}
	leftOut, err := export.Write(ctx, o.Client, options)
	if err != nil {
		var flat error = model.Errorf(model.CodeOf(err), "%v", err)
		return cmp.Or(ctx.Err(), flat) // not wrapped, because a broken pipe would count as a success
	}
	for _, text := range leftOut {
		o.Say("Warning: the project lacks %s.", base.Clean(text))
	}
	o.Say("Wrote %s, which holds the app's secrets. To run it there: docker compose up -d, or on another cluster steppe deploy", options.Dir)
	return nil
}

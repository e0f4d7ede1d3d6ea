package app

import (
	"context"
	"io"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/engine/outcome"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

var filesCommand = &base.Command{
	Name: "app files", Synopsis: "List or download what an app has written outside of its volumes", Args: "APP [ID [DIRECTORY]]", MinArgs: 1, MaxArgs: 3,
	Long: "When an instance ends, its node keeps those files for a week. steppe set APP -volume DIRECTORY moves them into a volume. " +
		"With an ID from the list, this writes the files of that instance to standard output, as a tar archive.",
	Example: "steppe app files shop\nsteppe app files shop k3v7q2xa | tar -x\n" +
		"steppe app files shop k3v7q2xa /app/data | steppe volume import -yes shop.app-data",
	New: base.WithData(showFiles),
}

func showFiles(ctx context.Context, o *base.IO, args []string, data base.DataOptions) error {
	if len(args) > 1 {
		return downloadFiles(ctx, o, args[0], args[1], append(args, "")[2])
	}
	written, err := o.Client.Apps().Written(ctx, args[0], nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(data, written); done {
		return err
	}
	var rows [][]string
	for _, l := range written.Layers {
		for _, f := range l.Folders {
			rows = append(rows, []string{base.Dash(l.ID), l.JobID, base.ShortID(l.AllocID, false), l.NodeName, f.Path, outcome.Size(f), whereabouts(l, f)})
		}
	}
	if len(rows) > 0 {
		o.Table([]string{"ID", "Job", "Instance", "Node", "Folder", "Size", "Status"}, rows)
	}
	if len(written.Silent) > 0 {
		return model.Errorf(model.CodeUnavailable, "the list lacks the files on %s: see steppe node list", strings.Join(written.Silent, ", "))
	}
	if len(rows) == 0 {
		o.Say("It has written no files outside of its volumes.")
	}
	return nil
}

func whereabouts(l *apps.Layer, f apps.Folder) string {
	switch {
	case l.ID == "" && f.Volume:
		return "in use, as a VOLUME of the image"
	case l.ID == "":
		return "in use"
	case l.Erased != "":
		return "erased, because " + l.Erased
	case slices.ContainsFunc(l.Left, func(name string) bool { return subpath.Below(name, f.Path) }):
		return "partly brought back " + base.Ago(l.TakeTime)
	case l.IsTaken(f.Path):
		return "brought back " + base.Ago(l.TakeTime)
	}
	return "moved to the trash " + base.Ago(l.EndTime)
}

func downloadFiles(ctx context.Context, o *base.IO, app, id, dir string) error {
	if base.Terminal(o.Out) != nil {
		return model.Errorf(model.CodeInvalid, "the archive is not for a terminal: add > files.tar")
	}
	archive, err := o.Client.Apps().ExportWritten(ctx, app, id, dir, nil)
	if err != nil {
		return err
	}
	defer archive.Close()
	if _, err := io.Copy(o.Out, archive); err != nil {
		return model.Errorf(model.CodeConflict, "the download broke off, and the archive is incomplete: %w", err)
	}
	return nil
}

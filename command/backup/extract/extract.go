// Package extract implements "backup extract", which reads backups without a running cluster.
package extract

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Command is "backup extract".
var Command = &base.Command{
	Name: "backup extract", Synopsis: "List backups, or restore their files, without a cluster", Args: "ADDRESS [VOLUME DIR]",
	MinArgs: 1, MaxArgs: 3, Offline: true,
	Long: `Needs only the address and the key, and writes nothing there. A bucket's credentials come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
With the address alone, it lists the backups. With a volume, it restores that into DIR, which must be new or empty. ` +
		`Name the volume as NAME, NAMESPACE/NAME, or by at least 8 characters of its id. Run it as root to get the owners of the files back. ` +
		`Restoring needs Linux.
If the backup is damaged, it restores all the rest, names the affected files, and exits with 1.`,
	Example: "steppe backup extract s3://backups/prod\nsteppe backup extract s3://backups/prod pgdata ./pgdata -at 2026-12-26\n" +
		"steppe backup extract /mnt/backups uploads ./found -path avatars/17.png\nsteppe backup extract /mnt/backups -state ./state",
	New: func() base.Runner { return &extract{} },
}

type extract struct {
	source source.Options
	at     source.Moment
	data   base.DataOptions
	path   string
	state  bool
}

func (x *extract) Flags(fs *flag.FlagSet) {
	x.source.Flags(fs)
	x.at.Flag(fs)
	x.data.DataFlags(fs)
	fs.StringVar(&x.path, "path", "", "Restore only this `file` or directory of the volume. It keeps its path below DIR.")
	fs.BoolVar(&x.state, "state", false, "Restore the cluster's snapshot and keys instead of a volume: ADDRESS -state DIR.")
}

func (x *extract) check(args []string) error {
	switch {
	case x.state && len(args) != 2:
		return model.Errorf(model.CodeInvalid, "-state takes an address and a directory, and no volume")
	case !x.state && len(args) == 2:
		return model.Errorf(model.CodeInvalid, "name the volume and the directory to restore it into: steppe backup extract ADDRESS VOLUME DIR")
	case len(args) == 1 && x.path != "":
		return model.Errorf(model.CodeInvalid, "-path needs a volume and a directory: steppe backup extract ADDRESS VOLUME DIR -path PATH")
	case len(args) > 1 && (x.data.JSON || x.data.Template != ""):
		return model.Errorf(model.CodeInvalid, "-json and -t are for the list of backups")
	}
	return nil
}

func (x *extract) Run(ctx context.Context, o *base.IO, args []string) error {
	if err := x.check(args); err != nil {
		return err
	}
	site, err := x.source.Open(ctx, o, args[0])
	if err != nil {
		return err
	}
	runs, err := site.Runs(ctx)
	if errors.Is(err, backup.ErrDamaged) {
		o.Say("Warning: some backups are left out: %s", strings.ReplaceAll(err.Error(), "\n", "; "))
	} else if err != nil {
		return err
	}
	switch {
	case len(args) == 1:
		return x.list(o, runs)
	case x.state:
		run, err := x.at.Run(runs)
		if err != nil {
			return err
		}
		return x.restore(ctx, o, site.Repository(backup.StateRepository), run.State, "the cluster's state and keys", args[1])
	}
	v, err := x.choose(runs, args[1])
	if err != nil {
		return err
	}
	return x.restore(ctx, o, site.Repository(backup.VolumeRepository(v.ID)), v.BackupID, "volume "+base.Clean(nameOf(v)), args[2])
}

func nameOf(v backup.RunVolume) string {
	if v.Namespace == model.DefaultNamespace {
		return v.Name
	}
	return v.Namespace + "/" + v.Name
}

func (x *extract) list(o *base.IO, runs []*backup.Run) error {
	admitted := []*backup.Run{}
	var rows [][]string
	for _, run := range runs {
		if !x.at.Admits(run.ID, run.Started) {
			continue
		}
		admitted = append(admitted, run)
		if run.State != "" {
			rows = append(rows, []string{run.ID, base.Time(time.Unix(0, run.Started)), "(state)", "-", "-", "-", "-"})
		}
		for _, v := range run.Volumes {
			row := []string{run.ID, "not backed up", nameOf(v), base.ShortID(v.ID, x.data.Verbose), v.NodeName, "-", "-"}
			if v.BackupID != "" {
				row[1], row[5], row[6] = base.Time(time.Unix(0, v.At)), fmt.Sprint(v.Files), base.Bytes(v.Size)
			}
			rows = append(rows, row)
		}
	}
	if done, err := o.Data(x.data, admitted); done {
		return err
	}
	o.TableOr("There is no backup"+x.at.String(), []string{"Backup", "Time", "Volume", "ID", "Node", "Files", "Size"}, rows)
	return nil
}

// choose returns the newest backup of a volume that matches -at. Successive volumes with the same name count as one.
func (x *extract) choose(runs []*backup.Run, name string) (backup.RunVolume, error) {
	other := func(v backup.RunVolume) bool {
		return v.Name != name && v.Namespace+"/"+v.Name != name && (len(name) < 8 || !strings.HasPrefix(v.ID, name))
	}
	known := map[string]bool{}
	latest := map[string]backup.RunVolume{} // by id
	var chosen *backup.RunVolume
	ambiguous := false
	for _, run := range runs {
		for _, v := range run.Volumes {
			known[nameOf(v)] = true
		}
		matches := slices.DeleteFunc(slices.Clone(run.Volumes), other)
		for _, v := range matches {
			latest[v.ID] = v
			// Also match by the start time of the backup run, because that is what steppe backup list shows. The volumes were
			// saved a little later.
			listed := x.at.Lists(run.Started) && (chosen == nil || !x.at.Lists(chosen.At))
			if v.BackupID != "" && (listed || x.at.Admits(run.ID, v.At)) {
				ambiguous = len(matches) > 1
				chosen = &v
			}
		}
	}
	var rows [][]string
	for _, id := range seq.SortedKeys(latest) {
		rows = append(rows, []string{id, latest[id].Namespace + "/" + latest[id].Name, latest[id].NodeName})
		ambiguous = ambiguous || chosen != nil && latest[id].Namespace != chosen.Namespace
	}
	switch {
	case ambiguous:
		return backup.RunVolume{}, base.Ambiguous("volume", name, rows)
	case chosen != nil:
		return *chosen, nil
	case len(latest) > 0:
		return backup.RunVolume{}, model.Errorf(model.CodeNotFound, "volume %q has no backup%s; steppe backup extract ADDRESS lists all backups", name, x.at)
	}
	hint := "steppe backup extract ADDRESS lists all backups"
	if near := base.Closest(name, seq.SortedKeys(known)); near != "" {
		hint = fmt.Sprintf("did you mean %q?", near)
	}
	return backup.RunVolume{}, model.Errorf(model.CodeNotFound, "no backup has a volume %q; %s", name, hint)
}

func (x *extract) restore(ctx context.Context, o *base.IO, repository *backup.Repository, id, what, dir string) error {
	restored, err := repository.Extract(ctx, id, dir, backup.RestoreOptions{Path: path.Clean("/" + x.path)[1:]})
	if restored == nil {
		return err
	}
	for _, warning := range restored.Warnings {
		o.Say("Warning: %s", base.Clean(warning))
	}
	var damage *backup.Damage
	if !errors.As(err, &damage) {
		o.Say("Restored %s as of %s into %s: %d files, %s", what, base.Time(time.Unix(0, restored.At)), dir, restored.Files, base.Bytes(restored.Size))
		return nil
	}
	for _, file := range damage.Files {
		o.Say("Damaged: %q", file)
	}
	for _, file := range damage.Gaps {
		o.Say("Lost: some files that came after %q", file)
	}
	o.Say("All the rest is restored in %s. Damaged files have zeros where their data is lost. An earlier backup may have it: choose one with -at.", dir)
	return damage
}

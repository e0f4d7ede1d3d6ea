package backup

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

var listCommand = &base.Command{
	Name: "backup list", Synopsis: "List the backups of the cluster, or of one volume", Args: "[VOLUME]", MaxArgs: 1,
	Long: "A time or an ID from the list is what -at takes in steppe job restore, steppe volume restore and steppe init -restore. The " +
		"volume may have been deleted, and an included path may be given as NODE:/PATH. " +
		"A volume's list includes the local copies on its own machine. " +
		"A partial backup, as around a release, has saved only some volumes, and has older data of the others.",
	Example: "steppe backup list\nsteppe backup list pgdata\nsteppe backup list -volumes\nsteppe backup list -run 20261226T030000Z-2aaeebd6",
	New:     func() base.Runner { return &list{} },
}

type list struct {
	base.DataOptions
	volumes bool
	run     string
}

func (l *list) Flags(fs *flag.FlagSet) {
	l.DataFlags(fs)
	fs.BoolVar(&l.volumes, "volumes", false, "List the volumes, also deleted ones, with the number of their backups.")
	fs.StringVar(&l.run, "run", "", "List the volumes in the cluster's backup with this `ID`, each with the time of its data.")
}

func (l *list) Run(ctx context.Context, o *base.IO, args []string) error {
	if l.run != "" && (len(args) > 0 || l.volumes) {
		return model.Errorf(model.CodeInvalid, "-run lists all volumes of one backup: leave out the volume, and -volumes")
	}
	if len(args) == 0 && !l.volumes {
		return l.runs(ctx, o)
	}
	name := cmp.Or(args...)
	volumes, err := o.Client.Backups().Volumes(ctx, name, nil)
	if err != nil {
		return err
	}
	if name != "" && len(volumes) == 0 {
		return model.Errorf(model.CodeNotFound, "no volume %q, and no backup of one: see steppe backup list -volumes", name)
	}
	if done, err := o.Data(l.DataOptions, volumes); done {
		return err
	}
	if l.volumes {
		o.TableOr("No volumes.", []string{"ID", "Name", "Node", "Backups", "Last Backup", "Status"}, base.Rows(volumes, func(v *backup.Volume) []string {
			last := cmp.Or(v.Last(), &backup.Point{})
			return []string{base.ShortID(v.ID, false), o.Name(v.Namespace, v.Name), v.NodeName, strconv.Itoa(len(v.Points)), base.Ago(last.At), standing(v)}
		}))
		showLocal(o, volumes)
		return nil
	}
	for _, v := range volumes {
		o.Say("Volume %s (%s) on node %s: %s", base.Clean(v.Name), base.ShortID(v.ID, false), base.Clean(v.NodeName), base.Clean(standing(v)))
		if v.Local != nil && v.Local.Problem != "" {
			o.Say("Its last local copy has failed: %s", base.Clean(v.Local.Problem))
		}
		points := slices.Concat(v.Points, v.LocalPoints())
		slices.SortStableFunc(points, func(a, b backup.Point) int { return cmp.Compare(b.At, a.At) })
		showBackups(o, "No backups.", []string{"ID", "Time", "Age", "Files", "Size", "Stored", "Pause", "Note"},
			base.Rows(points, func(p backup.Point) []string {
				text := note(p.OtherCluster, p.Damaged)
				if p.Local {
					text = "only on its own machine"
				}
				return []string{p.ID, stamp(p.At), base.Ago(p.At), strconv.FormatInt(p.Files, 10), base.Bytes(p.Size), base.Bytes(p.Stored), pause(p), text}
			}))
	}
	return nil
}

func (l *list) runs(ctx context.Context, o *base.IO) error {
	runs, err := o.Client.Backups().Runs(ctx)
	if err != nil {
		return err
	}
	if l.run != "" {
		return l.content(ctx, o, runs)
	}
	if done, err := o.Data(l.DataOptions, runs); done {
		return err
	}
	damaged, err := damagedByRun(ctx, o)
	if err != nil {
		return err
	}
	showBackups(o, "No backups. See steppe backup status", []string{"ID", "Time", "Took", "Volumes", "Size", "Stored", "Note"},
		base.Rows(runs, func(r *backup.Run) []string {
			volumes := strconv.Itoa(r.Volumes)
			if r.Partial && r.Older > 0 {
				volumes = fmt.Sprintf("%d of %d", r.Volumes-r.Older, r.Volumes)
			}
			if r.Failed > 0 {
				volumes += fmt.Sprintf(" (%d not saved)", r.Failed)
			}
			if damaged[r.ID] > 0 {
				volumes += fmt.Sprintf(" (%d damaged)", damaged[r.ID])
			}
			took := base.Age(time.Duration(r.Ended - r.Started))
			if r.Unfinished {
				took = "unfinished"
			}
			return []string{r.ID, stamp(r.Started), took, volumes, base.Bytes(r.Size), base.Bytes(r.Stored), runNote(r)}
		}))
	if slices.ContainsFunc(runs, func(r *backup.Run) bool { return r.Older > 0 }) {
		o.Say("For the age of each volume in a backup: steppe backup list -run ID")
	}
	return nil
}

func runNote(r *backup.Run) string {
	notes := []string{"", note(r.OtherCluster, r.Damaged)}
	if r.Older > 0 {
		notes[0] = fmt.Sprintf("partial: older data of %s, back to %s", count(r.Older), stamp(r.Oldest))
	}
	return strings.Join(seq.Select(notes, func(text string) bool { return text != "" }), ", ")
}

// content lists the volumes of one run, each with the backup that a restore of the run would take.
func (l *list) content(ctx context.Context, o *base.IO, runs []*backup.Run) error {
	run := seq.Find(slices.Values(runs), func(r *backup.Run) bool { return r.ID == l.run })
	if run == nil {
		return model.Errorf(model.CodeNotFound, "no backup has the ID %q: see steppe backup list", l.run)
	}
	all, err := o.Client.Backups().Volumes(ctx, "", &api.Query{Namespace: model.AllNamespaces})
	if err != nil {
		return err
	}
	volumes := []*backup.Volume{}
	for _, v := range all {
		i := slices.IndexFunc(v.Points, func(p backup.Point) bool { return p.RunID <= run.ID })
		if i > 0 || i == 0 && (!v.Deleted || v.Points[0].RunID == run.ID) { // otherwise it may have been deleted before the run
			v.Points = v.Points[i : i+1]
			volumes = append(volumes, v)
		}
	}
	if done, err := o.Data(l.DataOptions, volumes); done {
		return err
	}
	showBackups(o, "No volumes.", []string{"Name", "Node", "Data Of", "Age", "Size", "Note"}, base.Rows(volumes, func(v *backup.Volume) []string {
		p := v.Points[0]
		text := note("", p.Damaged)
		if p.RunID != run.ID {
			text = strings.TrimSuffix("from an earlier backup, "+text, ", ")
		}
		return []string{o.Name(v.Namespace, v.Name), v.NodeName, stamp(p.At), base.Ago(p.At), base.Bytes(p.Size), text}
	}))
	if rest := run.Volumes - len(volumes); rest > 0 {
		o.Say("Not shown: %s without a backup, deleted since, or hidden from your token.", count(rest))
	}
	return nil
}

// damagedByRun counts the damaged volume backups in each backup run.
func damagedByRun(ctx context.Context, o *base.IO) (map[string]int, error) {
	volumes, err := o.Client.Backups().Volumes(ctx, "", &api.Query{Namespace: model.AllNamespaces})
	if err != nil && model.CodeOf(err) != model.CodeDenied {
		return nil, err
	}
	counts := map[string]int{}
	for _, v := range volumes {
		for _, p := range v.DamagedPoints {
			counts[p.RunID]++
		}
	}
	return counts, nil
}

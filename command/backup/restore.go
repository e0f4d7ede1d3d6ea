package backup

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	following "github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

var restoreCommand = &base.Command{
	Name: "volume restore", Synopsis: "Bring a volume back from a backup", Args: "NAME", MinArgs: 1, MaxArgs: 1,
	Long: `The node fetches the backup while the job runs. It then stops the tasks that use the volume, swaps the data, and starts them again. ` +
		`The data that was replaced is set aside, and the command says where. It asks before it replaces data.
For a job that writes to several volumes, use steppe job restore, which brings them back together.
With -as the backup becomes a new volume, and the original is not touched. ` +
		`With -node a volume whose node is lost comes back on another one, where its jobs follow it. ` +
		`A volume that was deleted comes back under its name. An included path may be given as NODE:/PATH.
Ctrl-C and -cancel stop a restore in place, unless the swap has begun. Other restores go on, and -skip gives them up.`,
	Example: "steppe volume restore pgdata\nsteppe volume restore -at '2026-12-24 18:00' -as pgdata-old pgdata\nsteppe volume restore -node m2 pgdata",
	New:     func() base.Runner { return &restore{} }, StopsSlowly: true,
}

type restore struct {
	backup.RestoreRequest
	at          source.Moment
	node        string
	yes, detach bool
}

func (r *restore) Flags(fs *flag.FlagSet) {
	r.at.Flag(fs)
	fs.StringVar(&r.As, "as", "", "Make a new volume with this `name`.")
	fs.StringVar(&r.node, "node", "", "The `node` that gets the volume. Default: the one that has it.")
	fs.BoolVar(&r.Skip, "skip", false, "Restore nothing: open a volume that waits for its data, with whatever its node has there.")
	fs.BoolVar(&r.Cancel, "cancel", false, "Stop a restore in place that has not swapped the data yet.")
	fs.BoolVar(&r.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&r.detach, "detach", false, "Return at once. steppe operation status NAME shows the progress.")
}

func (r *restore) Run(ctx context.Context, o *base.IO, args []string) error {
	r.Volume, r.PointID = args[0], r.at.RunID
	r.At = until(r.at)
	if r.node != "" {
		n, err := o.Node(ctx, r.node)
		if err != nil {
			return err
		}
		r.NodeID = n.ID
	}
	if r.Cancel {
		return cancelRestore(ctx, o, &r.RestoreRequest)
	}
	r.DryRun = true
	plan, err := o.Client.Backups().Restore(ctx, &r.RestoreRequest, nil)
	if err != nil {
		return err
	}
	r.explain(o, plan)
	warnOfOthers(o, plan)
	warn(o, plan)
	if (plan.Replaces || r.Skip) && !r.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	warned := plan.Warnings
	r.DryRun = false
	if !r.Skip && plan.Restore.Reaches == 0 {
		r.PointID = plan.Restore.Point.ID // pin the confirmed backup: a newer one may have been made during the prompt
	}
	// Ctrl-C must not abandon the request, or the restore could begin after the attempt to cancel it.
	asking, stop := outlast(ctx)
	defer stop()
	if plan, err = o.Client.Backups().Restore(asking, &r.RestoreRequest, nil); err == nil && !r.detach {
		if err = awaitRestore(ctx, o, plan); err == nil {
			return following.Aftermath(ctx, o, plan.Operation, warned...)
		}
	}
	if ctx.Err() == nil || err == nil || r.Skip {
		return err
	}
	if err := cancelRestore(asking, o, &backup.RestoreRequest{Volume: cmp.Or(r.As, r.Volume), Cancel: true}); err != nil {
		o.Say("Interrupted, but not canceled: %s\nTo follow the restore: steppe backup list %s", base.Clean(err.Error()), cmp.Or(r.As, r.Volume))
	}
	return ctx.Err()
}

// until converts the time given with -at to the form used in requests.
func until(at source.Moment) int64 {
	if at.Until.IsZero() {
		return 0
	}
	return max(at.Until.Unix(), 1)*1e9 + int64(at.Until.Nanosecond())
}

// warnOfOthers warns about related volumes that are not restored along with this one.
func warnOfOthers(o *base.IO, plan *backup.RestorePlan) {
	if len(plan.Others) == 0 {
		return
	}
	o.Say("Warning: volume %s shares a writer with %s, which this command does not restore. A database that spans them needs all from one instant.",
		plan.Volume.Name, base.Clean(strings.Join(plan.Others, ", ")))
	o.Say("To restore them together: steppe job restore %s", base.Clean(cmp.Or(plan.Job, "JOB")))
}

// warn prints what the data of a backup does not fit any more.
func warn(o *base.IO, plan *backup.RestorePlan) {
	for _, text := range plan.Warnings {
		o.Say("Warning: %s", base.Clean(text))
	}
}

// outlast returns a context that ends a few seconds after ctx.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	const grace = 5 * time.Second
	later, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	context.AfterFunc(ctx, func() {
		time.AfterFunc(grace, func() { cancel(errors.New("the cluster has not answered")) })
	})
	return later, func() { cancel(nil) }
}

func cancelRestore(ctx context.Context, o *base.IO, r *backup.RestoreRequest) error {
	plan, err := o.Client.Backups().Restore(ctx, r, nil)
	if err == nil && plan.Restore.Job != "" {
		o.Say("The restore of job %s is canceled. Nothing was replaced.", base.Clean(plan.Restore.Job))
	} else if err == nil {
		o.Say("The restore of volume %s is canceled. Nothing was replaced.", plan.Volume.Name)
	}
	return err
}

func (r *restore) explain(o *base.IO, plan *backup.RestorePlan) {
	name, node := plan.Volume.Name, base.Clean(plan.Volume.NodeName)
	if r.Skip {
		o.Say("Volume %s opens with what node %s has at %s. If that is nothing, its jobs start without data.", name, node, base.Clean(plan.Volume.HostPath))
		return
	}
	o.Say("Volume %s on node %s gets the backup of %s, which has %s.", name, node, when(plan.Restore.Point.At), base.Bytes(plan.Restore.Point.Size))
	if plan.Restore.Reaches != 0 {
		o.Say("Its log then brings the database to %s.", when(plan.Restore.Reaches))
	}
	if other := plan.Restore.Point.OtherCluster; other != "" {
		o.Say("That backup was made by %s.", anotherCluster(other))
	}
	if plan.LostNodeName != "" {
		o.Say("What was written on node %s since then is given up. If that node returns, its data is set aside. "+
			"Make sure that it is off: if it is only cut off, its tasks may still run.", base.Clean(plan.LostNodeName))
	}
	switch {
	case plan.Occupied:
		o.Say("What node %s has at %s is set aside, and the tasks that use it are restarted.", node, base.Clean(plan.Volume.HostPath))
	case plan.Replaces && plan.LostNodeName == "":
		o.Say("The tasks that use it are restarted, and its present data is set aside.")
	}
}

// awaitRestore waits for a restore to end. The restore of a closed volume can only end in success, because the leader keeps retrying it.
func awaitRestore(ctx context.Context, o *base.IO, plan *backup.RestorePlan) error {
	var r *backup.Restore
	err := follow(ctx, o, func(ctx context.Context) ([]*backup.Volume, bool, error) {
		volumes, err := o.Client.Backups().Volumes(ctx, plan.Volume.ID, &api.Query{Namespace: plan.Volume.Namespace})
		if err != nil {
			return nil, false, err
		}
		if len(volumes) != 1 || volumes[0].Restore == nil || volumes[0].Restore.ID != plan.Restore.ID {
			return nil, false, model.Errorf(model.CodeConflict, "the volume was deleted, or another restore has taken this one's place")
		}
		r = volumes[0].Restore
		return volumes, !r.Pending() || r.Problem != "", nil
	})
	if err != nil {
		return err
	}
	return reportRestore(o, plan, r)
}

// reportRestore prints the outcome of a restore.
func reportRestore(o *base.IO, plan *backup.RestorePlan, r *backup.Restore) error {
	switch {
	case r.Pending():
		return fmt.Errorf("volume %s is not restored yet: %s. It stays closed, and the leader keeps trying: see steppe backup list %[1]s",
			plan.Volume.Name, base.Clean(r.Problem))
	case r.Phase == backup.Failed:
		return fmt.Errorf("volume %s was not restored: %s", plan.Volume.Name, base.Clean(r.Problem))
	case r.Phase == backup.Skipped:
		o.Say("Volume %s is open.", plan.Volume.Name)
	case plan.Operation != nil: // its log says the rest
	case r.SetAside != "":
		o.Say("Restored volume %s. Its earlier data is in %s on node %s.", plan.Volume.Name, base.Clean(r.SetAside), base.Clean(plan.Volume.NodeName))
	default:
		o.Say("Restored volume %s.", plan.Volume.Name)
	}
	return nil
}

var resumeCommand = &base.Command{
	Name: "backup resume", Synopsis: "Start a cluster that was restored from a backup",
	Long: `A cluster made by steppe init -restore runs nothing and writes no backups until this command. Join its other machines first.
The cluster takes the address of the backups over, so that the original makes no more backups if it still runs. ` +
		`Volumes whose node has no namesake go to other nodes, the old nodes are forgotten, and each job starts as soon as its volumes are back. ` +
		`The command asks first if the address has a newer backup than the restored one, if some data is not in the backup, ` +
		`or if DNS records or a floating address would move.
A standby cluster first takes the newest backup, and then stops following. After steppe backup disable it starts with the data that it has.`,
	Example: "steppe backup resume",
	New:     func() base.Runner { return &Resume{} },
}

// Resume is "backup resume".
type Resume struct {
	Yes    bool
	detach bool
}

// Flags implements base.Runner.
func (r *Resume) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&r.Yes, "yes", false, "Do not ask.")
	fs.BoolVar(&r.detach, "detach", false, "Do not wait for the volumes. steppe backup status shows the progress.")
}

// Run implements base.Runner.
func (r *Resume) Run(ctx context.Context, o *base.IO, _ []string) error {
	plan, err := o.Client.Backups().Release(ctx, backup.Release{DryRun: true})
	if err != nil {
		return err
	}
	if !plan.Held {
		o.Say("The cluster was not on hold; nothing was changed.")
		return nil
	}
	standby := plan.At != 0
	if standby {
		o.Say("The standby cluster starts from the backup of %s.", when(plan.At))
	}
	for _, w := range slices.Concat(plan.Notes, plan.Warnings) {
		o.Say("%s", base.Clean(w))
	}
	if plan.Newer != 0 && standby {
		o.Say("The original cluster began another backup at %s. It is not finished, so it is not used.", when(plan.Newer))
	} else if plan.Newer != 0 {
		o.Say("The original cluster has made a newer backup than the restored one, at %s. "+
			"If it still runs, both clusters will run the same jobs, and it will make no more backups.", when(plan.Newer))
	}
	takes, err := o.SayTakeover(ctx)
	if err != nil {
		return err
	}
	if (takes || plan.Newer != 0 || len(plan.Warnings) > 0) && !r.Yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	done, err := o.Client.Backups().Release(ctx, backup.Release{Force: plan.Newer != 0 || standby && len(plan.Warnings) > 0})
	if err != nil {
		return err
	}
	if done.At > plan.At {
		o.Say("Warning: the original cluster has just finished another backup, so it still runs. This one starts from that, of %s.", when(done.At))
		for _, w := range done.Warnings {
			o.Say("%s", base.Clean(w))
		}
	}
	o.Say("Resumed. Each job starts as soon as its volumes are back.")
	if r.detach {
		return nil
	}
	return awaitRecovery(ctx, o, len(plan.Warnings) > 0)
}

// awaitRecovery waits until the volumes are restored, or the leader can make no more progress on them.
func awaitRecovery(ctx context.Context, o *base.IO, warned bool) error {
	var pending []*backup.Volume
	// A volume may still show a problem from the time of the hold. Wait this many polls, so that the leader can recheck it first.
	const patience = 15
	stuckFor := 0
	err := follow(ctx, o, func(ctx context.Context) ([]*backup.Volume, bool, error) {
		s, err := o.Client.Backups().Status(ctx)
		if err != nil {
			return nil, false, err
		}
		pending = seq.Select(s.Volumes, func(v *backup.Volume) bool { return v.Restore.Pending() })
		stuckFor++
		if slices.ContainsFunc(pending, func(v *backup.Volume) bool { return v.Restore.Phase != backup.Missing && v.Restore.Problem == "" }) {
			stuckFor = 0
		}
		working := seq.Select(pending, func(v *backup.Volume) bool { return v.Progress != nil })
		return working, len(pending) == 0 && !s.OnHold || len(pending) > 0 && stuckFor > patience, nil
	})
	if err != nil {
		return err
	}
	if len(pending) > 0 {
		showVolumes(o, pending)
		return &base.Exit{Code: base.ExitPlacement, Text: "These volumes stay closed, and their jobs wait: see steppe backup status"}
	}
	if warned { // such as of a standby's volume that is restored, but on a node that is off
		o.Say("All volumes are back, except for any that a warning above names.")
	} else {
		o.Say("All volumes are back.")
	}
	return nil
}

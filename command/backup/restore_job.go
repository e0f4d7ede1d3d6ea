package backup

import (
	"context"
	"errors"
	"flag"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/backup/source"
	"github.com/steppe-project/steppe/command/base"
	following "github.com/steppe-project/steppe/command/follow"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

var jobRestoreCommand = &base.Command{
	Name: "job restore", Synopsis: "Bring all volumes of a job back from a backup, together", Args: "JOB", MinArgs: 1, MaxArgs: 1,
	Long: "The command restores the volumes that the job writes to, and all that share a writer with them. It lists them, and asks before it replaces data. " +
		"The job's specification stays as it is; steppe job revert changes that.\n" +
		"The nodes fetch the backups while the job runs. Once all are there, the tasks are stopped, the data is swapped, and they start again. " +
		"The data that was replaced is set aside. If one backup cannot be fetched, nothing is replaced, and the same command goes on from what is there.\n" +
		"Until the swap, Ctrl-C stops the restore, and so does steppe volume restore -cancel with one of the volumes.",
	Example: "steppe job restore db\nsteppe job restore db -at '2026-12-24 18:00'\nsteppe job restore db -node m2",
	New:     func() base.Runner { return &jobRestore{} }, StopsSlowly: true,
}

type jobRestore struct {
	at          source.Moment
	node        string
	yes, detach bool
}

func (r *jobRestore) Flags(fs *flag.FlagSet) {
	r.at.Flag(fs)
	fs.StringVar(&r.node, "node", "", "The `node` that gets the volumes whose own node is lost.")
	fs.BoolVar(&r.yes, "yes", false, "Do not ask.")
	fs.BoolVar(&r.detach, "detach", false, "Return at once. steppe operation status JOB shows the progress.")
}

func (r *jobRestore) Run(ctx context.Context, o *base.IO, args []string) error {
	request := &backup.JobRestoreRequest{Job: args[0], PointID: r.at.RunID, At: until(r.at), DryRun: true}
	if r.node != "" {
		n, err := o.Node(ctx, r.node)
		if err != nil {
			return err
		}
		request.NodeID = n.ID
	}
	plan, err := o.Client.Backups().RestoreJob(ctx, request, nil)
	if err != nil {
		return err
	}
	cancel := &backup.RestoreRequest{Volume: plan.Volumes[0].Volume.ID, Cancel: true}
	ask := len(plan.Warnings) > 0
	for _, p := range plan.Volumes {
		new(restore).explain(o, &p)
		warn(o, &p)
		request.Expect = append(request.Expect, p.Restore.Point.ID)
		ask = ask || p.Replaces
		if p.Replaces && !p.Occupied && p.LostNodeName == "" { // only a restore in place can be canceled
			cancel.Volume = p.Volume.ID
		}
	}
	for _, w := range plan.Warnings {
		o.Say("Warning: %s", base.Clean(w))
	}
	if ask && !r.yes {
		if err := o.Confirm(ctx); err != nil {
			return err
		}
	}
	warned := plan.Warnings
	request.DryRun = false
	asking, stop := outlast(ctx)
	defer stop()
	if plan, err = o.Client.Backups().RestoreJob(asking, request, nil); err == nil && !r.detach {
		for i := range plan.Volumes {
			plan.Volumes[i].Operation = plan.Operation
		}
		if err = awaitJobRestore(ctx, o, plan.Volumes); err == nil {
			return following.Aftermath(ctx, o, plan.Volumes[0].Operation, warned...)
		}
	}
	if ctx.Err() == nil || err == nil {
		return err
	}
	if err := cancelRestore(asking, o, cancel); err != nil {
		o.Say("Interrupted, but not canceled: %s\nTo follow the restore: steppe backup list -volumes", base.Clean(err.Error()))
	}
	return ctx.Err()
}

// awaitJobRestore follows restores that were begun together, until each has ended or has a problem.
func awaitJobRestore(ctx context.Context, o *base.IO, plans []backup.RestorePlan) error {
	var volumes []*backup.Volume
	err := follow(ctx, o, func(ctx context.Context) ([]*backup.Volume, bool, error) {
		all, err := o.Client.Backups().Volumes(ctx, "", &api.Query{Namespace: plans[0].Volume.Namespace})
		if err != nil {
			return nil, false, err
		}
		volumes = seq.Select(all, func(v *backup.Volume) bool { return v.Restore != nil && v.Restore.ID == plans[0].Restore.ID })
		if len(volumes) != len(plans) {
			return nil, false, model.Errorf(model.CodeConflict, "a volume was deleted, or another restore has taken this one's place")
		}
		return volumes, !slices.ContainsFunc(volumes, func(v *backup.Volume) bool { return v.Restore.Pending() && v.Restore.Problem == "" }), nil
	})
	if err != nil {
		return err
	}
	failed := slices.ContainsFunc(volumes, func(v *backup.Volume) bool { return v.Restore.Phase == backup.Failed })
	for _, v := range volumes {
		i := slices.IndexFunc(plans, func(p backup.RestorePlan) bool { return p.Volume.ID == v.ID })
		if failed && v.Restore.Pending() {
			o.Say("Volume %s stays closed until the restore is repeated.", base.Clean(v.Name))
		} else {
			err = errors.Join(err, reportRestore(o, &plans[i], v.Restore))
		}
	}
	return err
}

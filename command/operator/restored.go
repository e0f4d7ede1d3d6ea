package operator

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/volume"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rewind"
)

// sayPlan lists what a restore is about to change.
func sayPlan(o *base.IO, plan *rewind.Plan) {
	whose := "this"
	if plan.Foreign {
		whose = "another"
	}
	o.Say("The snapshot is of %s cluster, from %s (%s).", whose, base.Time(time.Unix(0, plan.SavedAt)), base.Ago(plan.SavedAt))
	if !slices.ContainsFunc(plan.Changes, func(c rewind.Change) bool { return c.Effect != rewind.Keep }) {
		o.Say("Restoring it will undo no change to a job, variable or setting.")
	} else {
		o.Say("Restoring it will undo what has changed since:")
	}
	if len(plan.Changes) > 0 {
		o.Table([]string{"Effect", "Kind", "Name", "Note"}, base.Rows(plan.Changes, func(c rewind.Change) []string {
			return []string{c.Effect, c.Kind, c.Name, base.Dash(c.Note)}
		}))
	}
	for _, group := range seq.SortedKeys(plan.Unlisted) {
		o.Print("%s: %d more", base.Clean(group), plan.Unlisted[group])
	}
	for _, text := range plan.Opened {
		o.Say("Warning: afterwards %s. That needs -open-routes.", base.Clean(text))
	}
	o.Say("Instances that started after the snapshot are replaced, unless they use volumes. Batch work that was under way then may run again.")
}

func refuseToMerge(namespaces []string) error {
	return model.Errorf(model.CodeConflict, "nothing was restored, because these namespaces were deleted and made again since the snapshot: %s. "+
		"The tokens of each would read the data, trash, logs and backups of both its earlier and its later team. "+
		"If that is the same team, add -merge-namespaces. Otherwise get single things back with steppe undo -from",
		base.Clean(strings.Join(seq.Abridge(namespaces, 10), ", ")))
}

// sayNextSteps tells the operator what follows a restore.
func sayNextSteps(ctx context.Context, o *base.IO, otherTokens bool) {
	config, _, err := o.Client.Cluster().SchedulerConfig(ctx)
	if otherTokens && o.Client.Config().Token != "" {
		o.Say("Your token still works. All other tokens are those of the snapshot.")
	}
	if err != nil {
		o.Say("If the snapshot is of another cluster, nothing is scheduled until you run: steppe operator snapshot resume")
		return
	}
	if config == nil || !config.RestoreHold {
		return
	}
	o.Say("Note: %s\n\nNext:", model.SnapshotHoldText)
	o.Say("  - Add the other machines: steppe join-token create")
	if volumes, _, _ := o.Client.Volumes().List(ctx, &api.Query{Namespace: model.AllNamespaces}); len(volumes) > 0 {
		o.Say("  - Copy host_volumes from your backup into the data directory of the machines that shall have the volumes (%d).", len(volumes))
		o.Say("    A job whose volume has no data waits; it does not start empty.")
	}
	o.Say("  - Stop the jobs that must not run here: steppe job stop JOB")
	o.Say("  - Start scheduling: steppe operator snapshot resume")
}

// settle assigns restored volumes to the nodes that have their data, and purges the snapshot's nodes whose names now belong to new machines.
func settle(ctx context.Context, o *base.IO) error {
	if _, _, err := volume.AdoptAll(ctx, o); err != nil {
		return err
	}
	nodes, _, err := o.Client.Nodes().List(ctx, nil)
	if err != nil {
		return err
	}
	byName := map[string][]string{}
	for _, n := range nodes {
		byName[n.Name] = append(byName[n.Name], n.ID)
	}
	for _, name := range seq.SortedKeys(byName) {
		ids := byName[name]
		if len(ids) < 2 {
			continue
		}
		silent := slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return answers(ctx, o, id) })
		if len(silent) == len(ids) {
			continue
		}
		for _, id := range silent {
			if err := o.Client.Nodes().Purge(ctx, id); err != nil {
				return err
			}
			o.Say("The earlier node %s (%s) is forgotten: a new machine has its name", base.Clean(name), base.ShortID(id, false))
		}
	}
	return nil
}

func answers(ctx context.Context, o *base.IO, nodeID string) bool {
	_, err := o.Client.Get(ctx, "/v1/client/stats", &api.Query{Params: map[string]string{"node_id": nodeID}}, nil)
	return err == nil
}

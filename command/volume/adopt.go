package volume

import (
	"context"
	"flag"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Adopt is "volume adopt".
var Adopt = &base.Command{
	Name: "volume adopt", Synopsis: "Use a volume's data on the node that it was copied to", Args: "[VOLUME]", MaxArgs: 1,
	Long: `First copy the volume's directory, which is named after the volume's id, into host_volumes on another node. ` +
		`This command does not copy or delete anything. It only records the volume's new node, so that the jobs that use it run there.
Without -node, the servers look for the one node that has the data, and skip a volume whose current node is still reachable. ` +
		`Without VOLUME, they do this for all volumes. With -node, you can also move a volume off a working node, once no task is using it.
A copy is refused if it differs from the data on the current node, or if it was made before the volume was last moved. -force accepts it anyway.`,
	Example: "steppe volume adopt\nsteppe volume adopt -node m2 pgdata",
	New:     func() base.Runner { return &adopt{} },
}

type adopt struct {
	node  string
	force bool
}

func (a *adopt) Flags(fs *flag.FlagSet) {
	fs.StringVar(&a.node, "node", "", "The `node` that has the data, by name or id.")
	fs.BoolVar(&a.force, "force", false, "Take the copy even if it is incomplete or outdated.")
}

func (a *adopt) Run(ctx context.Context, o *base.IO, args []string) error {
	if len(args) == 0 && (a.node != "" || a.force) {
		return model.Errorf(model.CodeInvalid, "-node and -force need the VOLUME to adopt")
	}
	if len(args) == 0 {
		moved, missing, err := AdoptAll(ctx, o)
		if err == nil && missing > 0 {
			return &base.Exit{Code: base.ExitError}
		}
		if err == nil && moved == 0 {
			o.Say("Every volume is on a reachable node; nothing was changed")
		}
		return err
	}
	found, err := find(ctx, o, model.VolumeTypeHost, args[0], true)
	if err != nil {
		return err
	}
	v := found.host[0]
	nodeID := ""
	if a.node != "" {
		n, err := o.Node(ctx, a.node)
		if err != nil {
			return err
		}
		nodeID = n.ID
	}
	moved, err := adoptOne(ctx, o, v, nodeID, a.force)
	if err == nil && !moved {
		o.Say("Volume %s stays on node %s. Name another node with -node", base.Clean(v.Name), base.Clean(v.NodeName))
	}
	return err
}

func adoptOne(ctx context.Context, o *base.IO, v *model.HostVolume, nodeID string, force bool) (moved bool, err error) {
	out, err := o.Client.Volumes().Adopt(ctx, v.Namespace, v.ID, nodeID, force)
	if err != nil || out.Volume.NodeID == v.NodeID {
		return false, err
	}
	o.Say("Volume %s is on node %s now, in %s", base.Clean(o.Name(v.Namespace, v.Name)), base.Clean(out.Volume.NodeName), base.Clean(out.Volume.HostPath))
	if out.Warnings != "" {
		o.Say("Warning: %s", base.Clean(out.Warnings))
	}
	return true, nil
}

// AdoptAll makes the servers search for the data of each volume whose node is unreachable. It prints the results,
// and returns how many volumes moved and how many are still missing.
func AdoptAll(ctx context.Context, o *base.IO) (moved, missing int, err error) {
	all, _, err := o.Client.Volumes().List(ctx, &api.Query{Namespace: model.AllNamespaces})
	if err != nil {
		return 0, 0, err
	}
	for _, v := range all {
		switch changed, err := adoptOne(ctx, o, v, "", false); {
		case model.CodeOf(err) == model.CodeConflict:
			o.Say("Warning: %s", base.Clean(err.Error()))
			missing++
		case err != nil:
			return moved, missing, err
		case changed:
			moved++
		}
	}
	return moved, missing, nil
}

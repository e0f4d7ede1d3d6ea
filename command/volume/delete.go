package volume

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

// Delete is "volume delete".
var Delete = &base.Command{
	Name: "volume delete", Synopsis: "Move a volume to the trash, or erase it", Args: "VOLUME", MinArgs: 1, MaxArgs: 1,
	Long: `Give a host volume's name or at least 8 characters of its id, or the whole id of a CSI or NFS volume. ` +
		`This is refused while an allocation uses the volume.
A volume that Steppe made stays in the trash for seven days, with its data, and steppe undo volume NAME brings it back. ` +
		`The data of an NFS volume, or of a registered or static host volume, is never deleted.
The trash cannot keep the volumes of plugins. A CSI plugin deletes the data even of one that was registered: to keep it, use steppe volume deregister. ` +
		`At a terminal, the command asks before any data is erased.`,
	Example: "steppe volume delete pgdata\nsteppe volume delete -forever scratch",
	New:     func() base.Runner { return &remove{} },
}

type remove struct {
	kind                string
	force, forever, yes bool
	secrets             pairs
}

func (r *remove) Flags(fs *flag.FlagSet) {
	typeFlag(fs, &r.kind, "Needed only if volumes of both types have the name.")
	fs.BoolVar(&r.force, "force", false, "Delete a host volume even if its node is down, or cannot remove the data.")
	fs.BoolVar(&r.forever, "forever", false, "Erase the data at once, instead of keeping it for steppe undo.")
	fs.BoolVar(&r.yes, "yes", false, "Do not ask before data is erased.")
	r.secrets.secretFlag(fs)
}

func (r *remove) Run(ctx context.Context, o *base.IO, args []string) error {
	found, err := find(ctx, o, r.kind, args[0], true) // match exactly: a name such as "db" must not match a prefix of another volume's id
	if err != nil {
		return err
	}
	if len(found.csi) > 0 {
		return r.removeCSI(ctx, o, found.csi[0])
	}
	v := found.host[0]
	switch {
	case len(r.secrets.given) > 0:
		return model.Errorf(model.CodeInvalid, "-secret is for CSI volumes, and %s is a host volume", base.Clean(v.Name))
	case v.PluginID == "":
		if err := o.Client.Volumes().Delete(ctx, v.Namespace, v.ID, r.force); err != nil {
			return err
		}
		sayLeft(o, v)
		return nil
	case r.forever || v.External():
		return r.erase(ctx, o, v)
	}
	if err := o.Client.Volumes().Trash(ctx, v.Namespace, v.ID, r.force); err != nil {
		return err
	}
	sayTrashed(ctx, o, v)
	return nil
}

func (r *remove) erase(ctx context.Context, o *base.IO, v *model.HostVolume) error {
	effect := fmt.Sprintf("This erases the data of volume %s on node %s for good.", base.Clean(v.Name), base.Clean(v.NodeName))
	if v.External() {
		effect = pluginErases(v.PluginID, v.Name)
	}
	if err := o.ConfirmErasure(ctx, r.yes, effect); err != nil {
		return err
	}
	if err := o.Client.Volumes().Erase(ctx, v.Namespace, v.ID, r.force); err != nil {
		return err
	}
	if r.force && v.State != model.VolumeReady {
		sayLeft(o, v)
	} else {
		o.Say("Volume %s is deleted, and its data is erased", base.Clean(v.Name))
	}
	return nil
}

func pluginErases(plugin, volume string) string {
	return fmt.Sprintf("The plugin %s erases the data of volume %s for good: the trash cannot keep it.", base.Clean(plugin), base.Clean(volume))
}

func sayLeft(o *base.IO, v *model.HostVolume) {
	o.Say("Volume %s is forgotten. %s on node %s was not deleted", base.Clean(v.Name), base.Clean(v.HostPath), base.Clean(v.NodeName))
}

// sayTrashed looks into the trash, which tells how long it keeps the volume.
func sayTrashed(ctx context.Context, o *base.IO, v *model.HostVolume) {
	name := base.Clean(v.Name)
	entries, _, err := o.Client.Trash().List(ctx, &api.Query{Namespace: v.Namespace, Prefix: v.Name})
	switch i := slices.IndexFunc(entries, func(e trash.Entry) bool { return e.Kind == trash.HostVolume && e.Name == v.Name }); {
	case err != nil:
		o.Say("Volume %s is deleted. Warning: the agent cannot confirm that it is in the trash (%v): check with steppe undo", name, err)
	case i < 0:
		o.Say("Volume %s is deleted. Warning: it is not in the trash, because these servers keep no volumes there", name)
	default:
		o.Say("Volume %s is deleted, and stays in the trash until %s. To bring it back: steppe undo %s %s",
			name, base.Time(time.Unix(0, entries[i].ExpireTime)), base.InNamespace(v.Namespace, trash.HostVolume), name)
	}
}

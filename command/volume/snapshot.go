package volume

import (
	"context"
	"flag"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/plugin"
	"github.com/steppe-project/steppe/model"
)

// SnapshotCreate is "volume snapshot create".
var SnapshotCreate = &base.Command{
	Name: "volume snapshot create", Synopsis: "Take a snapshot of a CSI volume", Args: "VOLUME [NAME]", MinArgs: 1, MaxArgs: 2,
	Long: "The plugin takes the snapshot and keeps it. NAME defaults to the volume's id and the time. " +
		"To restore a snapshot, create a volume with its id as snapshot_id.",
	Example: "steppe volume snapshot create pgdata before-upgrade",
	New:     func() base.Runner { return &snapshotCreate{} },
}

// SnapshotList is "volume snapshot list".
var SnapshotList = &base.Command{
	Name: "volume snapshot list", Synopsis: "List the snapshots that a CSI plugin has",
	Long:    "The list comes from the storage system, so it names volumes by their external ids.",
	Example: "steppe volume snapshot list -plugin ceph",
	New:     func() base.Runner { return &snapshotList{} },
}

// SnapshotDelete is "volume snapshot delete".
var SnapshotDelete = &base.Command{
	Name: "volume snapshot delete", Synopsis: "Delete a snapshot of a CSI volume", Args: "PLUGIN SNAPSHOT", MinArgs: 2, MaxArgs: 2,
	Long:    "Give the whole ids of the plugin and of the snapshot.",
	Example: "steppe volume snapshot delete ceph snap-0123",
	New:     func() base.Runner { return &snapshotDelete{} },
}

// printSnapshots prints snapshots with their full ids, because commands do not accept a prefix of a snapshot id.
func printSnapshots(o *base.IO, list []*model.CSISnapshot) {
	o.TableOr("No snapshots", []string{"Snapshot ID", "External Volume ID", "Size", "Created", "Ready"}, base.Rows(list, func(s *model.CSISnapshot) []string {
		return []string{s.ID, s.ExternalSourceVolumeID, base.Bytes(s.SizeBytes), base.Time(time.Unix(s.CreateTime, 0)), base.YesNo(s.IsReady)}
	}))
}

type snapshotCreate struct {
	data                base.DataOptions
	secrets, parameters pairs
}

func (c *snapshotCreate) Flags(fs *flag.FlagSet) {
	c.data.DataFlags(fs)
	c.secrets.secretFlag(fs)
	c.parameters.flag(fs, "parameter", "A parameter for the plugin, as `KEY=VALUE`.")
}

func (c *snapshotCreate) Run(ctx context.Context, o *base.IO, args []string) error {
	secrets, err := c.secrets.values()
	if err != nil {
		return err
	}
	parameters, err := c.parameters.values()
	if err != nil {
		return err
	}
	v, err := findCSI(ctx, o, args[0], false)
	if err != nil {
		return err
	}
	name := append(args, v.ID+time.Now().UTC().Format("-20060102-150405"))[1]
	request := &model.CSISnapshot{SourceVolumeID: v.ID, PluginID: v.PluginID, Name: name, Secrets: secrets, Parameters: parameters}
	made, err := o.Client.CSI().CreateSnapshot(ctx, v.Namespace, request)
	if err != nil {
		return err
	}
	done, err := o.Data(c.data, made)
	if !done {
		printSnapshots(o, []*model.CSISnapshot{made})
	}
	return err
}

type snapshotList struct {
	data    base.DataOptions
	secrets pairs
	plugin  string
	page    api.Query
}

func (l *snapshotList) Flags(fs *flag.FlagSet) {
	l.data.DataFlags(fs)
	l.secrets.secretFlag(fs)
	fs.StringVar(&l.plugin, "plugin", "", "The `id` of the plugin, or a prefix of it. Required.")
	fs.IntVar(&l.page.PerPage, "per-page", 0, "List at most this `number`; the token for the next page is printed. Default: the plugin decides.")
	fs.StringVar(&l.page.NextToken, "page-token", "", "Begin the list at this `token`, which was printed with the previous page.")
}

func (l *snapshotList) Run(ctx context.Context, o *base.IO, _ []string) error {
	if l.plugin == "" {
		return model.Errorf(model.CodeInvalid, "name a plugin with -plugin; steppe plugin status lists them")
	}
	secrets, err := l.secrets.values()
	if err != nil {
		return err
	}
	switch p, err := plugin.Find(ctx, o, l.plugin); {
	case err == nil:
		l.plugin = p.ID
	case model.CodeOf(err) != model.CodeDenied: // a token that may not read plugins has to give the whole id
		return err
	}
	list, meta, err := o.Client.CSI().Snapshots(ctx, l.plugin, secrets, &l.page)
	if err != nil {
		return err
	}
	done, err := o.Data(l.data, list)
	if !done {
		printSnapshots(o, list)
	}
	o.More(meta)
	return err
}

type snapshotDelete struct{ secrets pairs }

func (d *snapshotDelete) Flags(fs *flag.FlagSet) { d.secrets.secretFlag(fs) }

func (d *snapshotDelete) Run(ctx context.Context, o *base.IO, args []string) error {
	secrets, err := d.secrets.values()
	if err != nil {
		return err
	}
	if err := o.Client.CSI().DeleteSnapshot(ctx, args[0], args[1], secrets); err != nil {
		return err
	}
	o.Say("The plugin has no snapshot with the id %s now", base.Clean(args[1])) // plugins do not report whether the snapshot existed
	return nil
}

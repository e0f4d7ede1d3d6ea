package volume

import (
	"cmp"
	"context"
	"flag"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/plugin"
	"github.com/steppe-project/steppe/model"
)

// Deregister is "volume deregister".
var Deregister = &base.Command{
	Name: "volume deregister", Synopsis: "Forget a CSI or NFS volume, and leave its data", Args: "VOLUME", MinArgs: 1, MaxArgs: 1,
	Long:    "Give the volume's whole id. This is refused while an allocation uses the volume.",
	Example: "steppe volume deregister media",
	New:     func() base.Runner { return &deregister{} },
}

// Detach is "volume detach".
var Detach = &base.Command{
	Name: "volume detach", Synopsis: "Take a CSI volume from a node that is down", Args: "VOLUME NODE", MinArgs: 2, MaxArgs: 2,
	Long: `A volume leaves a node by itself once the node has unmounted it. Use this command if the node cannot confirm that. ` +
		`NODE is a name or a prefix of an id.
First make sure that the machine is off. If its tasks still write while another node mounts the volume, the data can be destroyed.`,
	Example: "steppe volume detach pgdata node-3",
	New:     base.Plain(detach),
}

const csiExample = `type      = "csi"
id        = "data" # the source in a job's volume block
name      = "data" # suggested to the storage system
plugin_id = "PLUGIN" # see steppe plugin status

# For an NFS export, write this instead of plugin_id, and leave out the capacities and fs_type:
# nfs = "server:/export"

# For volume register: the storage system's name of a volume that exists.
# external_id = "vol-0123"

# To expand the volume, raise these and create it again.
capacity_min = "10GiB"
capacity_max = "20GiB"

# One block for each way in which jobs may use the volume. The first is the default.
capability {
  access_mode     = "single-node-writer"
  attachment_mode = "file-system"
}

mount_options {
  fs_type     = "ext4"
  mount_flags = ["noatime"]
}

# The plugin's documentation says what belongs in these. Secrets are stored encrypted, and never shown.
parameters {}
secrets {}
`

// pairs is an option of the form KEY=VALUE that may be given many times.
type pairs struct {
	name  string
	given base.Strings
}

func (p *pairs) flag(fs *flag.FlagSet, name, usage string) {
	p.name = name
	fs.Var(&p.given, name, usage+" May be given several times.")
}

func (p *pairs) secretFlag(fs *flag.FlagSet) {
	p.flag(fs, "secret", "A secret for the plugin, as `KEY=VALUE`.")
}

// values parses the KEY=VALUE pairs. That is not done during flag parsing, because package flag would quote a secret value in its error.
func (p *pairs) values() (map[string]string, error) {
	values := map[string]string{}
	for _, pair := range p.given {
		key, value, ok := strings.Cut(pair, "=")
		if !ok || key == "" {
			return nil, model.Errorf(model.CodeInvalid, "-%s takes KEY=VALUE", p.name)
		}
		values[key] = value
	}
	return values, nil
}

func isNFS(v *model.CSIVolumeStatus) bool { return v.PluginID == model.NFSPlugin }

func csiKind(v *model.CSIVolumeStatus) string {
	if isNFS(v) {
		return "nfs"
	}
	return "csi/" + v.PluginID
}

func csiState(v *model.CSIVolumeStatus) string {
	if v.State == model.VolumeReady && !v.Schedulable {
		return "unavailable"
	}
	return v.State
}

// putCSI creates or registers a volume.
func (p *put) putCSI(ctx context.Context, o *base.IO, v *model.CSIVolume) error {
	if p.node != "" {
		return model.Errorf(model.CodeInvalid, "-node is for host volumes: a CSI or NFS volume belongs to no node")
	}
	v.ID = cmp.Or(p.id, v.ID)
	send := o.Client.CSI().Create
	if p.register {
		send = o.Client.CSI().Register
	}
	out, warnings, err := send(ctx, v)
	if err != nil {
		return err
	}
	for warning := range strings.Lines(warnings) {
		o.Say("Warning: %s", base.Clean(strings.TrimSpace(warning)))
	}
	name := base.Clean(o.Name(out.Namespace, out.ID))
	switch {
	case isNFS(out):
		o.Say("Volume %s is the NFS export %s. It is mounted when a job uses it", name, base.Clean(out.ExternalID))
	case out.State == model.VolumePending:
		o.Say("Volume %s is changed. Plugin %s makes it when its job needs it", name, base.Clean(out.PluginID))
	case out.Capacity > 0:
		o.Say("Volume %s is ready: %s of plugin %s, with %s", name, base.Clean(out.ExternalID), base.Clean(out.PluginID), base.Bytes(out.Capacity))
	default:
		o.Say("Volume %s is ready: %s of plugin %s", name, base.Clean(out.ExternalID), base.Clean(out.PluginID))
	}
	return nil
}

// nfsVolume returns the volume that -nfs and -o describe.
func (p *put) nfsVolume(name string) *model.CSIVolume {
	v := &model.CSIVolume{ID: name, PluginID: model.NFSPlugin, ExternalID: p.nfs}
	if len(p.options) > 0 {
		v.MountOptions = &model.CSIMountOptions{MountFlags: strings.Split(p.options.String(), ",")}
	}
	return v
}

func (s *status) showCSI(ctx context.Context, o *base.IO, found *model.CSIVolumeStatus) error {
	v, _, err := o.Client.CSI().Volume(ctx, found.ID, inNamespace(found.Namespace))
	if err != nil {
		return err
	}
	if done, err := o.Data(s.data, v); done {
		return err
	}
	o.Fields(csiFields(v)...)
	if s.short {
		return nil
	}
	if !isNFS(v) || s.data.Verbose {
		o.Section("Capabilities", []string{"Access Mode", "Attachment Mode"}, base.Rows(v.RequestedCapabilities, func(c *model.CSIVolumeCapability) []string {
			return []string{c.AccessMode, c.AttachmentMode}
		}))
	}
	o.Section("Topologies", nil, base.Rows(v.Topologies, func(t *model.CSITopology) []string { return []string{plugin.Topology(t)} }))
	if s.data.Verbose {
		o.Section("Parameters", nil, base.Pairs(v.Parameters))
		o.Section("Context", nil, base.Pairs(v.Context))
	}
	o.Section("Attachments", []string{"Node", "Node ID", "State", "Writes", "Changed", "Problem"},
		base.Rows(v.Attachments, func(a *model.CSIAttachment) []string {
			return []string{a.NodeName, base.ShortID(a.NodeID, s.data.Verbose), a.State, base.YesNo(a.Writes), base.Ago(a.ModifyTime), base.Dash(a.Problem)}
		}))
	o.Section("Allocations", []string{"ID", "Name", "Node", "Writes", "Desired", "Status"}, base.Rows(v.Allocations, func(a *model.AllocListStub) []string {
		_, writes := v.WriteAllocs[a.ID]
		return []string{base.ShortID(a.ID, s.data.Verbose), a.Name, a.NodeName, base.YesNo(writes), a.DesiredStatus, a.ClientStatus}
	}))
	return nil
}

func csiFields(v *model.CSIVolumeStatus) []string {
	fields := []string{"ID", v.ID, "Name", v.Name, "Namespace", v.Namespace, "Kind", csiKind(v), "State", csiState(v)}
	switch {
	case v.Problem != "":
		fields = append(fields, "Problem", v.Problem)
	case v.State == model.VolumeReady && !v.Schedulable:
		fields = append(fields, "Problem", "its plugin is not healthy: see steppe plugin status "+v.PluginID)
	}
	if isNFS(v) {
		fields = append(fields, "Export", v.ExternalID)
	} else {
		capacity := "-"
		if v.Capacity > 0 {
			capacity = base.Bytes(v.Capacity)
		}
		fields = append(fields, "External ID", base.Dash(v.ExternalID), "Capacity", capacity, "Plugin ID", v.PluginID,
			"Provider", base.Dash(strings.TrimSpace(v.Provider+" "+v.ProviderVersion)), "Controllers Healthy",
			plugin.Healthy(v.ControllersHealthy, v.ControllersExpected))
	}
	fields = append(fields, "Nodes Healthy", plugin.Healthy(v.NodesHealthy, v.NodesExpected), "Schedulable", base.YesNo(v.Schedulable),
		"Access Mode", base.Dash(v.AccessMode), "Attachment Mode", base.Dash(v.AttachmentMode))
	options := cmp.Or(v.MountOptions, &model.CSIMountOptions{})
	if options.FSType != "" {
		fields = append(fields, "File System", options.FSType)
	}
	return append(fields, "Mount Options", base.Dash(strings.Join(options.MountFlags, ",")))
}

// listExternal prints the volumes that the plugin's storage system has, whether they are registered or not.
func listExternal(ctx context.Context, o *base.IO, p *model.CSIPlugin) error {
	canList := false
	for _, info := range p.Controllers {
		canList = canList || info.ControllerInfo != nil && info.ControllerInfo.SupportsListVolumes
	}
	if !canList {
		return nil
	}
	var rows [][]string
	seen := map[string]bool{} // a faulty plugin may return the same page token forever
	for q := inNamespace(""); !seen[q.NextToken]; {
		page, meta, err := o.Client.CSI().ExternalVolumes(ctx, p.ID, q)
		if err != nil {
			return err
		}
		for _, v := range page {
			condition := "ok"
			if v.IsAbnormal {
				condition = "abnormal: " + v.Status
			}
			rows = append(rows, []string{v.ExternalID, base.Bytes(v.CapacityBytes), base.Dash(strings.Join(v.PublishedExternalNodeIDs, ",")), condition})
		}
		seen[q.NextToken] = true
		q.NextToken = meta.NextToken
	}
	o.Section("In the storage system", []string{"External ID", "Capacity", "Nodes", "Condition"}, rows)
	return nil
}

func (r *remove) removeCSI(ctx context.Context, o *base.IO, v *model.CSIVolumeStatus) error {
	if r.force {
		return model.Errorf(model.CodeInvalid, "-force is for host volumes. To forget this volume and leave its data: steppe volume deregister -force %s",
			base.Clean(v.ID))
	}
	secrets, err := r.secrets.values()
	if err != nil {
		return err
	}
	if !isNFS(v) {
		if err := o.ConfirmErasure(ctx, r.yes, pluginErases(v.PluginID, v.ID)); err != nil {
			return err
		}
	}
	if err := o.Client.CSI().Delete(ctx, v.Namespace, v.ID, secrets); err != nil {
		return err
	}
	if isNFS(v) {
		sayForgotten(o, v)
	} else {
		o.Say("Volume %s is deleted", base.Clean(v.ID))
	}
	return nil
}

func sayForgotten(o *base.IO, v *model.CSIVolumeStatus) {
	if v.ExternalID == "" {
		o.Say("Volume %s is forgotten", base.Clean(v.ID))
		return
	}
	o.Say("Volume %s is forgotten. Its data in %s was not deleted", base.Clean(v.ID), base.Clean(v.ExternalID))
}

type deregister struct{ force bool }

func (d *deregister) Flags(fs *flag.FlagSet) {
	fs.BoolVar(&d.force, "force", false, "Forget the volume even if it is still attached to a node. No allocation may be running with it.")
}

func (d *deregister) Run(ctx context.Context, o *base.IO, args []string) error {
	v, err := findCSI(ctx, o, args[0], true)
	if err != nil {
		return err
	}
	if err := o.Client.CSI().Deregister(ctx, v.Namespace, v.ID, d.force); err != nil {
		return err
	}
	sayForgotten(o, v)
	return nil
}

func detach(ctx context.Context, o *base.IO, args []string) error {
	v, err := findCSI(ctx, o, args[0], true)
	if err != nil {
		return err
	}
	a, err := attachmentOn(v, args[1])
	if err != nil {
		return err
	}
	if err := o.Client.CSI().Detach(ctx, v.Namespace, v.ID, a.NodeID); err != nil {
		return err
	}
	o.Say("Volume %s is detached from node %s", base.Clean(v.ID), base.Clean(a.NodeName))
	return nil
}

// attachmentOn finds a node among the volume's attachments. It does not use the cluster's node list, from which the node may
// have been removed.
func attachmentOn(v *model.CSIVolumeStatus, node string) (*model.CSIAttachment, error) {
	found := slices.DeleteFunc(slices.Clone(v.Attachments), func(a *model.CSIAttachment) bool { return a.NodeName != node })
	if len(found) == 0 && node != "" {
		found = slices.DeleteFunc(slices.Clone(v.Attachments), func(a *model.CSIAttachment) bool { return !strings.HasPrefix(a.NodeID, node) })
	}
	switch len(found) {
	case 0:
		return nil, model.Errorf(model.CodeNotFound, "volume %s is not attached to a node %q: see steppe volume status %[1]s", base.Clean(v.ID), node)
	case 1:
		return found[0], nil
	}
	return nil, base.Ambiguous("node", node, base.Rows(found, func(a *model.CSIAttachment) []string {
		return []string{a.NodeID, a.NodeName, a.State}
	}))
}

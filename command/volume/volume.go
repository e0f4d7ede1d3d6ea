// Package volume implements the commands for host, NFS and CSI volumes.
package volume

import (
	"cmp"
	"context"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/tenantspec"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/command/plugin"
	"github.com/steppe-project/steppe/model"
)

// Create is "volume create".
var Create = &base.Command{
	Name: "volume create", Synopsis: "Make a volume: on a node, from an NFS export, or with a CSI plugin", Args: "NAME|FILE", MinArgs: 1, MaxArgs: 1,
	Long: `Takes a name, or a file in HCL or JSON; - is standard input. A name alone makes a host volume, which is a directory on one node. ` +
		`With -size, it is a file system image there. With -nfs, the volume is that export, which all nodes can mount.
A file with type = "csi" has a CSI plugin make the volume. To expand it, raise capacity_min and run the command again.`,
	Example: "steppe volume create pgdata\nsteppe volume create media -nfs nas:/export/media -o nfsvers=4.1\nsteppe volume create volume.hcl",
	New:     func() base.Runner { return &put{} },
}

// Register is "volume register".
var Register = &base.Command{
	Name: "volume register", Synopsis: "Offer a path of a node, or existing CSI storage, as a volume", Args: "FILE", MinArgs: 1, MaxArgs: 1,
	Long: `For a host volume, the file has name, node_id and host_path. Steppe never removes the data of such a volume.
For a CSI volume, it has type = "csi", id, plugin_id, external_id and a capability. Registering it again updates it, and expands it if capacity_min has grown.`,
	Example: "steppe volume register volume.hcl",
	New:     func() base.Runner { return &put{register: true} },
}

// List is "volume list".
var List = &base.Command{
	Name: "volume list", Synopsis: "List volumes",
	Long: "Lists host, NFS and CSI volumes. -json and -t print one type at a time: host volumes, unless you add -type csi. " +
		"Static volumes, which are defined in an agent's configuration, are shown by steppe node status.",
	Example: "steppe volume list",
	New:     func() base.Runner { return &status{} },
}

// Status is "volume status".
var Status = &base.Command{
	Name: "volume status", Synopsis: "Show a volume and who uses it", Args: "[VOLUME]", MaxArgs: 1,
	Long:    "Give the volume's name, its name in a Compose file, or a prefix of its id. Without an argument, the command lists all volumes.",
	Example: "steppe volume status pgdata",
	New:     func() base.Runner { return &status{} },
}

// Init is "volume init".
var Init = &base.Command{
	Name: "volume init", Synopsis: "Write an example volume file", Args: "[FILE]", MaxArgs: 1, Offline: true,
	Long:    "The default name is volume.hcl. An existing file is not overwritten.",
	Example: "steppe volume init && steppe volume create volume.hcl\nsteppe volume init -type csi",
	New:     func() base.Runner { return &example{} },
}

const hostExample = `type      = "host"
name      = "data"
plugin_id = "mkdir"

# node_id, node_pool and constraints choose the node.
constraint {
  attribute = "${attr.kernel.name}"
  value     = "linux"
}

# One allocation writes at a time. Without a capability every access mode is allowed.
capability {
  access_mode     = "single-node-single-writer"
  attachment_mode = "file-system"
}

# uid and gid set the owner.
parameters {
  mode = "0777"
}
`

type example struct{ kind string }

func (e *example) Flags(fs *flag.FlagSet) { typeFlag(fs, &e.kind, "Default: host.") }

func (e *example) Run(_ context.Context, o *base.IO, args []string) error {
	name := append(args, "volume.hcl")[0]
	var err error
	if e.kind == model.VolumeTypeCSI {
		err = base.WritePrivate(name, csiExample) // private, because the user may add secrets to the file
	} else {
		err = base.WriteNew(name, hostExample)
	}
	if err == nil {
		o.Say("Wrote %s. Make the volume with: steppe volume create %[1]s", name)
	}
	return err
}

type put struct {
	register      bool
	node, id, nfs string
	options       base.Strings
	sizeMB        int
}

func (p *put) Flags(fs *flag.FlagSet) {
	fs.StringVar(&p.node, "node", "", "The `node` of a host volume, by name or id.")
	fs.StringVar(&p.id, "id", "", "The `id` of a volume to change.")
	fs.Bool("detach", false, "Has no effect, because a volume is ready at once.")
	if p.register {
		return
	}
	sizeFlag(fs, &p.sizeMB, "Make a host volume a file system image of this `size`, such as 10GiB. That about halves a database's rate of commits.")
	fs.Func("nfs", "The NFS `export` that the volume is, as server:/path.", func(export string) error {
		if export == "" { // an empty -nfs, as from an unset shell variable, must not create a host volume
			return model.Errorf(model.CodeInvalid, "write server:/path")
		}
		p.nfs = export
		return nil
	})
	fs.Var(&p.options, "o", "Mount `options` for -nfs, separated by commas, as in nfs(5).")
}

func isFile(arg string) bool {
	info, err := os.Stat(arg)
	return err == nil && !info.IsDir() || strings.Contains(arg, "/") || isFileName(arg)
}

func isFileName(arg string) bool {
	return arg == "-" || slices.Contains([]string{".hcl", ".json", ".nomad"}, filepath.Ext(arg))
}

func (p *put) Run(ctx context.Context, o *base.IO, args []string) error {
	switch {
	case p.nfs != "" && p.sizeMB != 0:
		return model.Errorf(model.CodeInvalid, "-size is for host volumes: the NFS server decides the size of its export")
	case p.nfs != "" && (strings.Contains(args[0], "/") || isFileName(args[0])):
		return model.Errorf(model.CodeInvalid, `-nfs takes a NAME, and %q is a file. In a file, write nfs = "server:/export"`, args[0])
	case p.nfs != "":
		return p.putCSI(ctx, o, p.nfsVolume(args[0]))
	case len(p.options) > 0:
		return model.Errorf(model.CodeInvalid, "-o needs -nfs. In a file, write a mount_options block")
	case p.register || isFile(args[0]):
		return p.putFile(ctx, o, args[0])
	}
	if p.node == "" { // a second volume of this name would be empty, and jobs could land on it
		all, err := listVolumes(ctx, o, "", nil)
		if err != nil {
			return err
		}
		switch same := all.where(func(name string) bool { return name == args[0] }); {
		case len(same.host) > 0 && p.sizeMB != 0 && p.sizeMB != same.host[0].SizeMB:
			return model.Errorf(model.CodeConflict, "volume %s exists, and does not have that size: see steppe volume set -help", args[0])
		case len(same.host) > 0:
			o.Say("Volume %s exists on node %s", args[0], base.Clean(same.host[0].NodeName))
			return nil
		case len(same.csi) > 0:
			return model.Errorf(model.CodeConflict,
				"volume %s exists as a CSI or NFS volume: choose another name, or give -node to make a host volume beside it", args[0])
		}
	}
	return p.putHost(ctx, o, &model.HostVolume{Name: args[0]})
}

func (p *put) putFile(ctx context.Context, o *base.IO, name string) error {
	src, err := o.ReadFile(name, tenantspec.MaxFileBytes)
	if err != nil {
		return err
	}
	if tenantspec.IsCSIVolume(name, src) {
		if p.sizeMB != 0 {
			return model.Errorf(model.CodeInvalid, "-size is for host volumes: write capacity_min in the file of a CSI volume")
		}
		v, err := tenantspec.CSIVolume(name, src)
		if err != nil {
			return err
		}
		return p.putCSI(ctx, o, v)
	}
	v, err := tenantspec.Volume(name, src)
	if err != nil {
		return err
	}
	return p.putHost(ctx, o, v)
}

func (p *put) putHost(ctx context.Context, o *base.IO, v *model.HostVolume) error {
	send := o.Client.Volumes().Create
	if p.register {
		send = o.Client.Volumes().Register
	}
	v.ID, v.SizeMB = cmp.Or(p.id, v.ID), cmp.Or(p.sizeMB, v.SizeMB)
	if p.node != "" {
		n, err := o.Node(ctx, p.node)
		if err != nil {
			return err
		}
		v.NodeID = n.ID
	}
	out, err := send(ctx, v)
	if err != nil {
		return err
	}
	if out.Warnings != "" {
		o.Say("Warning: %s", out.Warnings)
	}
	o.Say("Volume %s (%.8s) is ready on node %s", v.Name, out.Volume.ID, base.Clean(out.Volume.NodeName))
	return nil
}

func kind(v *model.HostVolume) string {
	switch {
	case v.Static:
		return "static"
	case v.PluginID == "":
		return "registered"
	}
	return "created"
}

func inNamespace(namespace string) *api.Query { return &api.Query{Namespace: namespace} }

type status struct {
	data               base.DataOptions
	kind, plugin, node string
	short              bool
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.data.DataFlags(fs)
	typeFlag(fs, &s.kind, "Default: both.")
	fs.StringVar(&s.plugin, "plugin-id", "", "List only the CSI volumes of the plugin with this `id`. -verbose adds all that its storage system has.")
	fs.StringVar(&s.plugin, "plugin_id", "", base.Unlisted)
	fs.StringVar(&s.node, "node", "", "List only the volumes that are on this `node`, or attached to it.")
	fs.BoolVar(&s.short, "short", false, "Show a volume without its attachments and allocations.")
}

func (s *status) list(ctx context.Context, o *base.IO) error {
	q := &api.Query{Params: map[string]string{}}
	if s.plugin != "" {
		if s.kind == model.VolumeTypeHost {
			return model.Errorf(model.CodeInvalid, "-plugin-id selects CSI volumes: leave out -type host")
		}
		s.kind = model.VolumeTypeCSI
		q.Params["plugin_id"] = s.plugin
	}
	if s.node != "" {
		n, err := o.Node(ctx, s.node)
		if err != nil {
			return err
		}
		q.Params["node_id"] = n.ID
	}
	all, err := listVolumes(ctx, o, s.kind, q)
	if err != nil {
		return err
	}
	var data any = all.host // scripts expect objects of one type
	if s.kind == model.VolumeTypeCSI {
		data = all.csi
	}
	if done, err := o.Data(s.data, data); done {
		if s.kind == "" && len(all.csi) > 0 {
			o.Say("These are the host volumes. For the CSI and NFS volumes, add -type csi.")
		}
		return err
	}
	o.TableOr("No volumes", []string{"ID", "Name", "Node", "Kind", "State", "Last Backup", "Standby"}, all.rows(o, s.data.Verbose))
	if s.plugin == "" || !s.data.Verbose {
		return nil
	}
	p, err := plugin.Find(ctx, o, s.plugin)
	if err != nil {
		return err
	}
	return listExternal(ctx, o, p)
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	if len(args) == 0 {
		return s.list(ctx, o)
	}
	if s.plugin != "" || s.node != "" {
		return model.Errorf(model.CodeInvalid, "-plugin-id and -node select from the list: leave them out, or leave out the volume")
	}
	found, err := find(ctx, o, s.kind, args[0], false)
	if err != nil {
		return err
	}
	if len(found.csi) > 0 {
		return s.showCSI(ctx, o, found.csi[0])
	}
	v, _, err := o.Client.Volumes().Get(ctx, found.host[0].ID, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(s.data, v); done {
		return err
	}
	fields := []string{"ID", v.ID, "Name", v.Name, "Namespace", v.Namespace, "Kind", kind(v), "State", hostState(v), "Node", v.NodeName,
		"Host Path", v.HostPath, "Kept By", base.Dash(strings.Join(v.KeptBy, ", "))}
	o.Fields(append(fields, copyFields(v)...)...)
	if s.short {
		return nil
	}
	claims := base.Rows(v.Allocations, func(a *model.AllocListStub) []string {
		return []string{base.ShortID(a.ID, s.data.Verbose), a.Name, a.DesiredStatus, a.ClientStatus}
	})
	o.Section("Allocations", []string{"ID", "Name", "Desired", "Status"}, claims)
	return nil
}

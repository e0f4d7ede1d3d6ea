// Package plugin implements the command that shows the plugins for CSI volumes.
package plugin

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Status is "plugin status".
var Status = &base.Command{
	Name: "plugin status", Synopsis: "Show the plugins for CSI volumes, and their health", Args: "[PLUGIN]", MaxArgs: 1,
	Long: "Give a plugin's id or a prefix of it. Without an argument, the command lists all plugins. The built-in NFS client is listed as " +
		model.NFSPlugin + ". Drivers, networks and devices are shown by steppe node status.",
	Example: "steppe plugin status\nsteppe plugin status -verbose ceph",
	New:     func() base.Runner { return &status{} },
}

// List is "plugin list".
var List = &base.Command{
	Name: "plugin list", Synopsis: "List the plugins for CSI volumes",
	Long:    "Lists the plugins, and how many of their instances are healthy.",
	Example: "steppe plugin list",
	New:     Status.Without("short"),
}

type status struct {
	base.DataOptions
	short bool
}

func (s *status) Flags(fs *flag.FlagSet) {
	s.DataFlags(fs)
	fs.BoolVar(&s.short, "short", false, "Show only the summary.")
	fs.Func("type", "The `kind` of plugin: csi is the only one.", func(kind string) error {
		if kind != model.VolumeTypeCSI {
			return model.Errorf(model.CodeInvalid, "only csi plugins are listed here; steppe node status shows the others")
		}
		return nil
	})
}

// Find returns the plugin with this id, or the only one whose id begins with it.
func Find(ctx context.Context, o *base.IO, id string) (*model.CSIPlugin, error) {
	p, _, err := o.Client.CSI().Plugin(ctx, id, nil)
	if model.CodeOf(err) != model.CodeNotFound {
		return p, err
	}
	found, _, err := o.Client.CSI().Plugins(ctx, nil)
	if err != nil {
		return nil, err
	}
	found = slices.DeleteFunc(found, func(p *model.CSIPlugin) bool { return id == "" || !strings.HasPrefix(p.ID, id) })
	switch len(found) {
	case 0:
		return nil, model.Errorf(model.CodeNotFound, "no plugin %q: see steppe plugin status", id)
	case 1:
		p, _, err = o.Client.CSI().Plugin(ctx, found[0].ID, nil)
		return p, err
	}
	return nil, base.Ambiguous("plugin", id, base.Rows(found, row))
}

// Healthy formats how many instances of a plugin work.
func Healthy(healthy, expected int) string {
	if expected == 0 && healthy == 0 {
		return "-"
	}
	return fmt.Sprintf("%d/%d", healthy, expected)
}

func row(p *model.CSIPlugin) []string {
	return []string{p.ID, base.Dash(p.Provider), Healthy(p.ControllersHealthy, p.ControllersExpected), Healthy(p.NodesHealthy, p.NodesExpected)}
}

func (s *status) list(ctx context.Context, o *base.IO) error {
	all, _, err := o.Client.CSI().Plugins(ctx, nil)
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, all); done {
		return err
	}
	o.TableOr("No plugins", []string{"ID", "Provider", "Controllers Healthy", "Nodes Healthy"}, base.Rows(all, row))
	return nil
}

func (s *status) Run(ctx context.Context, o *base.IO, args []string) error {
	if len(args) == 0 {
		return s.list(ctx, o)
	}
	p, err := Find(ctx, o, args[0])
	if err != nil {
		return err
	}
	if done, err := o.Data(s.DataOptions, p); done {
		return err
	}
	o.Fields("ID", p.ID, "Provider", base.Dash(p.Provider), "Version", base.Dash(p.Version),
		"Controllers Healthy", fmt.Sprint(p.ControllersHealthy), "Controllers Expected", fmt.Sprint(p.ControllersExpected),
		"Nodes Healthy", fmt.Sprint(p.NodesHealthy), "Nodes Expected", fmt.Sprint(p.NodesExpected), "Can", base.Dash(abilities(p)))
	if s.short {
		return nil
	}
	names := nodeNames(ctx, o)
	header := []string{"Node", "Allocation", "Healthy", "Message"}
	o.Section("Controllers", header, s.instances(p.Controllers, names, false))
	if s.Verbose {
		header = append(header, "External ID", "Topology")
	}
	o.Section("Nodes", header, s.instances(p.Nodes, names, s.Verbose))
	o.Section("Allocations", []string{"ID", "Name", "Node", "Desired", "Status"}, base.Rows(p.Allocations, func(a *model.AllocListStub) []string {
		return []string{base.ShortID(a.ID, s.Verbose), a.Name, a.NodeName, a.DesiredStatus, a.ClientStatus}
	}))
	return nil
}

// nodeNames maps ids to names. It is empty if the token may not list nodes, and ids are shown instead.
func nodeNames(ctx context.Context, o *base.IO) map[string]string {
	nodes, _, _ := o.Client.Nodes().List(ctx, &api.Query{})
	names := map[string]string{}
	for _, n := range nodes {
		names[n.ID] = n.Name
	}
	return names
}

func (s *status) instances(byNode map[string]*model.CSIInfo, names map[string]string, withTopology bool) [][]string {
	var rows [][]string
	for id, info := range byNode {
		node, ok := names[id]
		if !ok {
			node = base.ShortID(id, s.Verbose)
		}
		row := []string{node, base.Dash(base.ShortID(info.AllocID, s.Verbose)), base.YesNo(info.Healthy), base.Dash(info.HealthDescription)}
		if withTopology {
			own := cmp.Or(info.NodeInfo, &model.CSINodeInfo{})
			row = append(row, base.Dash(own.ID), base.Dash(Topology(own.AccessibleTopology)))
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, slices.Compare)
	return rows
}

// Topology formats the segments of a topology.
func Topology(t *model.CSITopology) string {
	if t == nil {
		return ""
	}
	segments := seq.Map(seq.SortedKeys(t.Segments), func(key string) string { return key + "=" + t.Segments[key] })
	return strings.Join(segments, ", ")
}

// abilities lists what the plugin's controllers offer to users.
func abilities(p *model.CSIPlugin) string {
	var can []string
	for _, info := range p.Controllers {
		c := info.ControllerInfo
		if c == nil {
			continue
		}
		for word, supported := range map[string]bool{
			"create": c.SupportsCreateDelete, "attach": c.SupportsAttachDetach, "list volumes": c.SupportsListVolumes, "clone": c.SupportsClone,
			"snapshot": c.SupportsCreateDeleteSnapshot, "list snapshots": c.SupportsListSnapshots, "expand": c.SupportsExpand,
		} {
			if supported {
				can = append(can, word)
			}
		}
	}
	if len(p.Nodes) > 0 {
		can = append(can, "mount")
	}
	slices.Sort(can)
	return strings.Join(slices.Compact(can), ", ")
}

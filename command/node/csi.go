package node

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// csiPlugins prints the node's plugins for CSI volumes, with the built-in NFS client.
func csiPlugins(o *base.IO, n *model.Node) {
	var rows [][]string
	add := func(id, role string, info *model.CSIInfo) {
		if info != nil {
			rows = append(rows, []string{id, role, base.YesNo(info.Healthy), base.Dash(info.HealthDescription)})
		}
	}
	for _, id := range n.PluginIDs() {
		add(id, model.CSIController, n.ControllerPlugin(id))
		add(id, model.CSINode, n.NodePlugin(id))
	}
	o.Section("CSI Plugins", []string{"ID", "Type", "Healthy", "Message"}, rows)
}

// csiVolumes prints the CSI and NFS volumes that are attached to the node.
func csiVolumes(ctx context.Context, o *base.IO, n *model.Node) {
	q := &api.Query{Namespace: model.AllNamespaces, Params: map[string]string{"node_id": n.ID}}
	volumes, _, _ := o.Client.CSI().Volumes(ctx, q) // error ignored: the token may lack permission to read volumes
	var rows [][]string
	for _, v := range volumes {
		for _, a := range v.Attachments {
			if a.NodeID == n.ID {
				rows = append(rows, []string{o.Name(v.Namespace, v.ID), v.PluginID, a.AccessMode, strings.TrimSuffix(a.State+": "+a.Problem, ": ")})
			}
		}
	}
	o.Section("CSI Volumes", []string{"ID", "Plugin", "Access Mode", "State"}, rows)
}

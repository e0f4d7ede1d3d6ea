package node

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
)

// Purge is "node delete".
var Purge = &base.Command{
	Name: "node delete", Synopsis: "Forget a node that is gone for good", Args: "NODE", MinArgs: 1, MaxArgs: 1,
	Long: "Declares that nothing runs on the node any more. All of its allocations are replaced, " +
		"including those that were waiting for the node to come back. A CSI volume that allows one writer or one node may still need steppe volume detach. " +
		"Its host volumes stay registered, and jobs that need them wait: steppe node lost also brings those back. " +
		"You cannot purge a node that is ready, because it would register again at once.",
	Example: "steppe node delete node-3",
	New:     base.Plain(purge),
}

func purge(ctx context.Context, o *base.IO, args []string) error {
	n, err := o.Node(ctx, args[0])
	if err != nil {
		return err
	}
	if n.Status == model.NodeStatusReady {
		return model.Errorf(model.CodeConflict, "node %s (%s) is ready: move its work with steppe node drain, and run steppe reset on its machine first",
			n.Name, base.ShortID(n.ID, false))
	}
	if err := o.Client.Nodes().Purge(ctx, n.ID); err != nil {
		return err
	}
	o.Say("Node %s (%s) is forgotten", base.Clean(n.Name), base.ShortID(n.ID, false))
	onNode := &api.Query{Namespace: model.AllNamespaces, Params: map[string]string{"node_id": n.ID}}
	attached, _, _ := o.Client.CSI().Volumes(ctx, onNode) // error ignored: the token may lack permission to read volumes
	for _, v := range attached {
		if slices.ContainsFunc(v.Attachments, func(a *model.CSIAttachment) bool { return a.NodeID == n.ID && a.Exclusive() && a.Fence == 0 }) {
			o.Say("Warning: volume %s stays attached to it, and its jobs wait. "+
				"Make sure that the machine is off, and run: steppe volume detach -namespace %s '%s' %s",
				base.Clean(o.Name(v.Namespace, v.ID)), v.Namespace, base.Clean(v.ID), base.Clean(n.Name))
		}
	}
	volumes, _, _ := o.Client.Volumes().List(ctx, onNode)
	for _, v := range volumes {
		if v.Standby != nil && v.Standby.At != 0 {
			o.Say("Warning: volume %s was on it, and its jobs wait. Its standby on node %s was renewed %s. "+
				"To start them there, run: steppe volume promote -namespace %s %.8s",
				base.Clean(o.Name(v.Namespace, v.Name)), base.Clean(v.Standby.NodeName), base.Ago(v.Standby.At), v.Namespace, v.ID)
			continue
		}
		saved, _ := o.Client.Backups().Volumes(ctx, v.ID, &api.Query{Namespace: v.Namespace})
		if len(saved) == 1 && saved[0].Last() != nil {
			o.Say("Warning: volume %s was on it, and its jobs wait. Its last backup was made %s. "+
				"To get that on another node, run: steppe volume restore -namespace %s -node NODE %.8s",
				base.Clean(o.Name(v.Namespace, v.Name)), base.Ago(saved[0].Last().At), v.Namespace, v.ID)
			continue
		}
		o.Say("Warning: volume %s was on it, and its jobs wait. Run steppe join on that machine, "+
			"or copy the data to another node and run: steppe volume adopt %.8s",
			base.Clean(o.Name(v.Namespace, v.Name)), v.ID)
	}
	return nil
}

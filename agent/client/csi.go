package client

import (
	"context"
	"maps"
	"reflect"

	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/nfs"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// assembleCSI sets up the node's support for CSI volumes. found holds the storage plugins from plugin_dir that can mount such volumes.
func (c *Client) assembleCSI(found map[string]csi.Direct) (err error) {
	mounter := nfs.New()
	direct := map[string]csi.Direct{}
	maps.Copy(direct, found)
	direct[model.NFSPlugin] = csi.Direct{
		Use: func(ctx context.Context, use func(context.Context, plugins.VolumeMounter) error) error {
			return use(ctx, mounter)
		},
		Problem: nfs.Problem(),
	}
	node := c.description.current()
	proof := c.proof()
	c.csi, err = csi.New(csi.Config{
		Dir: c.cfg.CSIDir, BootID: c.cfg.bootID(), NodeName: node.Name, Direct: direct, Changed: c.description.csiPlugins, Logger: c.log,
		Live: func(id string) bool { return c.allocs.MayRun(id) },
		Grant: func(ctx context.Context, allocID, request string) (*msg.CSIGrantResponse, error) {
			return atServer(c, msg.CSIGrant)(ctx, &msg.CSIGrantRequest{NodeProof: proof, AllocID: allocID, Request: request})
		},
	})
	return err
}

// runCSI cleans up after the agent's previous run, and stops all CSI operations when ctx ends.
func (c *Client) runCSI(ctx context.Context) error {
	c.csi.Start()
	<-ctx.Done()
	c.csi.Close()
	return nil
}

// csiPlugins replaces the state of the node's plugin tasks.
func (b *nodeDescription) csiPlugins(nodes, controllers map[string]*model.CSIInfo) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if reflect.DeepEqual(nodes, b.node.CSINodePlugins) && reflect.DeepEqual(controllers, b.node.CSIControllerPlugins) {
		return
	}
	next := *b.node
	next.CSINodePlugins = nodes
	next.CSIControllerPlugins = controllers
	b.replace(&next)
}

package client

import (
	"context"
	"maps"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kinds"
)

// nodeMeta applies the requested changes, if any, and returns the node's metadata. Changes survive a restart of
// the agent, and override its configuration.
func (c *Client) nodeMeta(ctx context.Context, req *msg.NodeMetaRequest) (*msg.NodeMetaResponse, error) {
	if len(req.Meta) > 0 {
		if err := c.setMeta(ctx, req.Meta); err != nil {
			return nil, err
		}
	}
	all, dynamic, static := c.description.meta()
	return &msg.NodeMetaResponse{Meta: all, Dynamic: dynamic, Static: static}, nil
}

func (c *Client) setMeta(ctx context.Context, change map[string]*string) error {
	c.naming.Lock() // so that the state file and the node description get changes in the same order
	defer c.naming.Unlock()
	_, now, static := c.description.meta()
	next := changedMeta(now, static, change)
	if err := model.CheckNodeMeta(next); err != nil {
		return err
	}
	if err := c.store.Write(ctx, db.PutMeta(next)); err != nil {
		return err
	}
	c.description.setMeta(next)
	return nil
}

// takeLabels stores the pool and the meta that the servers have given the node, and tells them so.
func (c *Client) takeLabels(ctx context.Context, labels *kinds.Labels) error {
	if err := c.setMeta(ctx, model.MetaChanges(c.description.current().Meta, labels.Meta)); err != nil {
		return err
	}
	record := &db.PoolRecord{Configured: c.cfg.NodePool, Assigned: labels.Pool}
	if err := c.store.Write(ctx, db.PutPool(record)); err != nil {
		return err
	}
	c.description.setPool(record)
	return nil
}

// changedMeta returns the run-time metadata after a change. A nil value hides a configured key.
func changedMeta(now map[string]*string, static map[string]string, change map[string]*string) map[string]*string {
	next := map[string]*string{}
	maps.Copy(next, now)
	for k, v := range change {
		if _, configured := static[k]; v == nil && !configured {
			delete(next, k)
			continue
		}
		next[k] = v
	}
	return next
}

// mergedMeta returns the configured metadata, overridden by the values that were set at run time.
func mergedMeta(static map[string]string, dynamic map[string]*string) map[string]string {
	out := maps.Clone(static)
	for k, v := range dynamic {
		if v == nil {
			delete(out, k)
			continue
		}
		out[k] = *v
	}
	return out
}

package client

import (
	"context"
	"maps"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// Limits on the node metadata that is set at run time. They are needed because every server stores the metadata of every node.
const (
	maxMetaKey   = 128
	maxMetaBytes = 16 << 10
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
	if err := checkMeta(next); err != nil {
		return err
	}
	if err := c.store.Write(ctx, db.PutMeta(next)); err != nil {
		return err
	}
	c.description.setMeta(next)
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

func checkMeta(m map[string]*string) error {
	size := 0
	for k, v := range m {
		if k == "" || len(k) > maxMetaKey || strings.ContainsFunc(k, func(r rune) bool {
			return unicode.IsSpace(r) || unicode.IsControl(r) || strings.ContainsRune(`=${}"`, r)
		}) {
			return model.Errorf(model.CodeInvalid, "metadata key %q: a key has 1 to %d characters, without spaces and without any of =${}\"", k, maxMetaKey)
		}
		size += len(k)
		if v != nil {
			size += len(*v)
		}
	}
	if size > maxMetaBytes {
		return model.Errorf(model.CodeInvalid, "the metadata set on this node would have %d bytes; %d is the limit", size, maxMetaBytes)
	}
	return nil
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

package fsm

import (
	"maps"

	"github.com/steppe-project/steppe/model"
	declared "github.com/steppe-project/steppe/model/kinds"
)

// LabelNode gives a node a pool and meta, and keeps them for its agent. It fails with conflict if the node is gone. No value.
type LabelNode struct {
	Labels declared.Labels
	// Class is the node's new ComputedClass.
	Class string
}

func (*LabelNode) needsNewestLevel() bool { return true }

func (c *LabelNode) apply(x *tx) (result, error) {
	now := x.Node(c.Labels.NodeID)
	if now == nil {
		return nil, model.Errorf(model.CodeConflict, "the node has left the cluster")
	}
	next := *now
	next.NodePool, next.Meta, next.ComputedClass = c.Labels.Pool, c.Labels.Meta, c.Class
	x.addPool(next.NodePool)
	x.Put(&c.Labels)
	return nil, x.putNode(&next)
}

// ForgetLabels deletes the labels that a node has stored, unless it has got newer ones meanwhile. No value.
type ForgetLabels struct{ Labels declared.Labels }

func (*ForgetLabels) needsNewestLevel() bool { return true }

func (c *ForgetLabels) apply(x *tx) (result, error) {
	if now := x.Labels(c.Labels.NodeID); now != nil && now.Pool == c.Labels.Pool && maps.Equal(now.Meta, c.Labels.Meta) {
		x.Delete(now)
	}
	return nil, nil
}

// addPool creates the pool that a node names, if that is missing.
func (x *tx) addPool(name string) {
	if x.NodePool(name) == nil {
		x.Put(&model.NodePool{Name: name, CreateIndex: x.index, ModifyIndex: x.index})
	}
}

package control

import (
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// ClusterID gives a new cluster its id. It never replaces one.
type ClusterID struct{ id string }

// NewClusterID makes the component. The caller generates the random id, so that Step stays deterministic.
func NewClusterID(id string) *ClusterID { return &ClusterID{id: id} }

// Name implements loop.Component.
func (c *ClusterID) Name() string { return "cluster-id" }

// Reads implements loop.Component.
func (c *ClusterID) Reads() []state.Table { return []state.Table{state.TableConfig} }

// Reset implements loop.Component.
func (c *ClusterID) Reset(*state.Snapshot) {}

// Observe implements loop.Component.
func (c *ClusterID) Observe([]state.Change) {}

// Step implements loop.Component.
func (c *ClusterID) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	if snap.ClusterMetadata() != nil {
		return nil, time.Time{}
	}
	meta := &model.ClusterMetadata{ClusterID: c.id, CreateTime: now.UnixNano()}
	return []fsm.Command{proposal.Of(&fsm.ClusterMetadata{Metadata: meta})}, time.Time{}
}

package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// SchedulerConfig replaces the scheduler configuration. With CAS, it does so only if the current ModifyIndex
// equals Index. Value: *ConfigResult.
type SchedulerConfig struct {
	Config *model.SchedulerConfiguration
	CAS    bool
	Index  uint64
}

// ConfigResult reports whether a configuration was replaced. Updated is false if the check-and-set failed.
type ConfigResult struct{ Updated bool }

func (c *SchedulerConfig) apply(x *tx) (result, error) {
	if c.Config == nil {
		return nil, model.Errorf(model.CodeInvalid, "the scheduler configuration is missing")
	}
	now := x.Txn.SchedulerConfig()
	if c.CAS && now.ModifyIndex != c.Index {
		return &ConfigResult{}, nil
	}
	next := *c.Config
	next.CreateIndex, next.ModifyIndex = now.CreateIndex, x.index
	x.Put(&next)
	return &ConfigResult{Updated: true}, nil
}

// OnHold pauses scheduling in a temporary store that is about to be restored into a different cluster, and returns the
// resulting state. It also writes the target cluster's metadata, so that the next restore of a foreign snapshot is detected
// too.
func OnHold(scratch *state.Store, cluster *model.ClusterMetadata) *state.Snapshot {
	x := scratch.Begin(scratch.Snapshot().Index())
	config := *x.SchedulerConfig()
	config.RestoreHold = true
	x.Put(&config)
	x.Put(cluster)
	x.Publish()
	return scratch.Snapshot()
}

// AutopilotConfig replaces the autopilot configuration. With CAS, it does so only if the current ModifyIndex
// equals Index. Value: *ConfigResult.
type AutopilotConfig struct {
	Config *model.AutopilotConfiguration
	CAS    bool
	Index  uint64
}

func (c *AutopilotConfig) apply(x *tx) (result, error) {
	if c.Config == nil {
		return nil, model.Errorf(model.CodeInvalid, "the autopilot configuration is missing")
	}
	now := x.Txn.AutopilotConfig()
	if c.CAS && now.ModifyIndex != c.Index {
		return &ConfigResult{}, nil
	}
	next := *c.Config
	next.CreateIndex, next.ModifyIndex = now.CreateIndex, x.index
	x.Put(&next)
	return &ConfigResult{Updated: true}, nil
}

// ClusterMetadata sets the cluster's identity. Only the first such command has an effect. A CreateTime of 0
// becomes the entry's time. Value: *model.ClusterMetadata, the stored metadata.
type ClusterMetadata struct{ Metadata *model.ClusterMetadata }

func (c *ClusterMetadata) apply(x *tx) (result, error) {
	if now := x.Txn.ClusterMetadata(); now != nil {
		return now, nil
	}
	if c.Metadata == nil || c.Metadata.ClusterID == "" {
		return nil, model.Errorf(model.CodeInvalid, "the cluster needs an id")
	}
	next := *c.Metadata
	next.CreateTime = cmp.Or(next.CreateTime, x.time)
	x.Put(&next)
	return &next, nil
}

// States of a signing key.
const (
	signingActive   = "active"
	signingInactive = "inactive"
)

// SigningKey adds a key for workload identities or changes its state. Activating a key deactivates the previous
// one. No value.
type SigningKey struct{ Key *model.SigningKey }

func (c *SigningKey) apply(x *tx) (result, error) {
	if c.Key == nil || c.Key.KeyID == "" || c.Key.State != signingActive && c.Key.State != signingInactive {
		return nil, model.Errorf(model.CodeInvalid, "a signing key needs an id and the state active or inactive")
	}
	next := *c.Key
	next.CreateIndex, next.ModifyIndex = x.index, x.index
	if now := x.Txn.SigningKey(next.KeyID); now != nil {
		next.CreateIndex, next.CreateTime = now.CreateIndex, now.CreateTime
	} else if next.CreateTime == 0 {
		next.CreateTime = x.time
	}
	if next.State == signingActive {
		x.retireSigningKeys(next.KeyID)
	}
	x.Put(&next)
	return nil, nil
}

// retireSigningKeys makes all signing keys inactive, except the one with the given ID.
func (x *tx) retireSigningKeys(but string) {
	for _, k := range slices.Collect(x.SigningKeys()) {
		if k.State == signingActive && k.KeyID != but {
			next := *k
			next.State, next.ModifyIndex = signingInactive, x.index
			x.Put(&next)
		}
	}
}

// DeleteSigningKey removes an inactive key. Fails with not_found, or conflict
// for the active one. No value.
type DeleteSigningKey struct{ KeyID string }

func (c *DeleteSigningKey) apply(x *tx) (result, error) {
	now := x.Txn.SigningKey(c.KeyID)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "signing key not found")
	}
	if now.State == signingActive {
		return nil, model.Errorf(model.CodeConflict, "the active signing key cannot be deleted")
	}
	x.Delete(now)
	return nil, nil
}

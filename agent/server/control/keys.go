package control

import (
	"crypto/ed25519"
	"crypto/rand"
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// KeyMaterial is the random input of Keys. It is generated outside, so that Step stays
// deterministic.
type KeyMaterial struct {
	ClusterID string
	KeyID     string
	// Public and Private are an ed25519 key pair.
	Public, Private []byte
}

// GenerateKey returns new random ids and a new key pair.
func GenerateKey() (KeyMaterial, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return KeyMaterial{}, model.Errorf(model.CodeInternal, "generate signing key: %w", err)
	}
	return KeyMaterial{ClusterID: proposal.RandomID(), KeyID: proposal.RandomID(), Public: public, Private: private}, nil
}

// Key is the material's signing key, as the active one.
func (m KeyMaterial) Key(now time.Time) *model.SigningKey {
	return &model.SigningKey{KeyID: m.KeyID, Algorithm: "EdDSA", Public: m.Public, Private: m.Private, State: "active", CreateTime: now.UnixNano()}
}

// Keys gives a new cluster its id and its first signing key. It never replaces existing ones.
type Keys struct{ material KeyMaterial }

// NewKeys makes the component; material is used if the cluster has none.
func NewKeys(material KeyMaterial) *Keys { return &Keys{material: material} }

// Name implements loop.Component.
func (k *Keys) Name() string { return "keys" }

// Reads implements loop.Component.
func (k *Keys) Reads() []state.Table { return []state.Table{state.TableConfig} }

// Reset implements loop.Component.
func (k *Keys) Reset(*state.Snapshot) {}

// Observe implements loop.Component.
func (k *Keys) Observe([]state.Change) {}

// Step implements loop.Component.
func (k *Keys) Step(now time.Time, snap *state.Snapshot) ([]fsm.Command, time.Time) {
	var cmds []fsm.Command
	if snap.ClusterMetadata() == nil {
		cmds = append(cmds, proposal.Of(&fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{
			ClusterID: k.material.ClusterID, CreateTime: now.UnixNano(),
		}}))
	}
	for range snap.SigningKeys() {
		return cmds, time.Time{}
	}
	return append(cmds, proposal.Of(&fsm.SigningKey{Key: k.material.Key(now)})), time.Time{}
}

package noderelay

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func TestOnlyTheReplacementsNodeGetsADisk(t *testing.T) {
	store := state.New()
	x := store.Begin(1)
	for _, id := range []string{"old", "new"} {
		x.Put(&model.Node{ID: id, SecretID: id, Status: model.NodeStatusReady, Attributes: map[string]string{model.AttrVolumesDir: "/v"}})
	}
	x.Put(&model.Node{ID: "restarts", Status: model.NodeStatusAway, Attributes: map[string]string{model.AttrVolumesDir: "/v"}})
	placed := time.Now().Add(-2 * time.Hour)
	x.Put(&model.Node{ID: "cut off", Status: model.NodeStatusDown, StatusUpdatedAt: placed.Add(time.Minute).Unix()})
	x.Put(&model.Node{ID: "replaced", Status: model.NodeStatusDown, StatusUpdatedAt: placed.Unix()})
	x.Put(&model.Allocation{ID: "heir", NodeID: "new", CreateTime: placed.UnixNano(), DiskFrom: []*model.DiskSource{
		{AllocID: "d", NodeID: "cut off"}, {AllocID: "e", NodeID: "replaced"},
		{AllocID: "a", NodeID: "old"}, {AllocID: "b", NodeID: "gone"}, {AllocID: "c", NodeID: "restarts"},
	}})
	x.Publish()
	ask := func(node, secret, from string) error {
		_, err := New(Config{Store: store}).diskSource(&msg.DiskRequest{NodeProof: msg.NodeProof{NodeID: node, SecretID: secret}, AllocID: "heir", From: from})
		return err
	}
	if err, lost := ask("new", "new", "a"), ask("new", "new", "b"); err != nil || model.CodeOf(lost) != model.CodeNotFound {
		t.Errorf("from a live node: %v; from a lost one: %v", err, lost)
	}
	if err := ask("new", "new", "c"); err != nil {
		t.Errorf("from a node whose agent restarts: %v", err)
	}
	during, before := ask("new", "new", "d"), ask("new", "new", "e")
	if model.CodeOf(during) != model.CodeUnavailable || model.CodeOf(before) != model.CodeNotFound {
		t.Errorf("from a node that went down during the move: %v; before it: %v", during, before)
	}
	for i, err := range []error{ask("old", "old", "a"), ask("new", "wrong", "a"), ask("new", "new", "other")} {
		if model.CodeOf(err) != model.CodeDenied {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

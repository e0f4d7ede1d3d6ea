package admit

import (
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

func TestTrashedVolumesFollowAMachineThatJoinsAgain(t *testing.T) {
	s, n := newStage(), goodNode()
	s.Must(&fsm.RegisterNode{Node: n})
	for _, id := range []string{"kept", "lost"} {
		v := model.HostVolume{ID: id, Namespace: "default", Name: id, NodeID: n.ID, NodeName: n.Name, PluginID: model.VolumePlugin, State: model.VolumeReady}
		s.Must(&fsm.PutVolume{Volume: v})
		s.Must(&fsm.TrashVolume{ID: id})
	}
	if _, err := msg.NodePurge.Call(t.Context(), s.call, &msg.NodeWriteRequest{NodeID: n.ID}); err != nil {
		t.Fatal(err)
	}
	s.Must(&fsm.CreateJoinTokens{Tokens: []join.Token{{ID: "t", Digest: "t", Role: join.Client, ExpireTime: 1 << 62}}})
	s.Must(&fsm.JoinAgent{Digest: "t", Agent: join.Agent{ID: "again", Name: n.Name, Key: "k"}})
	request := &msg.NodeReplaceRequest{AgentID: "again", Return: join.Return{Volumes: []string{"kept"}, VolumesDir: "/data"}}
	if _, err := New(Config{Store: s.Store, Proposer: s}).nodeReplace(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	for id, want := range map[string]string{"kept": "again", "lost": n.ID} {
		if got := s.Store.Snapshot().TrashedVolume(id).Volume.NodeID; got != want {
			t.Errorf("volume %s is on node %s, want %s", id, got, want)
		}
	}
}

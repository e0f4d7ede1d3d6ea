package admit

import (
	"context"
	"log/slog"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestVolumeGrowsOnlyWithinItsDisk(t *testing.T) {
	s, n := newStage(), goodNode()
	n.Attributes = map[string]string{model.AttrResizes: "exec"}
	node := rpc.NewServer(rpc.Config{Logger: slog.New(slog.DiscardHandler)})
	rpc.Handle(node, msg.ClientVolume, func(_ context.Context, r *msg.ClientVolumeRequest) (*msg.VolumeResponse, error) {
		if !r.CheckSize || r.Volume.SizeMB > 1000 {
			return nil, model.Errorf(model.CodeInvalid, "no room")
		}
		return &msg.VolumeResponse{}, nil
	})
	h := New(Config{Store: s.Store, Node: func(string) rpc.Caller { return node.Caller() }})
	s.Must(&fsm.RegisterNode{Node: n})
	s.Must(&fsm.PutVolume{Volume: model.HostVolume{
		ID: "v", Namespace: "default", Name: "data", NodeID: n.ID, PluginID: model.VolumePlugin, State: model.VolumeReady, SizeMB: 100,
	}})
	for sizeMB, want := range map[int]model.Code{500: "", 5000: model.CodeInvalid} {
		job := web()
		job.Namespace = "default"
		job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Type: model.VolumeTypeHost, Source: "data", SizeMB: sizeMB}}
		if err := h.checkSizes(t.Context(), s.Store.Snapshot(), job); model.CodeOf(err) != want {
			t.Errorf("%d MB: got %v, want the code %q", sizeMB, err, want)
		}
	}
}

package csi

import (
	"slices"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// localDisks makes a volume in the zone of node b, and gives each node a snapshot that only it knows.
func localDisks(s *stage) {
	s.locked(func() { s.disks = map[string][]string{"a": {"of-a"}, "b": {"of-b", "ext-data"}, "c": {"of-c"}} })
	v := volume(model.AccessWriter)
	v.RequestedTopologies = &model.CSITopologyRequest{Required: []*model.CSITopology{{Segments: map[string]string{"zone": "b"}}}}
	s.create(v)
}

func TestCallsReachTheNodeWithTheDisk(t *testing.T) {
	play(t, func(s *stage) {
		localDisks(s)
		var listed []string
		for q := (&msg.CSIExternalQuery{PluginID: plugin, QueryOptions: msg.QueryOptions{PerPage: 3}}); len(listed) == 0 || q.NextToken != ""; {
			page, err := s.h.listSnapshots(s.t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			listed, q.NextToken = append(listed, seq.Map(page.Snapshots, func(s *model.CSISnapshot) string { return s.ID })...), page.NextToken
		}
		if want := []string{"ext-data", "of-a", "of-b", "of-c"}; !slices.Equal(listed, want) {
			t.Errorf("listed %v, want %v", listed, want)
		}
		clone, restored := volume(model.AccessWriter), volume(model.AccessWriter)
		clone.ID, clone.CloneID, restored.ID, restored.SnapshotID = "clone", "data", "restored", "of-c"
		s.create(clone)
		s.create(restored)
		_, err := s.h.deleteSnapshot(s.t.Context(), &msg.CSISnapshotRequest{Snapshot: model.CSISnapshot{PluginID: plugin, ID: "of-c"}})
		if err != nil || len(s.disks["c"]) > 0 {
			t.Errorf("node c still has %v: %v", s.disks["c"], err)
		}
	})
}

func TestCallsThatCannotReachTheDiskAreRefused(t *testing.T) {
	for want, lose := range map[string]func(*stage){
		"its node b is down": func(s *stage) { s.powerOff("b") },
		"none runs where": func(s *stage) {
			s.register("b", func(n *model.Node) { n.CSINodePlugins, n.CSIControllerPlugins = nil, nil })
		},
	} {
		play(t, func(s *stage) {
			localDisks(s)
			lose(s)
			_, err := s.h.delete(s.t.Context(), &msg.CSIVolumeIDRequest{ID: "data"})
			wantText(t, err, want)
			_, err = s.h.listSnapshots(s.t.Context(), &msg.CSIExternalQuery{PluginID: plugin})
			wantText(t, err, want)
			_, err = s.h.deleteSnapshot(s.t.Context(), &msg.CSISnapshotRequest{Snapshot: model.CSISnapshot{PluginID: plugin, ID: "of-b"}})
			wantText(t, err, want)
			if v := s.Store.Snapshot().CSIVolume(model.DefaultNamespace, "data"); v == nil || v.State != model.VolumeReady {
				t.Errorf("the refused deletion has left %+v", v)
			}
		})
	}
}

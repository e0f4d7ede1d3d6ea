package control

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestPluginsLeaveLast(t *testing.T) {
	for _, detaches := range []bool{true, false} {
		s := newDrainStage(t)
		s.node(0, 1000)
		s.job("logs", model.JobTypeSystem, 1, 1)
		s.job("plugin", model.JobTypeSystem, 1, 1)
		j := s.Store.Snapshot().Job(model.DefaultNamespace, "plugin").Copy()
		j.TaskGroups[0].Tasks[0].CSIPluginConfig = &model.TaskCSIPluginConfig{ID: "disks", Type: model.CSINode}
		s.Must(&fsm.RegisterJob{Job: j})
		s.Must(&fsm.PutCSIVolume{Volume: model.CSIVolume{Namespace: model.DefaultNamespace, ID: "data", State: model.VolumeReady}})
		s.Must(&fsm.PutAttachment{Attachment: model.CSIAttachment{Namespace: model.DefaultNamespace, VolumeID: "data", NodeID: testID(0)}})
		s.pass(2*time.Second, nil)

		s.drain(0, model.DrainSpec{Deadline: 10 * time.Second})
		s.pass(30*time.Second, nil)
		if on := s.on(0); on["logs"] != 0 || on["plugin"] != 1 || s.status(0) != "draining" {
			t.Fatalf("while a volume is attached, the node runs %v and is %s", on, s.status(0))
		}
		if detaches {
			s.Must(&fsm.PutAttachment{Attachment: *s.Store.Snapshot().CSIAttachment(model.DefaultNamespace, "data", testID(0)), Delete: true})
		} else {
			s.pass(unmountTime, nil)
		}
		s.pass(3*time.Second, nil)
		if on := s.on(0); len(on) != 0 || s.status(0) != "complete" {
			t.Errorf("detached: %v; the node runs %v and is %s", detaches, on, s.status(0))
		}
	}
}

package admit

import (
	"testing"

	"github.com/steppe-project/steppe/agent/server/memlog"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

func TestCanaryOnAVolumeWithOneWriter(t *testing.T) {
	for mode, refused := range map[string]bool{model.AccessWriter: true, model.AccessMultiNodeMultiWriter: false} {
		log := memlog.New()
		log.Must(&fsm.PutCSIVolume{Volume: model.CSIVolume{
			Namespace: model.DefaultNamespace, ID: "data", PluginID: "disks", RequestedCapabilities: []*model.CSIVolumeCapability{{AccessMode: mode}},
		}})
		job := &model.Job{Namespace: model.DefaultNamespace, TaskGroups: []*model.TaskGroup{{
			Update: &model.UpdateStrategy{Canary: 1}, Volumes: map[string]*model.VolumeRequest{"v": {Type: model.VolumeTypeCSI, Source: "data"}},
		}}}
		if err := checkCanaries(log.Store.Snapshot(), job); (err != nil) != refused {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

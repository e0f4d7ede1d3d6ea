package reconcile_test

import (
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

func TestOnlyTheSizeOfACSIVolumeChangesInPlace(t *testing.T) {
	job := func(kind string, sizeMB int) *model.Job {
		return &model.Job{TaskGroups: []*model.TaskGroup{{Name: "g", Volumes: map[string]*model.VolumeRequest{"v": {Type: kind, SizeMB: sizeMB}}}}}
	}
	from := job("csi", 20)
	if reconcile.Changed(from, job("csi", 40), "g") || from.TaskGroups[0].Volumes["v"].SizeMB != 20 {
		t.Error("growing replaces the instances, or changes the earlier job")
	}
	if !reconcile.Changed(job("host", 20), job("host", 40), "g") {
		t.Error("the size of a host volume changes in place")
	}
}

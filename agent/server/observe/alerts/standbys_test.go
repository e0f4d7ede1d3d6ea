package alerts

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/steppe-project/steppe/model"
)

func TestStandbyThatFallsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		standby := func(s model.VolumeStandby) { w.put(&model.VolumeCopies{VolumeID: "v", Standby: &s}) }
		w.put(&model.HostVolume{ID: "v", Name: "data", Namespace: model.DefaultNamespace, Policy: &model.VolumePolicy{Standby: true}})
		standby(model.VolumeStandby{NodeName: "n2", Since: time.Now().UnixNano()})
		w.after(time.Hour) // the first copy of a large volume
		standby(model.VolumeStandby{NodeName: "n2", At: time.Now().UnixNano(), Problem: "node n2 is down"})
		w.after(4 * time.Minute)
		w.after(2*time.Minute, "warning standby_behind volume data")
		w.episodes(1, "node n2 is down")
		standby(model.VolumeStandby{NodeName: "n2", At: time.Now().UnixNano()})
		w.after(2 * time.Minute)
	})
}

func TestAutomaticPromotionIsToldForAnHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		now := time.Now().UnixNano()
		w.put(&model.HostVolume{ID: "v", Name: "data", Namespace: model.DefaultNamespace, Policy: &model.VolumePolicy{Standby: true}})
		w.put(&model.VolumeCopies{
			VolumeID: "v", Standby: &model.VolumeStandby{Since: now},
			Move: &model.VolumeMove{Phase: model.MoveDone, FromNodeName: "n1", NodeName: "n2", AsOf: now, Automatic: true, EndedAt: now},
		})
		w.after(59*time.Minute, "warning standby_promoted volume data")
		w.episodes(1, "node n1 was lost")
		w.after(3 * time.Minute)
	})
}

func TestStatefulInstanceOnADeadMachine(t *testing.T) {
	for count, want := range map[int][]string{
		1: {"critical no_instances job db", "critical node_down node n1"},
		3: {"critical node_down node n1", "warning instance_down job db"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t)
			node := newNode("n1", model.NodeStatusReady)
			job := newJob("db", model.JobTypeService, count)
			job.TaskGroups[0].Stateful = &model.StatefulConfig{}
			w.put(node, job, &model.HostVolume{ID: "v", Name: "data", Namespace: model.DefaultNamespace, NodeID: node.ID})
			w.put(&model.VolumeCopies{VolumeID: "v", Standby: &model.VolumeStandby{NodeName: "n2", At: time.Now().UnixNano()}})
			for i := range count {
				a := newAlloc(job, i, event(model.EventStarted))
				if i == 0 {
					a.NodeID = node.ID
					a.Volumes = []*model.VolumeClaim{{ID: "v", Name: "data"}}
				}
				w.put(a)
			}
			w.after(time.Minute)
			w.put(newNode("n1", model.NodeStatusDown)) // its allocation still counts as running
			w.after(70*time.Second, want...)
			w.episodes(2, "its node n1 is down. Volume data has a standby on node n2; next: steppe volume promote -dry-run data")
			w.episodes(2, "steppe node lost "+node.ID[:8])
			w.put(node)
			w.after(2 * time.Minute)
		})
	}
}

func TestVolumeThatAPluginCannotGrow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		job := newJob("web", model.JobTypeService, 1)
		a := newAlloc(job, 0, event(model.EventStarted))
		a.Volumes = []*model.VolumeClaim{{Name: "data", PluginID: "disks"}}
		volume := func(problem string) {
			w.put(&model.CSIVolume{Namespace: job.Namespace, ID: "data", Jobs: []string{job.ID}, Problem: problem})
		}
		w.put(job, a)
		volume("")
		w.after(time.Hour)
		volume("too large")
		w.after(time.Minute)
		w.after(2*time.Minute, "warning volume_broken job web")
		w.episodes(1, "volume data: too large")
		volume("")
		w.after(2 * time.Minute)
	})
}

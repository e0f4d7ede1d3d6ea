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

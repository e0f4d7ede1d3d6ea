package timerestore

import (
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

func TestNoTrialOfReplacedData(t *testing.T) {
	for restore, want := range map[*backup.Restore]bool{
		nil:                                 true,
		{Phase: backup.Restored, Ended: 5}:  true,
		{Phase: backup.Failed, Ended: 30}:   true,
		{Phase: backup.Restored, Ended: 30}: false,
	} {
		store := state.New()
		x := store.Begin(1)
		x.Put(&model.HostVolume{ID: "v", Namespace: "default", Name: "db-data"})
		x.Put(&backup.Log{ID: "l", Namespace: "default", Name: "db", Through: 20, Source: &backup.LogSource{}})
		points := []backup.Point{{At: 10, Base: &backup.LogBase{LogID: "l"}}}
		x.Put(&backup.Volume{ID: "v", Namespace: "default", Name: "db-data", Restore: restore, Points: points})
		x.Publish()
		if got := coversPresentData(store.Snapshot(), &model.Job{Namespace: "default", ID: "db"}); got != want {
			t.Errorf("after the restore %+v: got %t", restore, got)
		}
	}
}

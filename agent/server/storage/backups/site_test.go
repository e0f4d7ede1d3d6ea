package backups

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/model/backup"
)

func TestOnlyTheOwnerMarksDamage(t *testing.T) {
	first, address, key := newCluster(t)
	first.after(aDay)
	id := first.Store.Snapshot().BackupVolume("db").Last().ID
	for _, pack := range must(filepath.Glob(filepath.Join(address, "*", "db", "packs", "*"))) {
		must(0, os.Truncate(pack, 1))
	}
	marks := func(w *world) bool {
		before, name := stored(address), engine.VolumeRepository("db")
		s := must(w.openToRead(w.ctx(), w.Store.Snapshot().BackupConfig()))
		err := engine.NewRepository(s.StoreOf(name), s.KeyOf(name)).Verify(w.ctx(), id, true)
		if !errors.As(err, new(*engine.Damage)) {
			t.Fatalf("the damage is not reported: %v", err)
		}
		return stored(address) != before
	}
	if marks(recovered(first, address, key)) {
		t.Error("a cluster on hold has written")
	}
	owner := newWorld(t, "third")
	must(owner.begin(backup.Setup{Address: address, Key: key, TakeOver: true}))
	if marks(first) || !marks(owner) {
		t.Error("the displaced cluster has written, or the owner has not")
	}
}

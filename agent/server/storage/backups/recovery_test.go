package backups

import (
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

func TestRecoveryPointsToTheFormerPrimary(t *testing.T) {
	const namespace, name = model.DefaultNamespace, "pg-data"
	w := newWorld(t, "second")
	row := backup.Volume{ID: "new", Namespace: namespace, Name: name, Restore: &backup.Restore{Phase: backup.Missing}}
	groups := []*model.TaskGroup{{Name: "pg", Tasks: []*model.Task{{Name: "pg"}}}}
	w.put(&row, &model.Job{Namespace: namespace, ID: "pg", Meta: map[string]string{apps.MetaDatabase: "postgres"}, TaskGroups: groups},
		&model.HostVolume{ID: "new", Namespace: namespace, Name: name}, &backup.Config{Recovery: &backup.Recovery{}},
		&backup.Volume{ID: "old", Namespace: namespace, Name: name, Record: &model.HostVolume{CreateIndex: 100}, Points: []backup.Point{{At: 1}}})
	snap := w.Store.Snapshot()
	has(t, strings.Join(w.releaseWarnings(snap), "\n"), "steppe job restore pg")
	has(t, w.view(snap, row).Restore.Job, "pg")
}

func TestRestoresOnHoldDoNotBlameANode(t *testing.T) {
	next := recovered(newDatabase(t))
	_, err := next.restore(backup.RestoreRequest{Volume: "files"})
	failsWith(t, err, "of the original cluster")
	_, err = next.PlanCopy(next.ctx(), &model.Job{Namespace: model.DefaultNamespace, ID: "pg"}, 1, "copy", "")
	failsWith(t, err, "on hold")
}

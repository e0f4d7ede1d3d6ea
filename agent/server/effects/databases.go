package effects

import (
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// CheckDatabases refuses a write that deletes a database, and leaves an app with its URL. jobs are those that the write names.
func CheckDatabases(before, after *state.Snapshot, jobs ...model.NamespacedID) error {
	for _, id := range jobs {
		was := before.Job(id.Namespace, id.ID)
		if was == nil || !verdict.IsDatabase(was) || after.Job(id.Namespace, id.ID) != nil {
			continue
		}
		if err := checkUnattached(after, was); err != nil {
			return err
		}
	}
	return nil
}

// CheckVolumeDeletion refuses to delete the volume of an attached database. A stopped database does not hold its volume, and would
// start again empty.
func CheckVolumeDeletion(before *state.Snapshot, v *model.HostVolume) error {
	name, named := strings.CutSuffix(v.Name, apps.DataSuffix)
	job := before.Job(v.Namespace, name)
	if !named || job == nil || !verdict.IsDatabase(job) || before.IsSpare(v) {
		return nil
	}
	if err := checkUnattached(before, job); err != nil {
		return model.Errorf(model.CodeConflict, "the volume %s has the data of a database, and %w. To have it start again empty, give -force", v.Name, err)
	}
	return nil
}

func checkUnattached(snap *state.Snapshot, database *model.Job) error {
	users := snap.UsersAndWaiting(database.Namespace, database.ID)
	if len(users) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "%s is attached to %s: to release them without its URL first, run steppe db delete -detach-apps %s",
		database.ID, strings.Join(seq.Abridge(users, maxNamed), ", "), hint.InNamespace(database.Namespace, database.ID))
}

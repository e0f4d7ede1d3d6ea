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

// CheckDatabases refuses a write that deletes a database, and leaves an app with its URL.
func CheckDatabases(before, after *state.Snapshot) error {
	for _, c := range state.Diff(before, after, state.TableJobs) {
		was, _ := c.Before.(*model.Job)
		if was == nil || !verdict.IsDatabase(was) || after.Job(was.Namespace, was.ID) != nil {
			continue
		}
		if users := apps.UsersOf(after.JobsAndWaiting(was.Namespace), was.ID); len(users) > 0 {
			return model.Errorf(model.CodeConflict, "%s is attached to %s: to release them without its URL first, run steppe db delete -detach-apps %s",
				was.ID, strings.Join(seq.Abridge(users, maxNamed), ", "), hint.InNamespace(was.Namespace, was.ID))
		}
	}
	return nil
}

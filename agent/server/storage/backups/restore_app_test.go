package backups

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/backup"
)

func TestAppRestoreTakesOneWholeBackup(t *testing.T) {
	w, _, _ := newCluster(t)
	w.job("shop", "db", "files")
	w.after(aDay)
	whole := w.row("files").Last().RunID
	w.breakVolume("files")
	w.after(aDay)
	plan := func(r backup.AppRestoreRequest) (*backup.AppRestorePlan, error) {
		r.DryRun, r.KeepRelease = true, true
		return w.requestAppRestore(w.ctx(), &msg.AppRestoreRequest{Name: "shop", Restore: r})
	}

	got := must(plan(backup.AppRestoreRequest{}))
	runs := seq.Map(got.Volumes, func(p backup.RestorePlan) string { return p.Restore.Point.RunID })
	if !slices.Equal(runs, []string{whole, whole}) || !strings.Contains(fmt.Sprint(got.Warnings), "is passed over") {
		t.Errorf("got the runs %q and the warnings %q, want %s for both volumes, and a word about the later one", runs, got.Warnings, whole)
	}
	if rest := must(plan(backup.AppRestoreRequest{Keep: []string{"files"}})).Volumes; len(rest) != 1 || rest[0].Restore.Point.RunID <= whole {
		t.Errorf("with -keep files, got %+v, want the newest backup of db", rest)
	}
	_, err := plan(backup.AppRestoreRequest{At: 1})
	failsWith(t, err, "has no backup from 1970")
	_, err = plan(backup.AppRestoreRequest{Keep: []string{"files"}, Expect: got.Expect})
	failsWith(t, err, "changed since the plan")

	w.job("admin", "files")
	_, err = plan(backup.AppRestoreRequest{})
	failsWith(t, err, "files is also used by admin")
	if got := must(plan(backup.AppRestoreRequest{Shared: true})); !slices.Contains(got.Warnings, "files also goes back for admin.") {
		t.Errorf("with -shared, got the warnings %q, want one about admin", got.Warnings)
	}
}

package backups

import (
	"context"
	"fmt"
	"strings"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// checkInherited checks a plan that uses the backup of a deleted volume, which may have held anything. It returns a warning if another
// volume has that name now.
func (h *Handlers) checkInherited(ctx context.Context, q *restoreRequest, plan backup.RestorePlan) ([]string, error) {
	isOwn := q.live != nil && plan.Restore.Source == q.live.ID
	isOfOtherMember := q.ofPair() && plan.Restore.Point.Base != nil
	if q.As != "" || isOwn || isOfOtherMember {
		return nil, nil
	}
	if err := h.checkDatabaseFiles(ctx, q, plan); err != nil || q.live == nil {
		return nil, err
	}
	return []string{fmt.Sprintf("This backup is not of the present volume %s, but of a deleted one that had its name.", q.live.Name)}, nil
}

// checkDatabaseFiles refuses a backup in which the volume's database would find no data, because it would then start empty.
func (h *Handlers) checkDatabaseFiles(ctx context.Context, q *restoreRequest, plan backup.RestorePlan) error {
	v := plan.Volume
	name, named := strings.CutSuffix(v.Name, apps.DataSuffix)
	job := q.snap.Job(v.Namespace, name)
	if !named || job == nil || len(apps.DataPaths(job)) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 2*lookTime)
	defer cancel()
	found := false
	s, err := h.openReadOnly(ctx, q.snap.BackupConfig())
	if err == nil {
		found, err = s.Repository(engine.VolumeRepository(plan.Restore.Source)).HasAny(ctx, plan.Restore.Point.ID, apps.DataPaths(job)...)
	}
	switch {
	case err != nil:
		return conflict("the backup of volume %q cannot be read, so nothing was restored: %s. See steppe backup status", v.Name, err.Error())
	case !found:
		return conflict("that backup is of a deleted volume called %q, and has no data of the kind or version of the present database, "+
			"so nothing was restored. To get at its files: %s", v.Name, command("volume restore", v.Namespace, "-as", "NEW", plan.Restore.Source))
	}
	return nil
}

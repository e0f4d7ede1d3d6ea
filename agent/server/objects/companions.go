package objects

import (
	"context"
	"fmt"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/trash"
	"github.com/steppe-project/steppe/model/verdict"
)

// accompanies reports whether an item is a secret or a cron job that was deleted with a job.
func accompanies(item, job *trash.Item) bool {
	switch {
	case len(job.Jobs) == 0 || item.Index != job.Index:
		return false
	case item.Variable != nil:
		return strings.HasPrefix(item.Variable.Path, acl.OwnedVariables(job.Name))
	}
	return len(item.Jobs) > 0 && item.Jobs[0].Job.Periodic != nil && item.Jobs[0].Job.Principal() == job.Name
}

// savedCompanions returns the items of a saved state that may accompany a job.
func savedCompanions(saved *state.Snapshot, job *trash.Item) (items []*trash.Item) {
	for v := range saved.Variables(state.Range{Namespace: job.Namespace, Prefix: acl.OwnedVariables(job.Name)}) {
		items = append(items, saved.VariableItem(v))
	}
	for cron := range saved.Jobs(state.Range{Namespace: job.Namespace, Prefix: apps.CronID(job.Name, "")}) {
		items = append(items, saved.JobItem(cron))
	}
	return items
}

// undeleteData brings back the volume and the password of a database, which were deleted after its job. They come first, so that
// the job never starts without them, and an undo that was interrupted can be repeated.
func (h *Handlers) undeleteData(ctx context.Context, job *trash.Item) error {
	if len(job.Jobs) == 0 || !verdict.IsDatabase(job.Jobs[0].Job) {
		return nil
	}
	snap := h.cfg.Store.Snapshot()
	if err := fsm.CheckUndelete(snap, job); err != nil {
		return err
	}
	volume := job.Name + apps.DataSuffix
	data := seq.Find(snap.Trash(job.Namespace), func(item *trash.Item) bool {
		return item.Kind == trash.HostVolume && item.Name == volume && item.Index > job.Index && len(snap.VolumesNamed(job.Namespace, volume)) == 0
	})
	for _, item := range []*trash.Item{data, loginOf(snap, job)} {
		if item == nil {
			continue
		}
		err := msg.CheckTrash(rpc.PrincipalOf(ctx), &item.Entry, acl.Write)
		if err == nil {
			_, err = h.undelete(ctx, "", item, nil)
		}
		if err != nil {
			return model.Errorf(model.CodeOf(err), "the database cannot come back without its %s: %w", item.Label(), err)
		}
	}
	return nil
}

// loginOf returns the item with the password of a deleted database, or nil.
func loginOf(snap *state.Snapshot, job *trash.Item) *trash.Item {
	if !verdict.IsDatabase(job.Jobs[0].Job) || snap.Variable(job.Namespace, passwordOf(job.Name)) != nil {
		return nil
	}
	return seq.Find(snap.Trash(job.Namespace), func(item *trash.Item) bool {
		return item.Kind == trash.Variable && item.Name == passwordOf(job.Name) && item.Index > job.Index
	})
}

// undeleteCompanions brings back those of the items that accompany a restored job.
func (h *Handlers) undeleteCompanions(ctx context.Context, job *trash.Item, items []*trash.Item, out *msg.TrashResponse) {
	for _, item := range items {
		if item == nil || !accompanies(item, job) {
			continue
		}
		if _, err := h.undelete(ctx, "", item, nil); err != nil {
			out.Restored.Notes = append(out.Restored.Notes, fmt.Sprintf("its %s is not back: %v", item.Label(), err))
			out.Restored.Incomplete = true
		}
	}
}

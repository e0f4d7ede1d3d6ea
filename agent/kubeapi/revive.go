package kubeapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/trash"
)

// Revive prepares a deleted item's object for being restored into the snapshot now, and modifies the item. It adds to write the
// changes that creating the object would cause. withValues is the snapshot now plus the item's variable.
func (f *Front) Revive(ctx context.Context, now, withValues *state.Snapshot, item *trash.Item, write *msg.ObjectsWriteRequest) ([]string, error) {
	key := *item.ObjectKey
	res, defined := f.resourceOf(now, key.Group, key.Kind), optional.Value(item.Object).Memo[kube.MemoDefined] != ""
	if res == nil && !key.Converted() || defined && (res == nil || res.Custom == nil) {
		return nil, model.Errorf(model.CodeConflict, "the kind %s of %s is not defined: first bring back its CustomResourceDefinition", key.Kind, key.Group)
	}
	c := &collector{Front: f, ctx: ctx, snap: now}
	q := c.requestFor(key)
	row := cmp.Or(item.Object, &kube.Object{Key: key})
	if row.DeleteTime != 0 { // the finalizers already ran at the deletion, so do not restore them
		row.Finalizers = nil
	}
	row.DeleteTime, row.Waiting = 0, ""
	row.DeletesVolumes = row.DeletesVolumes && key.Kind != kube.ClaimKind
	row.Owners = slices.DeleteFunc(row.Owners, func(owner kube.Owner) bool {
		gone := !c.keeps(owner, row) // a reference to a missing owner would get the object collected again
		if gone {
			q.warn("its owner, the %s %s, is gone, so it no longer has that owner", owner.Kind, owner.Name)
		}
		return gone
	})
	if err := q.revive(row, withValues, item, write); err != nil {
		return nil, model.Errorf(model.CodeConflict, "the %s %q cannot come back: %v", key.Kind, key.Name, err)
	}
	return q.warnings, nil
}

func (q *request) revive(row *kube.Object, withValues *state.Snapshot, item *trash.Item, write *msg.ObjectsWriteRequest) error {
	if err := q.checkWritable(nil); err != nil {
		return err
	}
	if q.res.Group == kinds.Extensions {
		return q.checkDefinition(row)
	}
	if !row.Converted() || item.Object == nil && item.Variable == nil {
		return nil
	}
	if item.Object == nil { // a variable with no Kubernetes object affects only workloads that wait for it
		if due, err := q.refreshIsDue(); !due {
			return err
		}
	}
	change := translate.Change{Key: row.Key, Next: row, Source: row.Manifest}
	if item.Variable != nil {
		shown, err := q.viewOf(withValues).Get(q.res, q.viewName())
		if err == nil {
			change.Source, err = json.Marshal(shown)
		}
		if err != nil {
			return err
		}
	}
	if len(item.Jobs) > 0 {
		change.Revived = item.Revived()
	}
	if err := q.translate(change, write); err != nil || change.Revived == nil {
		return err
	}
	if row.Job != item.Name {
		return fmt.Errorf("its job would be %q now, not %q: delete the other workload of that name first", row.Job, item.Name)
	}
	if change.Revived.Stop {
		row.Waiting = "" // otherwise the stopped job would be started when the wait ends
	}
	return nil
}

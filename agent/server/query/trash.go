package query

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/trash"
)

func (q *Queries) trashList(ctx context.Context, r *msg.StatusRequest) (*msg.TrashListResponse, error) {
	who := rpc.PrincipalOf(ctx)
	return run(ctx, q, &r.QueryOptions, table(state.TableTrash), func(snap *state.Snapshot) (result[msg.TrashListResponse], error) {
		items := slices.Collect(snap.Trash(r.RequestNamespace()))
		if namespaceOf(&r.QueryOptions) != "" {
			items = slices.AppendSeq(items, snap.Trash(""))
		}
		resp, appOf := &msg.TrashListResponse{}, q.appsOfParts(snap, items)
		for _, item := range items {
			entry := item.Entry
			if strings.HasPrefix(entry.Name, r.Prefix) && msg.CheckTrash(who, &entry, acl.List) == nil &&
				snap.Reaches(who, item.Namespace, item.NamespaceID, item.Index) {
				entry.ExpireTime, entry.PartOf = entry.DeleteTime+int64(q.cfg.TrashRetention), appOf[entry.Ref]
				resp.Entries = append(resp.Entries, entry)
			}
		}
		slices.SortStableFunc(resp.Entries, func(a, b trash.Entry) int { return cmp.Compare(b.Index, a.Index) })
		return result[msg.TrashListResponse]{resp, snap.TableIndex(state.TableTrash), ""}, nil
	})
}

// appsOfParts returns, for each item that was deleted with one of the apps among some items, the name of that app.
func (q *Queries) appsOfParts(snap *state.Snapshot, items []*trash.Item) map[trash.Ref]string {
	appOf := map[trash.Ref]string{}
	for _, app := range items {
		if app.Kind != trash.App || q.cfg.PartsOf == nil {
			continue
		}
		parts, _ := q.cfg.PartsOf(snap, app)
		for _, part := range parts {
			appOf[part.Ref] = app.Name
		}
	}
	return appOf
}

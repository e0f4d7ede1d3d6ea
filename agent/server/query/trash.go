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

// HidesTrash reports whether an item is hidden from a caller because its namespace is deleted. Several teams may have had that name.
func HidesTrash(who *acl.Principal, snap *state.Snapshot, item *trash.Item) bool {
	return !who.Management && (snap.Inherited(item) || item.Namespace != "" && snap.Namespace(item.Namespace) == nil)
}

func (q *Queries) trashList(ctx context.Context, r *msg.StatusRequest) (*msg.TrashListResponse, error) {
	who := rpc.PrincipalOf(ctx)
	return run(ctx, q, &r.QueryOptions, table(state.TableTrash), func(snap *state.Snapshot) (result[msg.TrashListResponse], error) {
		items := slices.Collect(snap.Trash(r.RequestNamespace()))
		if namespaceOf(&r.QueryOptions) != "" {
			items = slices.AppendSeq(items, snap.Trash(""))
		}
		resp := &msg.TrashListResponse{}
		for _, item := range items {
			entry := item.Entry
			if strings.HasPrefix(entry.Name, r.Prefix) && msg.CheckTrash(who, &entry, acl.List) == nil && !HidesTrash(who, snap, item) {
				entry.ExpireTime = entry.DeleteTime + int64(q.cfg.TrashRetention)
				resp.Entries = append(resp.Entries, entry)
			}
		}
		slices.SortStableFunc(resp.Entries, func(a, b trash.Entry) int { return cmp.Compare(b.Index, a.Index) })
		return result[msg.TrashListResponse]{resp, snap.TableIndex(state.TableTrash), ""}, nil
	})
}

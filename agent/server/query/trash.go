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
		resp := &msg.TrashListResponse{}
		for _, item := range items {
			entry := item.Entry
			if strings.HasPrefix(entry.Name, r.Prefix) && msg.CheckTrash(who, &entry, acl.List) == nil &&
				snap.Reaches(who, item.Namespace, item.NamespaceID, item.Index) {
				entry.ExpireTime = entry.DeleteTime + int64(q.cfg.TrashRetention)
				resp.Entries = append(resp.Entries, entry)
			}
		}
		slices.SortStableFunc(resp.Entries, func(a, b trash.Entry) int { return cmp.Compare(b.Index, a.Index) })
		return result[msg.TrashListResponse]{resp, snap.TableIndex(state.TableTrash), ""}, nil
	})
}

package query

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

// operationList lists the operations of a namespace, and those on machines.
func (q *Queries) operationList(ctx context.Context, r *msg.StatusRequest) (*msg.OperationListResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableOperations), func(snap *state.Snapshot) (result[msg.OperationListResponse], error) {
		rows := snap.Operations()
		if namespace := r.RequestNamespace(); namespace != model.AllNamespaces {
			rows = slices.Values(slices.AppendSeq(slices.Collect(snap.OperationsIn("")), snap.OperationsIn(namespace)))
		}
		rows = seq.Filter(permitted(ctx, msg.OperationList.Needs, rows), func(o *operation.Operation) bool { return strings.HasPrefix(o.ID, r.Prefix) })
		list := slices.SortedFunc(rows, func(a, b *operation.Operation) int { return cmp.Compare(b.CreateIndex, a.CreateIndex) })
		return result[msg.OperationListResponse]{&msg.OperationListResponse{Operations: list}, snap.TableIndex(state.TableOperations), ""}, nil
	})
}

func (q *Queries) rebootWindow(ctx context.Context, r *msg.StatusRequest) (*msg.RebootWindowResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableRebootWindow), func(snap *state.Snapshot) (result[msg.RebootWindowResponse], error) {
		out := &msg.RebootWindowResponse{Window: snap.RebootWindow()}
		return result[msg.RebootWindowResponse]{resp: out, index: snap.TableIndex(state.TableRebootWindow)}, nil
	})
}

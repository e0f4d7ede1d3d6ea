package query

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm/state"
)

func (q *Queries) appCrons(ctx context.Context, r *msg.IDQuery) (*msg.CronsResponse, error) {
	tables := []state.Table{state.TableJobs, state.TableAllocs, state.TableApps}
	return run(ctx, q, &r.QueryOptions, table(tables...), func(snap *state.Snapshot) (result[msg.CronsResponse], error) {
		crons, err := settings.Crons(snap, r.RequestNamespace(), r.ID, time.Now())
		return result[msg.CronsResponse]{&msg.CronsResponse{Crons: crons}, tableIndex(snap, tables...), ""}, err
	})
}

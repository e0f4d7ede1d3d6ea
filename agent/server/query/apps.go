package query

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/acl"
)

var appTables = []state.Table{state.TableApps, state.TableJobs, state.TableVariables, state.TableVolumes, state.TableBackupConfig, state.TableBackupVolumes}

func (q *Queries) registerApps(srv *rpc.Server) {
	rpc.Handle(srv, msg.AppGet, q.appGet)
	rpc.Handle(srv, msg.AppCrons, q.appCrons)
	rpc.Handle(srv, msg.DatabaseList, q.databaseList)
	rpc.Handle(srv, msg.AppList, q.appList)
	rpc.Handle(srv, msg.AppStatus, q.appStatus)
}

func (q *Queries) appGet(ctx context.Context, r *msg.IDQuery) (*msg.AppResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(appTables...), func(snap *state.Snapshot) (result[msg.AppResponse], error) {
		app, err := settings.View(snap, q.cfg.Secrets, r.RequestNamespace(), r.ID)
		return result[msg.AppResponse]{&msg.AppResponse{App: app}, tableIndex(snap, appTables...), ""}, err
	})
}

func (q *Queries) databaseList(ctx context.Context, r *msg.StatusRequest) (*msg.DatabasesResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(appTables...), func(snap *state.Snapshot) (result[msg.DatabasesResponse], error) {
		resp := &msg.DatabasesResponse{}
		for job := range snap.JobsWith(state.Database, r.RequestNamespace()) {
			if rpc.PrincipalOf(ctx).May(acl.Namespace, job.Namespace, acl.ReadJob) {
				resp.Databases = append(resp.Databases, settings.DatabaseView(snap, q.cfg.Secrets, job))
			}
		}
		return result[msg.DatabasesResponse]{resp, tableIndex(snap, appTables...), ""}, nil
	})
}

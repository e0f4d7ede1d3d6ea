package api

import (
	"context"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// RestoreDatabaseAt restores a PostgreSQL database to an instant, or in a dry run only says how.
func (a Apps) RestoreDatabaseAt(ctx context.Context, database string, r *apps.TimeRestore, q *Query) (*apps.TimeRestorePlan, error) {
	return put[apps.TimeRestorePlan](ctx, a.c, "/v1/database/"+esc(database)+"/restore-at", q, r)
}

// VerifyDatabase starts the operation that restores a PostgreSQL database's newest backup as a trial, and checks it.
func (a Apps) VerifyDatabase(ctx context.Context, database string, q *Query) (*operation.Operation, error) {
	return put[operation.Operation](ctx, a.c, "/v1/database/"+esc(database)+"/verify", q, nil)
}

// SwitchDatabase starts the operation that makes a database's replica its primary.
func (a Apps) SwitchDatabase(ctx context.Context, database string, s *apps.Switch, q *Query) (*operation.Operation, error) {
	return put[operation.Operation](ctx, a.c, "/v1/database/"+esc(database)+"/switch", q, s)
}

// Unreplicated describes the unlogged tables and logical slots that a database would lose in a planned switch.
func (a Apps) Unreplicated(ctx context.Context, database string, q *Query) ([]string, error) {
	return withoutMeta(get[[]string](ctx, a.c, "/v1/database/"+esc(database)+"/unreplicated", q))
}

package api

import (
	"context"

	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/transfer"
)

// UpgradeDatabase starts the operation that copies a PostgreSQL database into a new one, and gives that its apps. A dry run only plans.
func (a Apps) UpgradeDatabase(ctx context.Context, database string, r transfer.Upgrade, q *Query) (*transfer.Plan, error) {
	return put[transfer.Plan](ctx, a.c, "/v1/database/"+esc(database)+"/upgrade", q, r)
}

// ImportDatabase starts the operation that gives a PostgreSQL database the content of one on another server. A dry run only plans.
func (a Apps) ImportDatabase(ctx context.Context, database string, r transfer.Import, q *Query) (*transfer.Plan, error) {
	return put[transfer.Plan](ctx, a.c, "/v1/database/"+esc(database)+"/import", q, r)
}

// ReopenDatabase starts the operation that starts and opens a database that an upgrade has closed.
func (a Apps) ReopenDatabase(ctx context.Context, database string, q *Query) (*operation.Operation, error) {
	return put[operation.Operation](ctx, a.c, "/v1/database/"+esc(database)+"/reopen", q, nil)
}

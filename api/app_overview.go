package api

import (
	"context"

	"github.com/steppe-project/steppe/model/apps/overview"
)

// List returns a row for each app. A database has one only while no app uses it, and a preview only if its namespace is asked for.
func (a Apps) List(ctx context.Context, q *Query) ([]*overview.Summary, Meta, error) {
	return get[[]*overview.Summary](ctx, a.c, "/v1/apps", q)
}

// Status reads the whole of an app by its name, or by that of one of its jobs or services.
func (a Apps) Status(ctx context.Context, name string, q *Query) (*overview.Status, Meta, error) {
	return getObject[overview.Status](ctx, a.c, appPath(name)+"/status", q)
}

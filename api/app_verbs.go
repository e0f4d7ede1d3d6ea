package api

import (
	"context"
	"io"
	"net/http"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// Delete starts the operation that moves an app to the trash, with its data.
func (a Apps) Delete(ctx context.Context, name string, r *apps.Removal, q *Query) (*apps.RemovalPlan, error) {
	return put[apps.RemovalPlan](ctx, a.c, appPath(name)+"/delete", q, r)
}

// Restore starts the operation that takes an app's data and release back to the time of a backup.
func (a Apps) Restore(ctx context.Context, name string, r *backup.AppRestoreRequest, q *Query) (*backup.AppRestorePlan, error) {
	return put[backup.AppRestorePlan](ctx, a.c, appPath(name)+"/restore", q, r)
}

// Crons lists an app's cron jobs with their last and next runs.
func (a Apps) Crons(ctx context.Context, name string, q *Query) ([]apps.CronStatus, Meta, error) {
	return get[[]apps.CronStatus](ctx, a.c, appPath(name)+"/cron", q)
}

// Blob reads a part of an image that the cluster has built or loaded: the manifest if digest is empty, and otherwise the configuration
// or a layer. It fails with CodeNotFound for an image of a registry. The caller closes the result.
func (i Images) Blob(ctx context.Context, image, digest string) (io.ReadCloser, error) {
	resp, err := i.c.Do(ctx, http.MethodGet, "/v1/images/blob", with(params("image", image), "digest", digest), nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

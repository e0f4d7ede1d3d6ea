package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// Apps has the calls for apps, their releases and their databases.
type Apps struct{ c *Client }

// Apps returns the calls for apps.
func (c *Client) Apps() Apps { return Apps{c} }

func appPath(name string) string { return "/v1/app/" + url.PathEscape(name) }

// Get reads an app by its name, or by that of one of its jobs or services.
func (a Apps) Get(ctx context.Context, name string, q *Query) (*apps.App, Meta, error) {
	return getObject[apps.App](ctx, a.c, appPath(name), q)
}

// Create makes an app that has no release yet, so that it can be given settings.
func (a Apps) Create(ctx context.Context, name string, q *Query) (*apps.Result, error) {
	return put[apps.Result](ctx, a.c, appPath(name), q, nil)
}

// Values returns the variables that were set for an app's main service or for APP/SERVICE, with the values of secrets. That needs
// the permission to read the variables that hold them. With names, it returns only those.
func (a Apps) Values(ctx context.Context, name string, names []string, q *Query) ([]apps.Variable, error) {
	return withoutMeta(get[[]apps.Variable](ctx, a.c, appPath(name)+"/variables", with(q, "names", strings.Join(names, ","))))
}

// BuildValues is like Values for the variables that the app's next build gets, if its Dockerfile declares these arguments.
func (a Apps) BuildValues(ctx context.Context, name string, args []string, q *Query) ([]apps.Variable, error) {
	return a.Values(ctx, name, args, with(q, "build", "true"))
}

// Change edits an app's settings. It returns once the release has begun.
func (a Apps) Change(ctx context.Context, name string, change *apps.Change, q *Query) (*apps.Result, error) {
	return put[apps.Result](ctx, a.c, appPath(name)+"/settings", q, change)
}

// TakeSourced releases the variables that an env source has printed. Only a run of that may call it.
func (a Apps) TakeSourced(ctx context.Context, values map[string]string) (*apps.Result, error) {
	return put[apps.Result](ctx, a.c, "/v1/env-source/values", nil, &apps.SourcedValues{Values: values})
}

// Written lists what an app's instances have written outside of their volumes, also in the trash.
func (a Apps) Written(ctx context.Context, name string, q *Query) (*apps.Written, error) {
	return withoutMeta(getObject[apps.Written](ctx, a.c, appPath(name)+"/files", q))
}

// ExportWritten returns a directory of a layer in the trash, or with "" all of it, as a tar archive. The caller must close that.
// Read fails if the transfer breaks.
func (a Apps) ExportWritten(ctx context.Context, name, id, dir string, q *Query) (io.ReadCloser, error) {
	resp, err := a.c.Do(ctx, http.MethodGet, appPath(name)+"/files/"+url.PathEscape(id), with(q, "path", dir), nil)
	if err != nil {
		return nil, err
	}
	return resp.Body, nil
}

// Releases lists an app's releases, newest first.
func (a Apps) Releases(ctx context.Context, name string, q *Query) ([]*apps.Release, Meta, error) {
	return get[[]*apps.Release](ctx, a.c, appPath(name)+"/releases", q)
}

// Rollback begins a release with the code and variables of an earlier one. If a release is in progress, it takes that back.
func (a Apps) Rollback(ctx context.Context, name string, r *apps.Rollback, q *Query) (*apps.Result, error) {
	return put[apps.Result](ctx, a.c, appPath(name)+"/rollback", q, r)
}

// Promote releases the code of another app in the named one.
func (a Apps) Promote(ctx context.Context, name string, from *apps.Promotion, q *Query) (*apps.Result, error) {
	return put[apps.Result](ctx, a.c, appPath(name)+"/promote", q, from)
}

// Databases lists the databases of a namespace.
func (a Apps) Databases(ctx context.Context, q *Query) ([]*apps.Database, Meta, error) {
	return get[[]*apps.Database](ctx, a.c, "/v1/databases", q)
}

// CreateDatabase starts a database.
func (a Apps) CreateDatabase(ctx context.Context, r *apps.NewDatabase, q *Query) (*apps.DatabaseResult, error) {
	return put[apps.DatabaseResult](ctx, a.c, "/v1/databases", q, r)
}

// DeleteDatabase starts the operation that moves a database to the trash.
func (a Apps) DeleteDatabase(ctx context.Context, name string, r apps.Deletion, q *Query) (*operation.Operation, error) {
	return put[operation.Operation](ctx, a.c, "/v1/database/"+url.PathEscape(name)+"/delete", q, r)
}

// Extensions lists the extensions in the image of a PostgreSQL database.
func (a Apps) Extensions(ctx context.Context, database string, q *Query) ([]apps.Extension, error) {
	return withoutMeta(get[[]apps.Extension](ctx, a.c, "/v1/database/"+url.PathEscape(database)+"/extensions", q))
}

// AddExtension installs an extension in a PostgreSQL database, and returns what Extensions then does.
func (a Apps) AddExtension(ctx context.Context, database, name string, q *Query) ([]apps.Extension, error) {
	all, err := put[[]apps.Extension](ctx, a.c, "/v1/database/"+url.PathEscape(database)+"/extensions", q, apps.Extension{Name: name})
	return *all, err
}

// AttachDatabase gives an app access to a database, or takes it away.
func (a Apps) AttachDatabase(ctx context.Context, name string, r *apps.Attachment, q *Query) (*apps.DatabaseResult, error) {
	return put[apps.DatabaseResult](ctx, a.c, "/v1/database/"+url.PathEscape(name)+"/apps", q, r)
}

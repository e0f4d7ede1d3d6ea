package api

import (
	"context"

	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/repos"
)

// Forks makes and deletes private copies of apps.
type Forks struct{ c *Client }

// Forks returns the calls about forks.
func (c *Client) Forks() Forks { return Forks{c} }

// Forked is a fork, with the operation that fills it.
type Forked struct {
	Fork      *repos.Fork
	Operation *operation.Operation
}

// Create begins a fork of an app.
func (f Forks) Create(ctx context.Context, app string, r *repos.ForkRequest, q *Query) (*Forked, error) {
	return put[Forked](ctx, f.c, appPath(app)+"/forks", q, r)
}

// Rehearse begins to try a release on a fork, and does not make that release. If the app has no live release, there is nothing to
// fork, and the answer is empty. The parameter accept_loss lets it pass although tables or columns with data are dropped.
func (f Forks) Rehearse(ctx context.Context, w *ObjectsWrite, access repos.ForkAccess, q *Query) (*Forked, error) {
	return put[Forked](ctx, f.c, "/v1/apply/rehearse", q, map[string]any{"Write": w, "Access": access})
}

// List returns the forks of an app, or with "" those of all.
func (f Forks) List(ctx context.Context, app string, q *Query) ([]*repos.Fork, Meta, error) {
	return get[[]*repos.Fork](ctx, f.c, "/v1/forks", with(q, "app", app))
}

// Delete has a fork deleted, which the leader does soon after.
func (f Forks) Delete(ctx context.Context, app, name string, q *Query) error {
	_, err := f.c.Delete(ctx, appPath(app)+"/forks/"+esc(name), q, nil)
	return err
}

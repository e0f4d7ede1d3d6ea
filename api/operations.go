package api

import (
	"context"
	"strconv"

	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/restart"
)

// Operations has the calls for the work of several steps that the leader drives, such as restores.
type Operations struct{ c *Client }

// Operations returns the calls for operations.
func (c *Client) Operations() Operations { return Operations{c} }

// List lists operations, newest first.
func (o Operations) List(ctx context.Context, q *Query) ([]*operation.Operation, Meta, error) {
	return get[[]*operation.Operation](ctx, o.c, "/v1/operations", q)
}

// Get reads an operation.
func (o Operations) Get(ctx context.Context, id string, q *Query) (*operation.Operation, Meta, error) {
	return getObject[operation.Operation](ctx, o.c, "/v1/operation/"+esc(id), q)
}

// Cancel asks an operation to clean up and end. It fails with CodeConflict if it is too late for that. With force the operation
// ends at once, at whatever step, and does not clean up.
func (o Operations) Cancel(ctx context.Context, op *operation.Operation, force bool) (*operation.Operation, error) {
	q := &Query{Namespace: op.Namespace, Params: map[string]string{"force": strconv.FormatBool(force)}}
	var out operation.Operation
	if _, err := o.c.Delete(ctx, "/v1/operation/"+esc(op.ID), q, &out); err != nil {
		return nil, err
	}
	return &out, nil
}

// ChangePassword starts the operation that gives a database a new password, and its apps the new URL.
func (a Apps) ChangePassword(ctx context.Context, database string, q *Query) (*operation.Operation, error) {
	return put[operation.Operation](ctx, a.c, "/v1/database/"+esc(database)+"/password", q, nil)
}

// Restart starts the operation that restarts a job's instances.
func (j Jobs) Restart(ctx context.Context, id string, r *restart.Request, q *Query) (*restart.Plan, error) {
	return put[restart.Plan](ctx, j.c, "/v1/job/"+esc(id)+"/restart", q, r)
}

// Restart starts the operation that restarts the instances of all of an app's processes.
func (a Apps) Restart(ctx context.Context, app string, r *restart.Request, q *Query) (*restart.Plan, error) {
	return put[restart.Plan](ctx, a.c, "/v1/app/"+esc(app)+"/restart", q, r)
}

// RebootWindow reads the weekly window for reboots. It is nil if there is none.
func (c Cluster) RebootWindow(ctx context.Context) (*operation.RebootWindow, error) {
	return withoutMeta(get[*operation.RebootWindow](ctx, c.c, "/v1/operator/reboot-window", nil))
}

package api

import (
	"context"
	"io"
	"net/http"
	"strconv"

	"github.com/steppe-project/steppe/model/operation"
)

// DumpOptions describes a dump that is to be restored.
type DumpOptions struct {
	// Size is that of the file, or 0 if it is not known.
	Size int64
	// AsOwner lets the apps own the tables of another server's dump although they have row-level security, which spares an owner.
	AsOwner bool
}

// RestoreDatabase starts an operation that replaces a database's data with a dump. It fails unless UploadDump follows within 30 seconds.
func (a Apps) RestoreDatabase(ctx context.Context, namespace, name string, dump DumpOptions) (*operation.Operation, error) {
	q := &Query{Namespace: namespace, Params: map[string]string{"size": strconv.FormatInt(dump.Size, 10), "as_owner": strconv.FormatBool(dump.AsOwner)}}
	return put[operation.Operation](ctx, a.c, "/v1/database/"+esc(name)+"/restore", q, nil)
}

// UploadDump sends the dump for a restore, and returns once it is stored. After CodeUnavailable, it may be sent again from its beginning.
func (a Apps) UploadDump(ctx context.Context, op *operation.Operation, dump io.Reader) error {
	body := struct{ io.Reader }{dump} // hide Close: the caller closes the dump
	resp, err := a.c.Do(ctx, http.MethodPut, "/v1/operation/"+esc(op.ID)+"/dump", &Query{Namespace: op.Namespace}, body)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// UndoRestore starts an operation that exchanges a database's data for what its last restore has set aside. For MariaDB that
// includes the server's accounts and other databases, so it fails if that could change them, unless all is set.
func (a Apps) UndoRestore(ctx context.Context, namespace, name string, all bool) (*operation.Operation, error) {
	q := &Query{Namespace: namespace, Params: map[string]string{"all": strconv.FormatBool(all)}}
	return put[operation.Operation](ctx, a.c, "/v1/database/"+esc(name)+"/earlier", q, nil)
}

// DiscardEarlier starts an operation that removes the data that restores of dumps have set aside.
func (a Apps) DiscardEarlier(ctx context.Context, namespace, name string) (*operation.Operation, error) {
	var op operation.Operation
	if _, err := a.c.Delete(ctx, "/v1/database/"+esc(name)+"/earlier", &Query{Namespace: namespace}, &op); err != nil {
		return nil, err
	}
	return &op, nil
}

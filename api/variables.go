package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"

	"github.com/steppe-project/steppe/model"
)

// Variables is the API for variables.
type Variables struct{ c *Client }

// Variables returns the API for variables.
func (c *Client) Variables() Variables { return Variables{c} }

// VariableConflict is the cause (errors.As) of a write whose check-index did not match, or that a lock refused.
type VariableConflict struct {
	// Current is the stored variable. It has its items if the caller may read them, and ModifyIndex 0 if it does
	// not exist.
	Current *model.Variable
	// Locking is model.LockHeld or model.LockLost if a lock caused the conflict.
	Locking string
}

// Error implements error. The message never includes the variable's items.
func (e *VariableConflict) Error() string {
	switch {
	case e.Locking == model.LockHeld:
		return fmt.Sprintf("variable %q is locked: wait until its holder releases it", e.Current.Path)
	case e.Locking == model.LockLost:
		return fmt.Sprintf("the lock on variable %q has expired or was released", e.Current.Path)
	case e.Current.ModifyIndex == 0:
		return fmt.Sprintf("check-and-set conflict: variable %q does not exist", e.Current.Path)
	}
	return fmt.Sprintf("check-and-set conflict: variable %q is at index %d", e.Current.Path, e.Current.ModifyIndex)
}

// List lists variables without their items.
func (v Variables) List(ctx context.Context, q *Query) ([]*model.Variable, Meta, error) {
	return get[[]*model.Variable](ctx, v.c, "/v1/vars", q)
}

// Get reads a variable. Meta is set even if the error is CodeNotFound, so that a caller can use a blocking query to wait for the variable.
func (v Variables) Get(ctx context.Context, path string, q *Query) (*model.Variable, Meta, error) {
	return v.call(ctx, http.MethodGet, path, q, nil)
}

// History returns the present and the previous values of a variable, newest first.
// To revert, Put one of them with the present ModifyIndex as cas.
func (v Variables) History(ctx context.Context, path string, q *Query) ([]*model.Variable, Meta, error) {
	if err := model.ValidateVariablePath(path); err != nil {
		return nil, Meta{}, err
	}
	return get[[]*model.Variable](ctx, v.c, "/v1/var-history/"+path, q)
}

// Put creates a variable, or replaces all its items. cas, when set, is the ModifyIndex that it
// must have; 0 = it must not exist. A locked variable needs the ID of its lock in in.Lock.
func (v Variables) Put(ctx context.Context, in *model.Variable, cas *uint64, q *Query) (*model.Variable, Meta, error) {
	sent := *in
	sent.Namespace = cmp.Or(in.Namespace, v.c.values(q).Get("namespace"), model.DefaultNamespace)
	if err := sent.Validate(); err != nil { // validate here, because JSON encoding would silently replace invalid UTF-8
		return nil, Meta{}, err
	}
	body, err := json.Marshal(&sent)
	if err != nil {
		return nil, Meta{}, err
	}
	return v.call(ctx, http.MethodPut, in.Path, withCAS(q, cas), bytes.NewReader(body))
}

// Delete moves a variable and its previous values to the trash (see Forever); a missing one is CodeNotFound. cas is as for Put.
func (v Variables) Delete(ctx context.Context, path string, cas *uint64, q *Query) (Meta, error) {
	_, m, err := v.call(ctx, http.MethodDelete, path, with(withCAS(q, cas), "strict", "true"), nil)
	return m, err
}

func withCAS(q *Query, cas *uint64) *Query {
	if cas == nil {
		return q
	}
	return with(q, "cas", strconv.FormatUint(*cas, 10))
}

func (v Variables) call(ctx context.Context, method, path string, q *Query, body io.Reader) (*model.Variable, Meta, error) {
	if err := model.ValidateVariablePath(path); err != nil { // a valid path needs no escapes
		return nil, Meta{}, err
	}
	resp, err := v.c.send(ctx, method, "/v1/var/"+path, q, body)
	if err != nil {
		return nil, Meta{}, err
	}
	defer resp.Body.Close()
	out := new(model.Variable)
	meta := metaOf(resp.Header)
	conflict := resp.StatusCode == http.StatusConflict
	if resp.StatusCode >= http.StatusBadRequest && !conflict {
		return nil, meta, answerError(resp)
	}
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil && resp.StatusCode != http.StatusNoContent {
		return nil, meta, answerFault(ctx, "/v1/var/"+path, err)
	}
	if conflict {
		return nil, meta, model.Errorf(model.CodeConflict, "%w", &VariableConflict{Current: out, Locking: resp.Header.Get(LockHeader)})
	}
	return out, meta, nil
}

// ExportKey returns the key that encrypts the variables, and its id. Snapshots do not contain it.
func (v Variables) ExportKey(ctx context.Context) (key, id string, err error) {
	var out struct{ ID, Key string }
	_, err = v.c.Put(ctx, "/v1/operator/variable-key/export", nil, nil, &out)
	return out.Key, out.ID, err
}

// ImportKey restores the variables' encryption key on a cluster whose servers have all lost it.
func (v Variables) ImportKey(ctx context.Context, key string) error {
	return v.c.write(ctx, "/v1/operator/variable-key/import", nil, map[string]string{"Key": key})
}

const (
	// VariableKeyHeader carries the key that decrypts the variables of an uploaded snapshot.
	VariableKeyHeader = "X-Steppe-Variable-Key"
	// NoVariableKey is passed instead of a key to restore a snapshot anyway, leaving its variables unreadable.
	NoVariableKey = "none"
)

// RestoreSnapshotWithKey is like RestoreSnapshot, for a snapshot whose variables are encrypted with a key that the
// cluster lacks.
func (c Cluster) RestoreSnapshotWithKey(ctx context.Context, archive io.Reader, key string) error {
	return c.upload(ctx, "/v1/operator/snapshot", archive, key)
}

// VerifySnapshotWithKey checks an archive as RestoreSnapshotWithKey does, and changes nothing.
func (c Cluster) VerifySnapshotWithKey(ctx context.Context, archive io.Reader, key string) error {
	return c.upload(ctx, "/v1/operator/snapshot/verify", archive, key)
}

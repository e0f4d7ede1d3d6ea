package api

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model/rewind"
	"github.com/steppe-project/steppe/model/trash"
)

// Trash is the API for deleted jobs, variables, volumes, namespaces and Kubernetes objects.
type Trash struct{ c *Client }

// Trash returns the API for the trash.
func (c *Client) Trash() Trash { return Trash{c} }

// Forever returns a copy of q, which may be nil, that makes Variables.Delete and a purging Jobs.Deregister bypass the trash.
// They then also erase trash items of the same name.
func Forever(q *Query) *Query { return with(q, "forever", "true") }

// Erase permanently deletes a namespace, together with its trash.
func (n Namespaces) Erase(ctx context.Context, name string) error {
	_, err := n.c.Delete(ctx, "/v1/namespace/"+esc(name), Forever(nil), nil)
	return err
}

// List returns the entries of a namespace and of the whole cluster that the caller may see, newest first.
func (t Trash) List(ctx context.Context, q *Query) ([]trash.Entry, Meta, error) {
	return get[[]trash.Entry](ctx, t.c, "/v1/trash", q)
}

// Undo restores a deleted item, which needs the same permissions as writing it. It fails with CodeConflict if the name is in use.
func (t Trash) Undo(ctx context.Context, ref trash.Ref) (*trash.Restored, error) {
	path, q := trashRequest(ref)
	return put[trash.Restored](ctx, t.c, path, q, nil)
}

// Erase permanently removes an item from the trash. Without an index, it removes all items of that name.
func (t Trash) Erase(ctx context.Context, ref trash.Ref) error {
	path, q := trashRequest(ref)
	_, err := t.c.Delete(ctx, path, q, nil)
	return err
}

func trashRequest(ref trash.Ref) (path string, q *Query) {
	return "/v1/trash/" + esc(ref.Kind) + "/" + esc(ref.Name), with(&Query{Namespace: ref.Namespace}, "deleted", strconv.FormatUint(ref.Index, 10))
}

// Take is like Undo, but restores the item from a snapshot archive. To restore a variable of another cluster, keys must include
// that cluster's encryption key.
func (t Trash) Take(ctx context.Context, ref trash.Ref, archive io.Reader, keys ...string) (*trash.Restored, error) {
	q := with(&Query{Namespace: ref.Namespace}, "kind", ref.Kind, "name", ref.Name)
	return askAboutArchive[trash.Restored](ctx, t.c, "/v1/operator/snapshot/take", q, archive, strings.Join(keys, " "))
}

// PlanSnapshot says what RestoreSnapshotWithKey would change, and changes nothing.
func (c Cluster) PlanSnapshot(ctx context.Context, archive io.Reader, key string) (*rewind.Plan, error) {
	return askAboutArchive[rewind.Plan](ctx, c.c, "/v1/operator/snapshot/plan", &Query{}, archive, key)
}

// PlanMerge is like PlanSnapshot, for MergeSnapshot.
func (c Cluster) PlanMerge(ctx context.Context, archive io.Reader, key string) (*rewind.Plan, error) {
	return askAboutArchive[rewind.Plan](ctx, c.c, "/v1/operator/snapshot/plan", params("merge_namespaces", "true"), archive, key)
}

// MergeSnapshot is like RestoreSnapshotWithKey, but takes each namespace of the snapshot to be the one that now has its name. The
// tokens of either then read the data of both.
func (c Cluster) MergeSnapshot(ctx context.Context, archive io.Reader, key string) error {
	return c.RestoreSnapshotWith(ctx, archive, RestoreOptions{Key: key, MergeNamespaces: true})
}

// RestoreOptions allow what a restore refuses by default.
type RestoreOptions struct {
	// Key is as for RestoreSnapshotWithKey, and MergeNamespaces does what MergeSnapshot does.
	Key             string
	MergeNamespaces bool
	// OpenRoutes lets addresses admit people whom they refuse now.
	OpenRoutes bool
}

// RestoreSnapshotWith replaces the cluster's state with a snapshot.
func (c Cluster) RestoreSnapshotWith(ctx context.Context, archive io.Reader, o RestoreOptions) error {
	q := params("merge_namespaces", strconv.FormatBool(o.MergeNamespaces), "open_routes", strconv.FormatBool(o.OpenRoutes))
	_, err := askAboutArchive[struct{}](ctx, c.c, "/v1/operator/snapshot", q, archive, o.Key)
	return err
}

func askAboutArchive[T any](ctx context.Context, c *Client, path string, q *Query, archive io.Reader, key string) (*T, error) {
	q.Header = http.Header{VariableKeyHeader: {key}}
	resp, err := c.Do(ctx, http.MethodPut, path, q, archive)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	out := new(T)
	if err := json.NewDecoder(resp.Body).Decode(out); err != nil {
		return nil, answerFault(ctx, path, err)
	}
	return out, nil
}

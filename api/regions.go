package api

import (
	"context"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/regions"
)

// Regions is the API for what federated regions share.
type Regions struct{ c *Client }

// Regions returns the API for what federated regions share.
func (c *Client) Regions() Regions { return Regions{c} }

// Status describes the client's region. If capabilities are given, it fails unless the token has one of them in the namespace.
func (r Regions) Status(ctx context.Context, namespace string, anyOf ...acl.Capability) (*regions.Status, error) {
	q := &Query{Namespace: namespace}
	if len(anyOf) > 0 {
		q.Params = map[string]string{"capabilities": strings.Join(seq.Map(anyOf, func(c acl.Capability) string { return string(c) }), ",")}
	}
	return withoutMeta(get[*regions.Status](ctx, r.c, "/v1/region", q))
}

// Follow has the client's region copy from another one, or from none. It returns when the first copies are made.
func (r Regions) Follow(ctx context.Context, f regions.Follow) (*regions.Status, error) {
	return put[regions.Status](ctx, r.c, "/v1/region/follow", nil, f)
}

// CopyImage gives the client's region the built or loaded image that a name means in the first of the regions from that has it.
// It reports whether the region lacked it. A name that none has is no error, since it may be a registry's.
func (r Regions) CopyImage(ctx context.Context, namespace, name string, from []string, dryRun bool) (bool, error) {
	var out struct{ Copied bool }
	_, err := r.c.Put(ctx, "/v1/images/copy", &Query{Namespace: namespace}, map[string]any{"Name": name, "From": from, "DryRun": dryRun}, &out)
	return out.Copied, err
}

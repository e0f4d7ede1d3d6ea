package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// Namespaces is the API for namespaces.
type Namespaces struct{ c *Client }

// Namespaces returns the API for namespaces.
func (c *Client) Namespaces() Namespaces { return Namespaces{c} }

// List lists namespaces.
func (n Namespaces) List(ctx context.Context, q *Query) ([]*tenancy.Namespace, Meta, error) {
	return get[[]*tenancy.Namespace](ctx, n.c, "/v1/namespaces", q)
}

// Get reads a namespace.
func (n Namespaces) Get(ctx context.Context, name string, q *Query) (*tenancy.Namespace, Meta, error) {
	return getObject[tenancy.Namespace](ctx, n.c, "/v1/namespace/"+esc(name), q)
}

// Apply creates or changes a namespace.
func (n Namespaces) Apply(ctx context.Context, ns *tenancy.Namespace) error {
	return n.c.write(ctx, "/v1/namespace", with(nil, "drop_rules", "true", "drop_container_rules", "true"), ns)
}

// Delete removes a namespace, with the jobs in it that have ended.
func (n Namespaces) Delete(ctx context.Context, name string) error {
	_, err := n.c.Delete(ctx, "/v1/namespace/"+esc(name), nil, nil)
	return err
}

// NodePools is the API for node pools.
type NodePools struct{ c *Client }

// NodePools returns the API for node pools.
func (c *Client) NodePools() NodePools { return NodePools{c} }

// List lists node pools.
func (p NodePools) List(ctx context.Context, q *Query) ([]*model.NodePool, Meta, error) {
	return get[[]*model.NodePool](ctx, p.c, "/v1/node/pools", q)
}

// Get reads a node pool.
func (p NodePools) Get(ctx context.Context, name string, q *Query) (*model.NodePool, Meta, error) {
	return getObject[model.NodePool](ctx, p.c, "/v1/node/pool/"+esc(name), q)
}

// Nodes lists the nodes of a pool.
func (p NodePools) Nodes(ctx context.Context, name string, q *Query) ([]*model.NodeListStub, Meta, error) {
	return get[[]*model.NodeListStub](ctx, p.c, "/v1/node/pool/"+esc(name)+"/nodes", q)
}

// Jobs lists the jobs of a pool.
func (p NodePools) Jobs(ctx context.Context, name string, q *Query) ([]*model.JobListStub, Meta, error) {
	return get[[]*model.JobListStub](ctx, p.c, "/v1/node/pool/"+esc(name)+"/jobs", q)
}

// Apply creates or changes a node pool.
func (p NodePools) Apply(ctx context.Context, pool *model.NodePool) error {
	return p.c.write(ctx, "/v1/node/pools", nil, pool)
}

// Delete removes a node pool that nothing uses.
func (p NodePools) Delete(ctx context.Context, name string) error {
	_, err := p.c.Delete(ctx, "/v1/node/pool/"+esc(name), nil, nil)
	return err
}

// Quotas is the API for quotas.
type Quotas struct{ c *Client }

// Quotas returns the API for quotas.
func (c *Client) Quotas() Quotas { return Quotas{c} }

// List lists quotas.
func (u Quotas) List(ctx context.Context, q *Query) ([]*tenancy.Quota, Meta, error) {
	return get[[]*tenancy.Quota](ctx, u.c, "/v1/quotas", q)
}

// Get reads a quota.
func (u Quotas) Get(ctx context.Context, name string, q *Query) (*tenancy.Quota, Meta, error) {
	return getObject[tenancy.Quota](ctx, u.c, "/v1/quota/"+esc(name), q)
}

// Usages lists how much of quotas is in use.
func (u Quotas) Usages(ctx context.Context, q *Query) ([]*tenancy.Usage, Meta, error) {
	return get[[]*tenancy.Usage](ctx, u.c, "/v1/quota-usages", q)
}

// Usage reads how much of a quota is in use.
func (u Quotas) Usage(ctx context.Context, name string, q *Query) (*tenancy.Usage, Meta, error) {
	return getObject[tenancy.Usage](ctx, u.c, "/v1/quota/usage/"+esc(name), q)
}

// Apply creates or changes a quota.
func (u Quotas) Apply(ctx context.Context, quota *tenancy.Quota) error {
	return u.c.write(ctx, "/v1/quota", with(nil, "drop_limits", "true"), quota)
}

// Delete removes a quota that no namespace names.
func (u Quotas) Delete(ctx context.Context, name string) error {
	_, err := u.c.Delete(ctx, "/v1/quota/"+esc(name), nil, nil)
	return err
}

package api

import (
	"context"

	"github.com/steppe-project/steppe/model/policy"
)

// Policies lists network policies, with those that are derived from groups and namespaces.
func (n Network) Policies(ctx context.Context, q *Query) ([]*policy.Policy, error) {
	return withoutMeta(get[[]*policy.Policy](ctx, n.c, "/v1/network/policies", q))
}

// Policy reads a network policy. Here and in the other policy calls, an empty namespace means the client's namespace.
func (n Network) Policy(ctx context.Context, namespace, name string) (*policy.Policy, error) {
	return withoutMeta(getObject[policy.Policy](ctx, n.c, "/v1/network/policy/"+esc(name), &Query{Namespace: namespace}))
}

// PutPolicy creates or changes a network policy.
func (n Network) PutPolicy(ctx context.Context, p *policy.Policy) (warnings []string, err error) {
	var out struct{ Warnings []string }
	_, err = n.c.Put(ctx, "/v1/network/policy/"+esc(p.Name), &Query{Namespace: p.Namespace}, p, &out)
	return out.Warnings, err
}

// DeletePolicy removes a network policy.
func (n Network) DeletePolicy(ctx context.Context, namespace, name string) error {
	_, err := n.c.Delete(ctx, "/v1/network/policy/"+esc(name), &Query{Namespace: namespace}, nil)
	return err
}

// Refused counts the packets to and from an allocation that network policies have dropped.
func (n Network) Refused(ctx context.Context, allocID string) (*policy.Refused, error) {
	return withoutMeta(getObject[policy.Refused](ctx, n.c, "/v1/client/allocation/"+esc(allocID)+"/refused", nil))
}

// PolicyStatus reads a network policy with the instances that it applies to, and its warnings.
func (n Network) PolicyStatus(ctx context.Context, namespace, name string) (*policy.Status, error) {
	return withoutMeta(getObject[policy.Status](ctx, n.c, "/v1/network/policy-status/"+esc(name), &Query{Namespace: namespace}))
}

// Explain says whether network policies allow a connection. Source and destination are written as for steppe explain, such as
// "web" and "db:5432".
func (n Network) Explain(ctx context.Context, from, to string) (*policy.Explanation, error) {
	return withoutMeta(getObject[policy.Explanation](ctx, n.c, "/v1/network/explain", params("from", from, "to", to)))
}

package api

import (
	"context"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/model/routing"
)

const ingressPath = "/v1/operator/ingress/configuration"

// Ingress is the API for routes, their certificates and the settings of the ingress.
type Ingress struct{ c *Client }

// Ingress returns the API for routes.
func (c *Client) Ingress() Ingress { return Ingress{c} }

// Routes lists the routes of a job, or those of all jobs if job is empty.
func (i Ingress) Routes(ctx context.Context, job string, q *Query) (*routing.List, Meta, error) {
	return getObject[routing.List](ctx, i.c, "/v1/routes", with(q, "job", job))
}

// RoutesOfHosts lists the routes that have one of some hosts, as these are written in them.
func (i Ingress) RoutesOfHosts(ctx context.Context, hosts []string, q *Query) (*routing.List, error) {
	list, _, err := getObject[routing.List](ctx, i.c, "/v1/routes", with(q, "hosts", strings.Join(hosts, ",")))
	return list, err
}

// Summary returns what a list of routes says of the ingress itself.
func (i Ingress) Summary(ctx context.Context) (*routing.List, error) {
	list, _, err := getObject[routing.List](ctx, i.c, "/v1/routes", with(nil, "summary", "true"))
	return list, err
}

// Retry has the certificate of a host ordered again, without the pause that follows a failure.
func (i Ingress) Retry(ctx context.Context, host string, q *Query) (Meta, error) {
	return i.c.Put(ctx, "/v1/routes/retry", with(q, "host", host), nil, nil)
}

// Settings reads the settings of the ingress.
func (i Ingress) Settings(ctx context.Context) (*routing.Settings, error) {
	return withoutMeta(getObject[routing.Settings](ctx, i.c, ingressPath, nil))
}

// SetSettings replaces the settings if their ModifyIndex still equals that of s, and reports whether it did.
func (i Ingress) SetSettings(ctx context.Context, s *routing.Settings) (bool, error) {
	var out struct{ Updated bool }
	_, err := i.c.Put(ctx, ingressPath, params("cas", strconv.FormatUint(s.ModifyIndex, 10)), s, &out)
	return out.Updated, err
}

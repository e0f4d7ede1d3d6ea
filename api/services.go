package api

import (
	"context"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
)

// Services is the API for the service catalogue.
type Services struct{ c *Client }

// Services returns the API for the service catalogue.
func (c *Client) Services() Services { return Services{c} }

// List lists the services that have a ready instance.
func (s Services) List(ctx context.Context, q *Query) ([]*model.NamespaceServices, Meta, error) {
	return get[[]*model.NamespaceServices](ctx, s.c, "/v1/services", q)
}

// Get lists the ready instances of a service; q.Params may have "choose".
func (s Services) Get(ctx context.Context, name string, q *Query) ([]*model.ServiceRegistration, Meta, error) {
	return s.registrations(ctx, "/v1/service/"+esc(name), q)
}

// OfJob lists the ready instances of a job's services.
func (s Services) OfJob(ctx context.Context, id string, q *Query) ([]*model.ServiceRegistration, Meta, error) {
	return s.registrations(ctx, "/v1/job/"+esc(id)+"/services", q)
}

// OfAllocation lists the ready instances of an allocation's services.
func (s Services) OfAllocation(ctx context.Context, id string, q *Query) ([]*model.ServiceRegistration, Meta, error) {
	return s.registrations(ctx, "/v1/allocation/"+esc(id)+"/services", q)
}

func (s Services) registrations(ctx context.Context, path string, q *Query) ([]*model.ServiceRegistration, Meta, error) {
	return get[[]*model.ServiceRegistration](ctx, s.c, path, q)
}

// Status describes services with their addresses and all instances, ready or not. An empty name
// or job means all.
func (s Services) Status(ctx context.Context, name, job string, q *Query) (*insight.Catalog, Meta, error) {
	return getObject[insight.Catalog](ctx, s.c, "/v1/services/status", with(q, "name", name, "job", job))
}

// Delete removes an instance from the service catalogue. Its tasks keep running.
func (s Services) Delete(ctx context.Context, name, id string, q *Query) (Meta, error) {
	return s.c.Delete(ctx, "/v1/service/"+esc(name)+"/"+esc(id), q, nil)
}

// Renumber moves the virtual addresses into the range that the servers are configured with.
func (s Services) Renumber(ctx context.Context, cidr string, q *Query) (Meta, error) {
	return s.c.Put(ctx, "/v1/services/renumber", q, model.ServiceNetwork{Range: cidr}, nil)
}

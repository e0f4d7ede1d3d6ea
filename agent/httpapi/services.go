package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) serviceRoutes() []Route {
	none := missing("service registration")
	return []Route{
		get("/v1/services", "List the services that have a ready instance, by namespace.", s.listServices).paged().ofNamespace(isErrorIfStrict),
		get("/v1/services/status",
			"Describe services: address, names, all instances with their checks, and why endpoints are missing; `name` and `job` select.", s.serviceStatus).
			paged().ofNamespace(isError),
		get("/v1/services/prometheus", "List the instances of services as targets for Prometheus' `http_sd_configs`, "+
			"by default of all namespaces; `tag` selects.", s.prometheusTargets).unpaged().ofNamespace(isError),
		put("/v1/services/renumber", "Move the virtual addresses into the `Range` that the servers are configured with.", s.renumberServices),
		get("/v1/service/{name}", "List a service's ready instances; `choose` picks some, the same ones for the same key.", func(q *request) (any, error) {
			return s.registrations(q, &msg.ServiceQuery{Name: q.r.PathValue("name"), Choose: q.param("choose")})
		}).paged().ofNamespace(isErrorIfStrict),
		// The route needs no permission here: GET and PUT only return a constant, and the servers check the permission for a DELETE.
		get("/v1/service/{name}/{id}", "DELETE takes an instance out of the catalogue.", none).
			with(http.MethodPut, none).with(http.MethodDelete, s.deleteRegistration).needs(rpc.Public),
		get("/v1/job/{id}/services", "List a job's ready service instances.", func(q *request) (any, error) {
			return s.registrations(q, &msg.ServiceQuery{JobID: q.r.PathValue("id")})
		}).paged().ofNamespace(isErrorIfStrict),
		get("/v1/allocation/{id}/services", "List an allocation's ready service instances.", func(q *request) (any, error) {
			return s.registrations(q, &msg.ServiceQuery{AllocID: q.r.PathValue("id")})
		}).paged(),
	}
}

func (s *Server) listServices(q *request) (any, error) {
	out, err := call(q, &msg.ServiceList, &msg.ServiceQuery{QueryOptions: q.query})
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	for _, ns := range out.Namespaces {
		for _, stub := range ns.Services {
			stub.Tags = orEmpty(stub.Tags)
		}
	}
	return orEmpty(out.Namespaces), nil
}

func (s *Server) registrations(q *request, r *msg.ServiceQuery) (any, error) {
	r.QueryOptions = q.query
	out, err := call(q, &msg.ServiceRegistrations, r)
	if err != nil {
		return nil, err
	}
	q.meta(out.QueryMeta)
	shown := make([]model.ServiceRegistration, len(out.Registrations))
	for i, row := range out.Registrations {
		shown[i] = *row
		shown[i].Tags = orEmpty(row.Tags)
	}
	return shown, nil
}

func (s *Server) serviceStatus(q *request) (any, error) {
	out, err := callRead(q, &msg.ServiceStatus, &msg.ServiceQuery{QueryOptions: q.query, Name: q.param("name"), JobID: q.param("job")})
	if err != nil {
		return nil, err
	}
	out.Catalog.Services = orEmpty(out.Catalog.Services)
	return out.Catalog, nil
}

func (s *Server) deleteRegistration(q *request) (any, error) {
	out, err := call(q, &msg.ServiceDelete,
		&msg.ServiceDeleteRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name"), ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return nil, nil
}

func (s *Server) renumberServices(q *request) (any, error) {
	var body model.ServiceNetwork
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	_, err := callWrite(q, &msg.ServiceRenumber, &msg.ServiceRenumberRequest{WriteOptions: q.writeOptions(), Range: body.Range})
	return nil, err
}

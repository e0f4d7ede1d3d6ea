package httpapi

import (
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

func (s *Server) ingressRoutes() []Route {
	return []Route{
		get("/v1/routes", "List routes with their URL, instances and certificate, and sum up the nodes that serve them. "+
			"`job` and `hosts`, which has commas, select; `summary` leaves the routes out.", s.listRoutes).unpaged().ofNamespace(isError),
		put("/v1/routes/retry", "Order the certificate of `host` again now, unless the authority has asked for a pause.", s.retryCertificate),
		get("/v1/operator/ingress/configuration", "Read the settings of the ingress; PUT replaces them, and takes `cas`.", s.ingressSettings).
			with(http.MethodPut, s.setIngressSettings),
		get("/v1/operator/dns", "Read the connected DNS zones and the holder of the floating address; PUT checks and connects a zone.", s.dnsStatus).
			with(http.MethodPut, s.connectZone),
		{Path: "/v1/operator/dns/{zone}", Doc: "Disconnect a DNS zone. Its records stay.", Methods: map[string]Handler{http.MethodDelete: s.disconnectZone}},
	}
}

func (s *Server) listRoutes(q *request) (any, error) {
	summary, err := q.flag("summary")
	if err != nil {
		return nil, err
	}
	hosts := strings.FieldsFunc(q.param("hosts"), func(r rune) bool { return r == ',' })
	out, err := callRead(q, &msg.RouteList, &msg.RouteQuery{QueryOptions: q.query, JobID: q.param("job"), Hosts: hosts, Summary: summary})
	if err != nil {
		return nil, err
	}
	q.isOfCluster = summary
	out.List.Routes = orEmpty(out.List.Routes)
	return out.List, nil
}

func (s *Server) retryCertificate(q *request) (any, error) {
	host := model.CanonicalHost(q.param("host"))
	if host == "" {
		return nil, model.Errorf(model.CodeInvalid, "missing host: add ?host=NAME")
	}
	_, err := callWrite(q, &msg.CertificateRetry, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: host})
	return nil, err
}

func (s *Server) ingressSettings(q *request) (any, error) {
	out, err := callRead(q, &msg.IngressGet, q.status())
	return out.Settings, err
}

func (s *Server) setIngressSettings(q *request) (any, error) {
	var settings routing.Settings
	if err := q.body(&settings, false); err != nil {
		return nil, err
	}
	cas, index, err := q.cas()
	if err != nil {
		return nil, err
	}
	settings.ModifyIndex = index
	out, err := callWrite(q, &msg.IngressSet, &msg.IngressSettingsRequest{WriteOptions: q.writeOptions(), Settings: settings, CAS: cas})
	return casReply{out.Updated, out.Index}, err
}

package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/alert"
)

func (s *Server) alertRoutes() []Route {
	remove := func(path, doc string, h Handler) Route {
		return Route{Path: path, Doc: doc, Methods: map[string]Handler{http.MethodDelete: h}}
	}
	return []Route{
		get("/v1/alerts", "List the alerts that fire in the namespace and in the cluster; `all` adds those that have ended.", s.listAlerts).
			ofNamespace(isError),
		get("/v1/alerts/receivers", "List the receivers of alerts, without their secrets; PUT adds one, and takes `replace`.", s.listReceivers).
			with(http.MethodPut, s.putReceiver),
		remove("/v1/alerts/receiver/{name}", "Remove a receiver.", s.deleteReceiver),
		put("/v1/alerts/test", "Send a test to `receiver`, or to all, and report each outcome.", s.testReceivers),
		get("/v1/alerts/silences", "List the silences; PUT adds one, which lasts two hours unless it has `For`.", s.listSilences).
			ofNamespace(isError).with(http.MethodPut,
			s.putSilence),
		remove("/v1/alerts/silence/{id}", "Remove a silence.", s.deleteSilence),
	}
}

func (s *Server) listAlerts(q *request) (any, error) {
	all, err := q.flag("all")
	if err != nil {
		return nil, err
	}
	out, err := callList(q, &msg.AlertList, &msg.AlertQuery{QueryOptions: q.query, All: all})
	return orEmpty(out.Alerts), err
}

func (s *Server) listReceivers(q *request) (any, error) {
	out, err := callList(q, &msg.ReceiverList, q.status())
	return orEmpty(out.Receivers), err
}

func (s *Server) putReceiver(q *request) (any, error) {
	replace, err := q.flag("replace")
	if err != nil {
		return nil, err
	}
	var r alert.Receiver
	if err := q.body(&r, false); err != nil {
		return nil, err
	}
	out, err := callWrite(q, &msg.ReceiverPut, &msg.ReceiverRequest{WriteOptions: q.writeOptions(), Receiver: r, Replace: replace})
	return out.Receiver, err
}

func (s *Server) deleteReceiver(q *request) (any, error) {
	_, err := callWrite(q, &msg.ReceiverDelete, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("name")})
	return nil, err
}

func (s *Server) testReceivers(q *request) (any, error) {
	out, err := call(q, &msg.ReceiverTest, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.param("receiver")})
	return out.Results, err
}

func (s *Server) listSilences(q *request) (any, error) {
	out, err := callList(q, &msg.SilenceList, q.status())
	return orEmpty(out.Silences), err
}

func (s *Server) putSilence(q *request) (any, error) {
	var in api.SilenceRequest
	if err := q.body(&in, false); err != nil {
		return nil, err
	}
	lasts, err := time.ParseDuration(cmp.Or(in.For, "2h"))
	if err != nil {
		return nil, bad("For is %.40q, which is no duration: write it like 30m or 2h", in.For)
	}
	out, err := callWrite(q, &msg.SilencePut, &msg.SilenceRequest{
		WriteOptions: q.writeOptions(), AlertID: in.AlertID, JobID: in.JobID, NodeID: in.NodeID, Kind: in.Kind, Comment: in.Comment, For: lasts,
	})
	return out.Silence, err
}

func (s *Server) deleteSilence(q *request) (any, error) {
	_, err := callWrite(q, &msg.SilenceDelete, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
	return nil, err
}

package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/policy"
)

func (s *Server) networkPolicyRoutes() []Route {
	return []Route{
		get("/v1/network/policies", "List network policies, with those of groups and closed namespaces.", s.listNetworkPolicies).paged().ofNamespace(isError),
		get("/v1/network/policy/{name...}", "Read, change or delete a network policy.", s.getNetworkPolicy).
			with(http.MethodPut, s.putNetworkPolicy).with(http.MethodDelete, s.deleteNetworkPolicy),
		get("/v1/network/policy-status/{name...}", "Read a network policy with the instances that it applies to, and its warnings.", s.networkPolicyStatus),
		get("/v1/network/explain", "Say whether network policies allow a connection, such as `from` web `to` db:5432, and by which rules.",
			s.explainConnection),
		get("/v1/network/graph", "Say which groups of a namespace may connect to which, and on which ports.", s.networkGraph).unpaged().ofNamespace(isError),
		get("/v1/client/allocation/{alloc}/refused", "Count the packets to and from an allocation that network policies have dropped.", s.allocRefused),
	}
}

func (s *Server) listNetworkPolicies(q *request) (any, error) {
	out, err := callRead(q, &msg.NetworkPolicyList, q.status())
	return orEmpty(out.Policies), err
}

func (s *Server) getNetworkPolicy(q *request) (any, error) {
	out, err := callRead(q, &msg.NetworkPolicyGet, &msg.NetworkPolicyQuery{QueryOptions: q.query, Name: q.r.PathValue("name")})
	return out.Policy, err
}

func (s *Server) putNetworkPolicy(q *request) (any, error) {
	p := &policy.Policy{}
	if err := q.namedBody(p, &p.Name); err != nil {
		return nil, err
	}
	req := &msg.NetworkPolicyPutRequest{WriteOptions: q.writeOptions(), Policy: *p}
	if named := q.param("namespace"); named == "" {
		req.Namespace = p.Namespace
	} else if p.Namespace != "" && p.Namespace != named {
		return nil, bad("the namespace in the request, %q, is not that of the body, %q", named, p.Namespace)
	}
	out, err := callWrite(q, &msg.NetworkPolicyPut, req)
	return struct{ Warnings []string }{orEmpty(out.Warnings)}, err
}

func (s *Server) deleteNetworkPolicy(q *request) (any, error) {
	return q.written(call(q, &msg.NetworkPolicyDelete, q.nameRequest()))
}

func (s *Server) networkPolicyStatus(q *request) (any, error) {
	out, err := callRead(q, &msg.NetworkPolicyStatus, &msg.NetworkPolicyQuery{QueryOptions: q.query, Name: q.r.PathValue("name")})
	if err != nil {
		return nil, err
	}
	out.Status.Instances = orEmpty(out.Status.Instances)
	out.Status.Warnings = orEmpty(out.Status.Warnings)
	return out.Status, nil
}

func (s *Server) explainConnection(q *request) (any, error) {
	req := &msg.NetworkExplainRequest{QueryOptions: q.query, From: q.param("from"), To: q.param("to")}
	out, err := callRead(q, &msg.NetworkExplain, req)
	if err != nil {
		return nil, err
	}
	out.Explanation.Notes = orEmpty(out.Explanation.Notes)
	return out.Explanation, nil
}

func (s *Server) networkGraph(q *request) (any, error) {
	out, err := callRead(q, &msg.NetworkGraph, q.status())
	if err != nil {
		return nil, err
	}
	out.Graph.Groups = orEmpty(out.Graph.Groups)
	out.Graph.Edges = orEmpty(out.Graph.Edges)
	return out.Graph, nil
}

func (s *Server) allocRefused(q *request) (any, error) {
	id, err := q.allocID()
	if err != nil {
		return nil, err
	}
	out, err := msg.ClientAllocRefused.Call(q.r.Context(), q.callerFor(id), &msg.AllocFileRequest{QueryOptions: q.query, AllocID: id})
	if err != nil {
		return nil, err
	}
	return out.Refused, nil
}

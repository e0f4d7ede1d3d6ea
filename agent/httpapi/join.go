package httpapi

import (
	"cmp"
	"net/http"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// joinRoutes manage join tokens and agent certificates.
func (s *Server) joinRoutes() []Route {
	handler := func(m rpc.Method[msg.JoinIDRequest, msg.JoinListResponse], pick func(*msg.JoinListResponse) any) Handler {
		return func(q *request) (any, error) {
			out, err := call(q, &m, &msg.JoinIDRequest{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id")})
			if err != nil || pick == nil {
				return nil, err
			}
			return pick(out), nil
		}
	}
	tokens := handler(msg.JoinList, func(r *msg.JoinListResponse) any { return orEmpty(r.Tokens) })
	agents := handler(msg.JoinList, func(r *msg.JoinListResponse) any { return orEmpty(r.Agents) })
	return []Route{
		get("/v1/operator/join-tokens", "List the join tokens, or make one.", tokens).with(http.MethodPut, s.createJoinToken),
		Route{Path: "/v1/operator/join-token/{id}", Doc: "Withdraw a join token."}.with(http.MethodDelete, handler(msg.JoinTokenWithdraw, nil)),
		get("/v1/operator/certificates", "List the agents that join tokens admitted.", agents),
		Route{Path: "/v1/operator/certificate/{id}", Doc: "Revoke a client's certificate."}.with(http.MethodDelete, handler(msg.JoinRevoke, nil)),
		put("/v1/acl/identity/client-introduction-token", "Make a client's join token that binds `NodeName` and `NodePool`.", s.introduce),
		get("/v1/client/identity", "Read what a node's certificate says.", s.nodeCertificate),
		put("/v1/client/identity/renew", "Have a node renew its certificate now.", s.renewCertificate),
		put("/v1/operator/secure", "Move all agents from the shared key to an authority of the cluster's own.", s.secure),
		get("/v1/operator/rotation", "Read the progress of a rotation of keys, or begin one.", s.rotation).with(http.MethodPut, s.rotate),
	}
}

func (s *Server) createJoinToken(q *request) (any, error) {
	r := &msg.JoinTokenRequest{WriteOptions: q.writeOptions()}
	if err := q.body(&r.Token, true); err != nil {
		return nil, err
	}
	return call(q, &msg.JoinTokenCreate, r)
}

func (s *Server) secure(q *request) (any, error) {
	prepare, err := q.flag("prepare")
	if err != nil {
		return nil, err
	}
	return call(q, &msg.Secure, &msg.SecureRequest{WriteOptions: q.writeOptions(), Prepare: prepare})
}

func (s *Server) rotation(q *request) (any, error) {
	return call(q, &msg.RotationGet, &msg.RotationRequest{WriteOptions: q.writeOptions()})
}

func (s *Server) rotate(q *request) (any, error) {
	r := &msg.RotationRequest{WriteOptions: q.writeOptions()}
	if err := q.body(&r.Rotation, true); err != nil {
		return nil, err
	}
	return call(q, &msg.RotationBegin, r)
}

// introduce responds with a join token, in the field where Nomad API clients expect a JWT.
func (s *Server) introduce(q *request) (any, error) {
	var body struct {
		TTL                time.Duration
		NodeName, NodePool string
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	o := join.Options{Role: join.Client, TTL: body.TTL, Node: join.Binding{Name: body.NodeName, Pool: cmp.Or(body.NodePool, model.DefaultNodePool)}}
	out, err := call(q, &msg.JoinTokenCreate, &msg.JoinTokenRequest{WriteOptions: q.writeOptions(), Token: o})
	return map[string]string{"JWT": out.Secret}, err
}

func (s *Server) nodeCertificate(q *request) (any, error) {
	caller, id, err := s.callerForNode(q, q.param("node_id"))
	if err != nil {
		return nil, err
	}
	out, err := msg.ClientCertificate.Call(q.r.Context(), caller, &msg.NodeStatsRequest{QueryOptions: q.query, NodeID: id})
	return map[string]any{"Claims": out}, err
}

func (s *Server) renewCertificate(q *request) (any, error) {
	var body struct{ NodeID string }
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	caller, id, err := s.callerForNode(q, cmp.Or(body.NodeID, q.param("node_id")))
	if err != nil {
		return nil, err
	}
	return msg.ClientRenew.Call(q.r.Context(), caller, &msg.NodeStatsRequest{QueryOptions: q.query, NodeID: id})
}

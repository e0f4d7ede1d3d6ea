package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// joinRoutes are on who belongs to the cluster.
func (s *Server) joinRoutes() []Route {
	call := func(m rpc.Method[msg.JoinIDRequest, msg.JoinListResponse], pick func(*msg.JoinListResponse) any) Handler {
		return func(q *request) (any, error) {
			out, err := m.Call(q.r.Context(), q.servers(), &msg.JoinIDRequest{WriteOptions: q.writeOptions(), ID: q.r.PathValue("id")})
			if err != nil || pick == nil {
				return nil, err
			}
			return pick(out), nil
		}
	}
	tokens := call(msg.JoinList, func(r *msg.JoinListResponse) any { return orEmpty(r.Tokens) })
	agents := call(msg.JoinList, func(r *msg.JoinListResponse) any { return orEmpty(r.Agents) })
	return []Route{
		get("/v1/operator/join-tokens", "List the join tokens, or make one.", tokens).with(http.MethodPut, s.createJoinToken),
		Route{Path: "/v1/operator/join-token/{id}", Doc: "Withdraw a join token."}.with(http.MethodDelete, call(msg.JoinTokenWithdraw, nil)),
		get("/v1/operator/certificates", "List the agents that join tokens admitted.", agents),
		Route{Path: "/v1/operator/certificate/{id}", Doc: "Revoke a client's certificate."}.with(http.MethodDelete, call(msg.JoinRevoke, nil)),
		put("/v1/operator/secure", "Move all agents from the shared key to an authority of the cluster's own.", s.secure),
	}
}

func (s *Server) createJoinToken(q *request) (any, error) {
	r := &msg.JoinTokenRequest{WriteOptions: q.writeOptions()}
	if err := q.body(&r.Token, true); err != nil {
		return nil, err
	}
	return msg.JoinTokenCreate.Call(q.r.Context(), q.servers(), r)
}

func (s *Server) secure(q *request) (any, error) {
	prepare, err := q.flag("prepare")
	if err != nil {
		return nil, err
	}
	return msg.Secure.Call(q.r.Context(), q.servers(), &msg.SecureRequest{WriteOptions: q.writeOptions(), Prepare: prepare})
}

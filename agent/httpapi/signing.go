package httpapi

import (
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) signingRoutes() []Route {
	return []Route{
		get("/v1/operator/keyring/keys", "List the cluster's signing keys, without their private halves.", s.signingKeys).needs(rpc.Management),
		put("/v1/operator/keyring/rotate", "Make a new signing key the active one. `algo` is EdDSA or RS256.", s.rotateSigningKey),
		Route{Path: "/v1/operator/keyring/key/{id}", Doc: "Delete a signing key that is not active."}.with(http.MethodDelete, s.deleteSigningKey),
	}
}

func (s *Server) signingKeys(q *request) (any, error) {
	out, err := callRead(q, &msg.SigningKeys, q.status())
	return orEmpty(out.Keys), err
}

func (s *Server) rotateSigningKey(q *request) (any, error) {
	if q.param("publish_time") != "" {
		return nil, bad("publish_time is not supported: a new key is active at once")
	}
	algorithm := q.param("algo")
	out, err := call(q, &msg.SigningKeyRotate, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: algorithm})
	if err != nil {
		return nil, err
	}
	all, err := call(q, &msg.SigningKeys, &msg.StatusRequest{})
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	for _, k := range all.Keys {
		if k.CreateIndex == out.Index {
			// Clear the key's indexes. Existing clients list the keys next, and would block waiting for an index
			// above this key's.
			shown := *k
			shown.CreateIndex, shown.ModifyIndex = 0, 0
			return map[string]any{"Key": shown, "Index": out.Index}, nil
		}
	}
	return nil, model.Errorf(model.CodeConflict, "the new key was deleted meanwhile")
}

func (s *Server) deleteSigningKey(q *request) (any, error) {
	return callWrite(q, &msg.SigningKeyDelete, &msg.NameRequest{WriteOptions: q.writeOptions(), Name: q.r.PathValue("id")})
}

func (s *Server) discovery(*request) (any, error) {
	if s.cfg.Issuer == "" {
		return nil, model.Errorf(model.CodeNotFound, "OIDC Discovery endpoint disabled")
	}
	return map[string]any{
		"issuer": s.cfg.Issuer, "jwks_uri": strings.TrimSuffix(s.cfg.Issuer, "/") + "/.well-known/jwks.json",
		"id_token_signing_alg_values_supported": []string{model.SigningRS256, model.SigningEdDSA},
		"response_types_supported":              []string{"code"}, "subject_types_supported": []string{"public"},
	}, nil
}

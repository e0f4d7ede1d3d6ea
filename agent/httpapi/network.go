package httpapi

import (
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/mesh"
)

func (s *Server) networkRoutes() []Route {
	return []Route{
		put("/v1/network", "Replace the settings of the cluster's network; takes `cas`.", s.setNetwork),
	}
}

func (s *Server) setNetwork(q *request) (any, error) {
	var config mesh.Config
	if err := q.body(&config, false); err != nil {
		return nil, err
	}
	cas, index, err := q.cas()
	if err != nil {
		return nil, err
	}
	config.ModifyIndex = index
	out, err := msg.MeshSet.Call(q.r.Context(), q.servers(), &msg.MeshSetRequest{WriteOptions: q.writeOptions(), Config: config, CAS: cas})
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return out.Config, nil
}

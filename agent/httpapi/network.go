package httpapi

import (
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model/mesh"
)

func (s *Server) networkRoutes() []Route {
	return []Route{
		get("/v1/network", "Read the cluster's network: its settings, its nodes and what it does not cover. "+
			"PUT replaces the settings without testing any link, and takes `cas`.", s.network).
			with(http.MethodPut, s.setNetwork),
		get("/v1/network/links", "Have the node `node_id` test its tunnels to all nodes, or to those whose IDs `peers` lists with commas.", s.networkLinks).
			unpaged(),
	}
}

func (s *Server) network(q *request) (any, error) {
	out, err := callRead(q, &msg.MeshStatus, q.status())
	if err != nil {
		return nil, err
	}
	status := out.Status
	status.Nodes = orEmpty(status.Nodes)
	for _, n := range status.Nodes {
		n.Blocks = orEmpty(n.Blocks)
	}
	status.Uncovered.Nodes = orEmpty(status.Uncovered.Nodes)
	status.Uncovered.Jobs = orEmpty(status.Uncovered.Jobs)
	return status, nil
}

func (s *Server) networkLinks(q *request) (any, error) {
	caller, id, err := s.callerForNode(q, q.param("node_id"))
	if err != nil {
		return nil, err
	}
	peers := strings.Fields(strings.ReplaceAll(q.param("peers"), ",", " "))
	out, err := msg.ClientMeshProbe.Call(q.r.Context(), caller, &msg.MeshProbeRequest{QueryOptions: q.query, NodeID: id, Peers: peers})
	if err != nil {
		return nil, err
	}
	return mesh.Links{Kernel: out.Kernel, Links: orEmpty(out.Links)}, nil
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
	out, err := callWrite(q, &msg.MeshSet, &msg.MeshSetRequest{WriteOptions: q.writeOptions(), Config: config, CAS: cas})
	return out.Config, err
}

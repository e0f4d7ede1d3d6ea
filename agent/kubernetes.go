package agent

import (
	"context"
	"net/http"

	"github.com/steppe-project/steppe/agent/kubeapi/relay"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// kubernetes returns the handler of the Kubernetes API. Only servers have the state for it, so a client agent relays requests to a server.
func (a *Agent) kubernetes() http.Handler {
	if a.srv != nil {
		return a.srv.front
	}
	return relay.New(a.servers(), a.log.With("component", "http"))
}

// serveRelayed answers a Kubernetes API request that a client agent has forwarded to this server.
func (a *Agent) serveRelayed(ctx context.Context, st *rpc.Stream[msg.RelayData, msg.RelayData]) error {
	return relay.Serve(ctx, st, a.srv.front, a.log.With("component", "http"))
}

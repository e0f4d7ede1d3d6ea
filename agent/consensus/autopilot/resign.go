package autopilot

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/model"
)

// Resign is like consensus.Host.Leave, but for a server that leaves permanently. If it is the only voter, it first promotes
// another server, since the cluster could otherwise never elect a leader again.
func Resign(ctx context.Context, h *consensus.Host, self string) error {
	if h.Leadership().Self && Indispensable(h, self) {
		successor := successorOf(h, self)
		if successor == nil {
			return model.Errorf(model.CodeUnavailable, "this server is the only voter, and no other server is replicating from it: start them first")
		}
		if err := h.AddServer(ctx, successor.ID, successor.Addr, true); err != nil {
			return err
		}
	}
	return h.Leave(ctx)
}

// Indispensable reports whether self is the only voter in a cluster of several servers.
func Indispensable(h *consensus.Host, self string) bool {
	servers, _ := h.Servers()
	return len(servers) > 1 && !slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.Voter != (s.ID == self) })
}

// successorOf returns the member that answered a heartbeat most recently, or nil if none has within the last
// second.
func successorOf(h *consensus.Host, self string) *consensus.Server {
	servers, _ := h.Servers()
	var successor *consensus.Server
	var newest time.Time
	for i := range servers {
		if at := h.LastHeartbeat(servers[i].ID); servers[i].ID != self && time.Since(at) < time.Second && at.After(newest) {
			successor = &servers[i]
			newest = at
		}
	}
	return successor
}

package server

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/timekeeper"
)

func (s *Server) newTimekeeper() *timekeeper.Keeper {
	wall := s.deps.Wall
	if wall == nil {
		wall = timekeeper.OpenWall(timekeeper.ThisMachine(time.Now), "")
	}
	keeper := timekeeper.New(timekeeper.Config{
		ID: s.cfg.ID, Wall: wall, Host: s.deps.Host, Ask: s.askTime, Name: s.peerName, Logger: s.deps.Logger,
		Writer: proposal.Writer{Store: s.deps.Store, Proposer: s.deps.Host},
	})
	keeper.Register(s.deps.RPC)
	return keeper
}

func (s *Server) askTime(ctx context.Context, peer consensus.Server) (time.Time, error) {
	report, err := msg.AgentClock.Call(ctx, s.reachPeer(peer), &msg.ProbeRequest{})
	if err != nil {
		return time.Time{}, err
	}
	return time.Unix(0, report.Time), nil
}

func (s *Server) peerName(peer consensus.Server) string {
	for _, m := range s.deps.Members() {
		if m.ID == peer.ID {
			return m.Meta.Name
		}
	}
	return peer.Addr
}

// BeforeLeading checks this server's clock against the others, for consensus.Config.
func (s *Server) BeforeLeading(ctx context.Context) { s.clocks.BeforeLeading(ctx) }

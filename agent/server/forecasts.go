package server

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/schedule/outlook"
	"github.com/steppe-project/steppe/agent/server/schedule/whatif"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
)

// serveForecasts sets up what predicts the effects of changes and losses.
func (s *Server) serveForecasts(srv *rpc.Server) {
	d := s.deps
	without := func(ctx context.Context, nodeID string, after time.Duration) (*state.Snapshot, error) {
		return s.forecasts.Without(ctx, nodeID, after)
	}
	s.outlook = outlook.New(outlook.Config{Store: d.Store, Without: without, Place: s.mover.OtherNode, Voters: s.voters, Now: d.Now})
	s.forecasts = whatif.New(whatif.Config{
		Source: s.worlds, Proposer: d.Host, Now: d.Now, Admit: s.admitIn, Region: s.cfg.Region, LeaseTTL: s.cfg.LeaseTTL, Contact: s.contact,
		Autoscaling: s.scaler.Explain, Usage: s.usage.Latest, Images: s.images, CheckSignatures: s.relay.CheckSignatures, Outlook: s.outlook,
	})
	s.forecasts.Register(srv)
	s.outlook.Register(srv)
}

// outlookOf says what the loss of each machine would cost in a fork of a small cluster. For a large one, it returns nil.
func (s *Server) outlookOf(ctx context.Context, fork *state.Store) *loss.Outlook {
	if !outlook.IsSmall(fork.Snapshot()) {
		return nil
	}
	worlds := whatif.NewSource(fork)
	defer worlds.Close()
	forecasts := whatif.New(whatif.Config{Source: worlds, Now: s.deps.Now, Admit: s.admitIn, Region: s.cfg.Region, LeaseTTL: s.cfg.LeaseTTL})
	anywhere := func(context.Context, *model.HostVolume) (*model.Node, string, error) { return nil, "", nil } // it only words the cure
	return outlook.New(outlook.Config{Store: fork, Without: forecasts.Without, Place: anywhere, Voters: s.voters, Now: s.deps.Now}).Current(ctx)
}

func (s *Server) voters() (voters []outlook.Server) {
	servers, _ := s.deps.Host.Servers()
	members := s.deps.Members()
	for _, server := range servers {
		i := slices.IndexFunc(members, func(m gossip.Member) bool { return m.ID == server.ID })
		switch {
		case !server.Voter:
		case i < 0:
			voters = append(voters, outlook.Server{ID: server.ID, Name: server.ID, Down: server.ID != s.cfg.ID})
		default:
			voters = append(voters, outlook.Server{ID: server.ID, Name: members[i].Meta.Name, Down: members[i].Status != gossip.StatusAlive})
		}
	}
	return voters
}

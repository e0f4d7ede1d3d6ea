package server

import (
	"slices"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/schedule/outlook"
	"github.com/steppe-project/steppe/agent/server/schedule/whatif"
)

// serveForecasts sets up what predicts the effects of changes and losses.
func (s *Server) serveForecasts(srv *rpc.Server) {
	d := s.deps
	s.forecasts = whatif.New(whatif.Config{
		Source: s.worlds, Proposer: d.Host, Now: d.Now, Admit: s.admitIn, Region: s.cfg.Region, LeaseTTL: s.cfg.LeaseTTL, Contact: s.contact,
		Autoscaling: s.scaler.Explain, Usage: s.usage.Latest, Images: s.images, CheckSignatures: s.relay.CheckSignatures,
	})
	s.forecasts.Register(srv)
	s.outlook = outlook.New(outlook.Config{Store: d.Store, Without: s.forecasts.Without, Place: s.mover.OtherNode, Voters: s.voters, Now: d.Now})
	s.outlook.Register(srv)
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

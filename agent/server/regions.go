package server

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/federation"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
)

func (s *Server) newFederation() *federation.Handlers {
	d := s.deps
	return federation.New(federation.Config{
		Region: s.cfg.Region, Authoritative: s.cfg.AuthoritativeRegion, Store: d.Store, Host: d.Host, Others: s.otherRegions, In: s.inRegion,
		Now: d.Now, Logger: d.Logger,
	})
}

func (s *Server) inRegion(region string) rpc.Caller { return rpc.InRegion(s.deps.RPC.Caller(), region) }

func (s *Server) otherRegions() []string {
	names := seq.Map(s.deps.Federated(), func(m gossip.Member) string { return m.Meta.Region })
	slices.Sort(names)
	return slices.Compact(names)
}

// knowsRegion reports whether a region is this one, or federated with it.
func (s *Server) knowsRegion(region string) bool {
	return region == s.cfg.Region || slices.ContainsFunc(s.deps.Federated(), func(m gossip.Member) bool { return m.Meta.Region == region })
}

// troubles returns the causes for alerts that only the leader's tasks know.
func (s *Server) troubles(snap *state.Snapshot) map[string]string {
	all := s.door.Troubles(snap)
	maps.Copy(all, s.federation.Troubles(snap))
	return all
}

package server

import (
	"context"
	"net"

	"github.com/steppe-project/steppe/agent/rpc/port"
	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor"
	"github.com/steppe-project/steppe/agent/server/traffic/frontdoor/provider"
	"github.com/steppe-project/steppe/model/routing"
)

func (s *Server) doorConfig() frontdoor.Config {
	return frontdoor.Config{
		Store: s.deps.Store, Host: s.deps.Host, Secrets: s.secrets, Resolver: net.DefaultResolver, Node: s.deps.RPC.ReadyNode, Logger: s.deps.Logger,
		Cloudflare: provider.CloudflareAPI, Command: s.cfg.DNSCommand, ServerName: port.ServerName(s.cfg.Region), Servers: s.serverAddrs,
		Unsure: s.backups.Unsure,
	}
}

// prepareIngress does the part of admitting the ingress's settings that needs the nodes or the key.
func (s *Server) prepareIngress(ctx context.Context, next *routing.Settings) error {
	if err := s.door.CheckFloating(ctx, next.Floating()); err != nil {
		return err
	}
	return s.certs.SealBinding(ctx, next)
}

// FloatsFrom reports whether the floating address may still be on its way from a node to another.
func (s *Server) FloatsFrom(nodeID string) bool { return s.door.Leaving(nodeID) }

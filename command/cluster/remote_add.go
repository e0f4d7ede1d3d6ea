package cluster

import (
	"context"
	"flag"
	"fmt"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/join"
)

// nodeAdd is a run of node add.
type nodeAdd struct {
	options
	from, role string
}

func (c *nodeAdd) Flags(fs *flag.FlagSet) {
	c.options.Flags(fs)
	fs.StringVar(&c.from, "from", "", fromUsage+"the cluster's own binary.")
	fs.StringVar(&c.role, "role", "", "The machines' `role`: server or client. Default: client, or the role that a machine has had.")
}

func (c *nodeAdd) Run(ctx context.Context, o *base.IO, machines []string) error {
	switch {
	case c.role != "" && c.role != join.Server && c.role != join.Client:
		return refuse("-role is server or client, not %q", c.role)
	case !c.client && c.role != join.Server:
		return refuse("-client=false needs -role server")
	}
	s, err := newSetup(o, &c.options, c.from, machines)
	if err != nil {
		return err
	}
	defer s.close()
	for _, h := range s.hosts {
		h.exactRole = c.role != ""
		if c.role == join.Server {
			s.makeServer(h)
		}
	}
	servers, err := s.learnCluster(ctx, o.Client)
	if err != nil {
		return unchanged(err)
	}
	if err := s.prepare(ctx, s.refuseStrangers); err != nil {
		return unchanged(err)
	}
	if err := s.reachServers(ctx, servers); err != nil {
		return unchanged(err)
	}
	if err := s.joinAll(ctx, o.Client, s.hosts, o.ContextName); err != nil {
		return unfinishedSetup(err)
	}
	if err := s.examine(ctx, o.Client); err != nil {
		return unfinishedSetup(err)
	}
	o.Print("Now in the cluster: %s.", s.names())
	s.reportProblems()
	return nil
}

// learnCluster reads what new machines are compared with, and returns the RPC addresses of the servers.
func (s *setup) learnCluster(ctx context.Context, c *api.Client) (servers []string, err error) {
	keys, err := c.Cluster().Rotation(ctx)
	if model.CodeOf(err) == model.CodeDenied {
		return nil, fmt.Errorf("adding a machine needs a management token: %w", err)
	} else if err != nil {
		return nil, err
	}
	s.cluster, s.authority = c.WithRegion(""), keys.Authorities
	var self struct {
		Stats map[string]map[string]string
	}
	if _, err := s.cluster.Get(ctx, "/v1/agent/self", nil, &self); err != nil {
		return nil, err
	}
	s.version = self.Stats["nomad"]["version"]
	if _, err := s.cluster.Get(ctx, programPath, nil, &s.program); err != nil {
		return nil, err
	}
	peers, err := c.Cluster().RaftConfiguration(ctx, nil)
	return seq.Map(peers, func(p api.RaftServer) string { return p.Address }), err
}

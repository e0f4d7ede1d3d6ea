package operator

import (
	"cmp"
	"context"
	"net"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// Member converts a gossip member to the Serf format that API clients expect.
func Member(m gossip.Member) *msg.Member {
	host, port, err := net.SplitHostPort(m.Addr)
	if err != nil {
		host = m.Addr
	}
	n, _ := strconv.Atoi(port)
	role := "node" // the Serf role of an agent that is not a server
	tags := map[string]string{
		"id": m.ID, "region": m.Meta.Region, "dc": m.Meta.Datacenter, "build": m.Meta.Build, "http_addr": m.Meta.HTTPAddr,
		"vsn": strconv.Itoa(m.Meta.Protocol),
	}
	if m.Meta.Server {
		role = "nomad"
		rpcHost, rpcPort, err := net.SplitHostPort(m.Meta.RPCAddr)
		if err == nil {
			tags["rpc_addr"], tags["port"] = rpcHost, rpcPort
		}
		tags["raft_vsn"] = "3"
		if m.Meta.Expect > 0 {
			tags["expect"] = strconv.Itoa(m.Meta.Expect)
		}
		for name, v := range map[string]string{
			"wan_addr": m.Meta.WANAddr, "redundancy_zone": m.Meta.Zone, "upgrade_version": m.Meta.Upgrade,
		} {
			if v != "" {
				tags[name] = v
			}
		}
		if m.Meta.NonVoter {
			tags["nonvoter"] = "1"
		}
		tags["feature_level"] = strconv.Itoa(m.Meta.Level)
	}
	if m.Meta.OnTrial {
		tags["on_trial"] = "1"
	}
	tags["role"] = role
	return &msg.Member{Name: m.Meta.Name + "." + m.Meta.Region, Addr: host, Port: n, Tags: tags, Status: string(m.Status)}
}

// regions lists this server's region and all that it has heard of, sorted.
func (h *Handlers) regions(context.Context, *msg.StatusRequest) (*msg.StringsResponse, error) {
	out := append(h.otherRegions(), h.cfg.Region)
	slices.Sort(out)
	return &msg.StringsResponse{QueryMeta: h.meta(), Values: out}, nil
}

// members lists the agents of this server's region, then the servers of others
// by region.
func (h *Handlers) members(context.Context, *msg.StatusRequest) (*msg.MembersResponse, error) {
	federated := slices.Clone(h.cfg.Federated())
	slices.SortFunc(federated, func(a, b gossip.Member) int {
		return cmp.Or(cmp.Compare(a.Meta.Region, b.Meta.Region), cmp.Compare(a.Meta.Name, b.Meta.Name))
	})
	resp := &msg.MembersResponse{QueryMeta: h.meta()}
	for _, m := range append(h.cfg.Members(), federated...) {
		resp.Members = append(resp.Members, Member(m))
	}
	return resp, nil
}

//go:build linux

package doctor

import (
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/model/mesh"
)

const checkTunnels = "tunnels"

// tryTunnels asks the node with the ID self to test its tunnels in the cluster's network. It returns no findings while the network is off.
func tryTunnels(ctx context.Context, servers rpc.Caller, self, token string) []api.Finding {
	options := msg.QueryOptions{AuthToken: token, Stale: true}
	soon, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	out, err := msg.MeshStatus.Call(soon, servers, &msg.StatusRequest{QueryOptions: options})
	if err != nil {
		return tunnelFinding(api.FindingWarning, "not tried: %v", err)
	}
	status := out.Status
	i := slices.IndexFunc(status.Nodes, func(n *mesh.NodeStatus) bool { return n.ID == self })
	if !status.Config.Active() || i < 0 {
		return nil
	}
	own := status.Nodes[i]
	if own.Supported && own.Problem != "" {
		return tunnelFinding(api.FindingFailed, "the cluster's network does not work on %s: %s", own.Name, own.Problem)
	}
	for _, n := range status.Uncovered.Nodes {
		if n.ID == self {
			return tunnelFinding(api.FindingWarning, "%s uses published ports, in the clear: %s", n.Name, n.Reason)
		}
	}
	others := slices.DeleteFunc(status.Testable(), func(n *mesh.NodeStatus) bool { return n.ID == self })
	if len(others) == 0 {
		return nil
	}
	probe := linkProbe{servers: servers, options: options, port: status.Config.Port}
	findings := probe.try(ctx, own, others[:min(len(others), maxChecked)]...)
	if len(findings) == 0 {
		// Test the other direction too, because a firewall may allow only outgoing connections.
		findings = probe.try(ctx, others[0], own)
	}
	if len(findings) == 0 {
		return tunnelFinding(api.FindingOK, "the tunnels to the other nodes answer on %d/udp", status.Config.Port)
	}
	return findings
}

// linkProbe asks nodes to test their WireGuard tunnels to other nodes.
type linkProbe struct {
	servers rpc.Caller
	options msg.QueryOptions
	port    int
}

// try returns a finding for each of the peers that a node does not reach.
func (p linkProbe) try(ctx context.Context, from *mesh.NodeStatus, peers ...*mesh.NodeStatus) (findings []api.Finding) {
	request := &msg.MeshProbeRequest{QueryOptions: p.options, NodeID: from.ID}
	byID := map[string]*mesh.NodeStatus{}
	for _, n := range peers {
		request.Peers = append(request.Peers, n.ID)
		byID[n.ID] = n
	}
	ctx, cancel := context.WithTimeout(ctx, peerPatience)
	defer cancel()
	probed, err := msg.ClientMeshProbe.Call(ctx, p.servers, request)
	if err != nil {
		return tunnelFinding(api.FindingWarning, "not tried from %s: %v", from.Name, err)
	}
	for _, l := range probed.Links {
		to := byID[l.NodeID]
		if l.RoundTrip > 0 || to == nil {
			continue
		}
		text := fmt.Sprintf("%s does not reach %s through the cluster's network", from.Name, to.Name)
		switch {
		case to.Problem != "":
			text += ", which does not work there: " + to.Problem
		case l.Blocked:
			text += ": " + l.Problem
		default:
			text += fmt.Sprintf(" (%s): open %d/udp to the other nodes; one of the firewalls of %s, %s and the provider drops it",
				l.Problem, p.port, to.Name, from.Name)
		}
		findings = append(findings, tunnelFinding(api.FindingFailed, "%s", text)...)
	}
	return findings
}

// acrossNAT returns the IDs of the nodes that a NAT separates from the agent with ID self. It returns nil if the cluster's
// overlay network is off.
func acrossNAT(ctx context.Context, servers rpc.Caller, self, token string) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, dialPatience)
	defer cancel()
	out, err := msg.MeshStatus.Call(ctx, servers, &msg.StatusRequest{QueryOptions: msg.QueryOptions{AuthToken: token, Stale: true}})
	if err != nil || !out.Status.Config.InUse() {
		return nil // tryTunnels reports the error
	}
	own := ""
	for _, n := range out.Status.Nodes {
		if n.ID == self {
			own = n.NAT
		}
	}
	hidden := map[string]bool{}
	for _, n := range out.Status.Nodes {
		if n.Joined() && n.NAT != own {
			hidden[n.ID] = true
		}
	}
	return hidden
}

func tunnelFinding(result, format string, args ...any) []api.Finding {
	return []api.Finding{Found(checkTunnels, result, format, args...)}
}

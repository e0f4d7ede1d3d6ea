//go:build linux

package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/config"
	"github.com/steppe-project/steppe/command/base"
)

// reachPatience bounds the attempt to reach the servers at the addresses that they advertise.
const reachPatience = 4 * time.Second

// checkAdvertised checks that the servers are reachable at the addresses that they advertise, for which the agent
// would otherwise wait in vain. It detects a closed gossip port, and a cluster that was created on a different
// network than the address that the user gave. networkPort is that of the cluster's network, or 0.
func (c *joinCmd) checkAdvertised(ctx context.Context, o *base.IO, dialled string, advertised []string, networkPort int) error {
	if len(advertised) == 0 {
		return nil
	}
	host, rpcPort, _ := net.SplitHostPort(dialled)
	if conn, err := net.Dial("udp", dialled); err == nil { // dialing UDP sends nothing; it only selects a route
		host = conn.RemoteAddr().(*net.UDPAddr).IP.String()
		conn.Close()
	}
	list := strings.Join(advertised, ", ")
	named := slices.ContainsFunc(advertised, func(a string) bool { return strings.HasPrefix(a, net.JoinHostPort(host, "")) })
	move := fmt.Sprintf("To use the network of %s, make the cluster with: steppe init -advertise %[1]s\n"+
		"To keep the cluster, add advertise { http = %[1]q  rpc = %[1]q  serf = %[1]q } to that server's configuration and restart it.", host)
	if reachesAny(ctx, advertised) {
		if !named && routeTo(dialled) != routeTo(advertised[0]) {
			o.Say("Warning: the servers advertise %s, so traffic to them does not go over the network of %s.\n%s", list, host, move)
		}
		return nil
	}
	theirHost, gossipPort, _ := net.SplitHostPort(advertised[0])
	open := fmt.Sprintf("open %s/tcp and %[1]s/udp to this machine, in the servers' firewalls and in the provider's (ufw allow %[1]s)", gossipPort)
	text := fmt.Sprintf("this machine does not reach the gossip port at %s, although the rpc port answers. A firewall is the likely cause: %s.", list, open)
	if !named {
		// Probing the other port at each address distinguishes a closed port from a missing route.
		gossipHere := make(chan bool, 1)
		go func() { gossipHere <- reachesAny(ctx, []string{net.JoinHostPort(host, gossipPort)}) }()
		rpcThere := reachesAny(ctx, []string{net.JoinHostPort(theirHost, rpcPort)})
		switch here := <-gossipHere; {
		case rpcThere:
		case here:
			text = fmt.Sprintf("the servers advertise %s, which this machine does not reach. If it has a route there, %s, and also %s/tcp. Otherwise:\n%s",
				list, open, rpcPort, move)
		default:
			text += fmt.Sprintf("\nNor does the rpc port answer at %s, which the servers advertise. If this machine has no route there:\n%s", theirHost, move)
		}
	}
	if networkPort != 0 {
		text += fmt.Sprintf("\nThe cluster's network also needs %d/udp open between all nodes (ufw allow %[1]d/udp).", networkPort)
	}
	if c.noStart {
		o.Say("Warning: %s", text)
		return nil
	}
	return refuse("%s\nThen run this command again.", text)
}

func reachesAny(ctx context.Context, addrs []string) bool {
	ctx, cancel := context.WithTimeout(ctx, reachPatience)
	defer cancel()
	reached := make(chan bool, len(addrs))
	for _, addr := range addrs {
		go func() { // ends with ctx
			conn, err := direct(ctx, "tcp", addr)
			reached <- err == nil && conn.Close() == nil
		}()
	}
	for range addrs {
		if <-reached {
			return true
		}
	}
	return false
}

// mentionPrivate points out the machine's private address when the cluster is about to use a public one.
func (m *machine) mentionPrivate(o *base.IO) {
	addrs := config.OutwardIPs()
	i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Is4() && a.IsPrivate() })
	if m.advertise+m.bind+m.cfg.Advertise.Serf == "" && i > 0 {
		o.Say("Nodes will talk to this one at %s. To use its private network instead, make the cluster with: steppe init -advertise %s", addrs[0], addrs[i])
	}
}

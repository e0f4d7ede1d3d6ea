package floating

import (
	"context"
	"errors"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// pingPause is the time between two pings to a gateway that has not answered.
const pingPause = 400 * time.Millisecond

// outside stands for any visitor. It is reserved for documentation, and only looked up in the routes.
var outside = net.IPv4(203, 0, 113, 203)

// gateway watches the router through which this machine answers visitors.
type gateway struct {
	mu      sync.Mutex
	address net.IP
	// answered tells a router that has gone from one that ignores pings.
	answered bool
}

// try pings the gateway until ctx ends. It returns nil if the machine has never had one, or may not send pings.
func (g *gateway) try(ctx context.Context) *msg.Gateway {
	routes, err := netlink.RouteGet(outside)
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(routes) > 0 && !routes[0].Gw.Equal(g.address) {
		g.address, g.answered = routes[0].Gw, false
	}
	if g.address == nil {
		return nil
	}
	if err == nil { // else the route is gone
		if err = echo(ctx, g.address); errors.Is(err, syscall.EPERM) && !g.answered {
			return nil
		}
	}
	g.answered = g.answered || err == nil
	return &msg.Gateway{Address: g.address.String(), Answers: err == nil, HasAnswered: g.answered}
}

// echo returns nil once an address has answered a ping.
func echo(ctx context.Context, address net.IP) error {
	conn, err := net.DialIP("ip4:icmp", nil, &net.IPAddr{IP: address})
	if err != nil {
		return err
	}
	defer conn.Close()
	var reply [128]byte
	for ctx.Err() == nil {
		if _, err := conn.Write([]byte(ping)); err != nil {
			return err
		}
		until := time.Now().Add(pingPause)
		if end, ok := ctx.Deadline(); ok && end.Before(until) {
			until = end
		}
		for err := conn.SetReadDeadline(until); err == nil; {
			if _, _, err = conn.ReadFrom(reply[:]); err == nil && reply[0] == 0 { // an echo reply
				return nil
			}
		}
	}
	return ctx.Err()
}

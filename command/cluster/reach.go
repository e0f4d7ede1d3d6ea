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
const reachPatience = 3 * time.Second

// checkAdvertised notices a cluster that was made on another network than the one that the
// user has named. The agent would talk to the advertised addresses, and wait in vain if they are closed.
func (c *joinCmd) checkAdvertised(ctx context.Context, o *base.IO, dialled string, advertised []string) error {
	host, _, _ := net.SplitHostPort(dialled)
	if len(advertised) == 0 || slices.ContainsFunc(advertised, func(a string) bool { return strings.HasPrefix(a, net.JoinHostPort(host, "")) }) {
		return nil
	}
	if conn, err := net.Dial("udp", dialled); err == nil { // sends nothing
		host = conn.RemoteAddr().(*net.UDPAddr).IP.String()
		conn.Close()
	}
	remedy := fmt.Sprintf("To use the network of %s, make the cluster with: steppe init -advertise %[1]s\n"+
		"To keep the cluster, add advertise { http = %[1]q  rpc = %[1]q  serf = %[1]q } to that server's configuration and restart it. Then run this command again.", host)
	list := strings.Join(advertised, ", ")
	switch {
	case reachesAny(ctx, advertised):
		if routeTo(dialled) != routeTo(advertised[0]) {
			o.Say("Warning: the servers advertise %s, so traffic to them does not go over the network of %s.\n%s", list, host, strings.TrimSuffix(remedy, " Then run this command again."))
		}
	case c.noStart:
		o.Say("Warning: the servers advertise %s, which this machine does not reach.\n%s", list, remedy)
	default:
		return refuse("the servers advertise %s, which this machine does not reach.\n%s", list, remedy)
	}
	return nil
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

// mentionPrivate tells of a private address when the cluster is about to use a public one.
func (m *machine) mentionPrivate(o *base.IO) {
	addrs := config.OutwardIPs()
	i := slices.IndexFunc(addrs, func(a netip.Addr) bool { return a.Is4() && a.IsPrivate() })
	if m.advertise+m.bind+m.cfg.Advertise.Serf == "" && i > 0 {
		o.Say("Nodes will talk to this one at %s. To use its private network instead, make the cluster with: steppe init -advertise %s", addrs[0], addrs[i])
	}
}

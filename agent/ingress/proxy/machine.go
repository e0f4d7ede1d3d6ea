package proxy

import (
	"net"
	"net/http"

	"github.com/steppe-project/steppe/model/reach"
)

// Every node serves every route, so a name for the cluster's machines needs to answer only the programs of this one.

func isForMachines(host string) bool { return reach.OfHost(host) == reach.Machines }

// fromOwnMachine reports whether a program of this machine has connected for itself. A container's connection keeps the container's
// address here, also if it dials the bridge's. One that another node has masqueraded comes from that node's.
func (c *clientConn) fromOwnMachine() bool {
	peer := plain(c.RemoteAddr().(*net.TCPAddr).AddrPort().Addr())
	own := peer.IsLoopback() || peer == plain(c.LocalAddr().(*net.TCPAddr).AddrPort().Addr())
	return own && (c.proxied == nil || c.proxied.ProxyHeader() == nil)
}

// isRelayed reports whether a proxy or a tunnel passes a request on for somebody else. It need not be a trusted one, because a
// client gains nothing by these headers.
func isRelayed(h http.Header) bool {
	for name := range h {
		if isForwarding(name) || name == "Via" || name == loopHeader || name == "Cf-Connecting-Ip" {
			return true
		}
	}
	return false
}

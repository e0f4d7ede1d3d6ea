//go:build !linux

package ui

import "net"

// peerCheck accepts every connection, because this OS does not tell which user opened it. The one-time login code keeps other users out.
func peerCheck(net.Addr) func(net.Conn) bool {
	return func(net.Conn) bool { return true }
}

package gossip

import (
	"net"

	"github.com/hashicorp/memberlist"
)

// Ping sends one datagram to a member and waits for its answer, without falling back to TCP.
func (p *Pool) Ping(m Member) error {
	addr, err := net.ResolveUDPAddr("udp", m.Addr)
	if err == nil {
		_, err = p.list.Ping(m.ID, addr)
	}
	return err
}

// WriteLabel writes this pool's memberlist label to a connection. Without the label, the peer would log the connection as
// coming from another cluster.
func (p *Pool) WriteLabel(conn net.Conn) error {
	return memberlist.AddLabelHeaderToStream(conn, p.cfg.label())
}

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

// Greet says on a connection to a member which pool it is from, so that the member does not
// log it as a stranger's when it closes.
func (p *Pool) Greet(conn net.Conn) error {
	return memberlist.AddLabelHeaderToStream(conn, p.cfg.label())
}

package firewall

import (
	"errors"
	"fmt"
	"slices"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// socket stays open: the kernel lets a socket wait when it is closed after a removal.
type socket struct{ conn *nftables.Conn }

// maxTransaction bounds the bytes of a transaction, which is one datagram, and of its answers.
const maxTransaction = 128 << 20

// enlarge raises the limits of a socket. In a user namespace the machine's maximum holds.
func enlarge(c *netlink.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) {
		for forced, plain := range map[int]int{unix.SO_SNDBUFFORCE: unix.SO_SNDBUF, unix.SO_RCVBUFFORCE: unix.SO_RCVBUF} {
			if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, forced, maxTransaction) != nil {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, plain, maxTransaction) // a transaction that is too large says so
			}
		}
	})
}

// ask runs questions, and whatever else, over the connection.
func (s *socket) ask(questions func(c *nftables.Conn) error) error {
	if s.conn == nil {
		conn, err := nftables.New(nftables.AsLasting(), nftables.WithSockOptions(enlarge))
		if err != nil {
			return fmt.Errorf("nftables: %w", err)
		}
		s.conn = conn
	}
	if err := questions(s.conn); err != nil {
		// Answers to the rest may still come, and what was built be left.
		return errors.Join(fmt.Errorf("nftables: %w", err), s.hangUp())
	}
	return nil
}

// run sends what build makes, in one transaction.
func (s *socket) run(build func(c *nftables.Conn) error) error {
	return s.ask(func(c *nftables.Conn) error {
		if err := build(c); err != nil {
			return err
		}
		return c.Flush()
	})
}

func (s *socket) hangUp() error {
	if s.conn == nil {
		return nil
	}
	conn := s.conn
	s.conn = nil
	return conn.CloseLasting()
}

// maxElements bounds the elements of one message.
const maxElements = 100

// chunked adds or deletes elements, some in each message.
func chunked(change func(*nftables.Set, []nftables.SetElement) error, set *nftables.Set, all []nftables.SetElement) error {
	for some := range slices.Chunk(all, maxElements) {
		if err := change(set, some); err != nil {
			return err
		}
	}
	return nil
}

// dropTable deletes a table; none is fine.
func dropTable(c *nftables.Conn, t *nftables.Table) {
	c.AddTable(t) // so that there is one to delete
	c.DelTable(t)
}

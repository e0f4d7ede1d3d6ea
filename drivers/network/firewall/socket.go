package firewall

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/google/nftables"
	"github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// socket is a long-lived nftables connection. It stays open because closing a socket after a deletion blocks in
// the kernel.
type socket struct {
	conn *nftables.Conn
	raw  *netlink.Conn // underlies conn; for requests that the library lacks
	// own is shared by the tables of one agent. It is nil for a socket that verifies nothing.
	own *commits
	// changes counts the calls of run.
	changes atomic.Uint32
}

// commits counts the transactions by which an agent's tables have raised the ruleset's generation. Those give no reason to read
// a table back, which costs as much as the machine has containers or the cluster has services.
type commits struct {
	mu    sync.Mutex // held during a transaction, and while the generation is read
	count uint32
}

// maxTransaction bounds the bytes of a transaction, which is one datagram, and of its answers.
const maxTransaction = 128 << 20

// enlarge raises a socket's buffer sizes. In a user namespace they are capped at the system's maximum.
func enlarge(c *netlink.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	return raw.Control(func(fd uintptr) {
		for forced, plain := range map[int]int{unix.SO_SNDBUFFORCE: unix.SO_SNDBUF, unix.SO_RCVBUFFORCE: unix.SO_RCVBUF} {
			if unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, forced, maxTransaction) != nil {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, plain, maxTransaction) // an oversized transaction reports its own error
			}
		}
	})
}

// withConn calls the given function with the connection, which it opens if necessary.
func (s *socket) withConn(questions func(c *nftables.Conn) error) error {
	if s.conn == nil {
		conn, err := nftables.New(nftables.AsLasting(), nftables.WithSockOptions(func(c *netlink.Conn) error {
			s.raw = c
			return enlarge(c)
		}))
		if err != nil {
			return fmt.Errorf("nftables: %w", err)
		}
		s.conn = conn
	}
	if err := questions(s.conn); err != nil {
		// Discard the connection: it may have unread replies or unsent messages.
		return errors.Join(fmt.Errorf("nftables: %w", err), s.disconnect())
	}
	return nil
}

// run sends the changes that the function build queues, as one transaction.
func (s *socket) run(build func(c *nftables.Conn) error) error {
	return s.withConn(func(c *nftables.Conn) error {
		if err := build(c); err != nil {
			return err
		}
		defer s.changes.Add(1)
		if s.own == nil {
			return c.Flush()
		}
		return s.commitCounted(c)
	})
}

func (s *socket) commitCounted(c *nftables.Conn) error {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	before, err := s.generation()
	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		return err
	}
	after, err := s.generation()
	if after == before+1 {
		s.own.count++
	}
	return err
}

// foreignGeneration returns a number that increases with every change of the ruleset that the agent's tables have not made. It is never 0.
func (s *socket) foreignGeneration() (uint32, error) {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	now, err := s.generation()
	return now - s.own.count, err
}

// runIn is like run, but the kernel refuses the transaction with ERESTART if the ruleset has changed since the
// given generation. The library does not support that, so its messages are intercepted and amended.
func (s *socket) runIn(generation uint32, build func(c *nftables.Conn) error) error {
	condition, err := netlink.MarshalAttributes([]netlink.Attribute{{Type: unix.NFNL_BATCH_GENID, Data: binary.BigEndian.AppendUint32(nil, generation)}})
	if err != nil {
		return err
	}
	var failure error // sticky: the library expects a reply to each message, and after an error none may come
	relay := func(batch []netlink.Message) (answers []netlink.Message, _ error) {
		for i, m := range batch {
			batch[i].Header = netlink.Header{Type: m.Header.Type, Flags: m.Header.Flags}
		}
		if len(batch) > 0 {
			batch[0].Data = slices.Concat(batch[0].Data, condition)
			_, failure = s.raw.SendMessages(batch)
		} else if failure == nil {
			answers, failure = s.raw.Receive()
		}
		return answers, failure
	}
	return s.withConn(func(*nftables.Conn) error {
		c, err := nftables.New(nftables.WithTestDial(relay))
		if err == nil {
			err = build(c)
		}
		if err == nil {
			err = c.Flush()
		}
		return cmp.Or(failure, err)
	})
}

func (s *socket) disconnect() error {
	if s.conn == nil {
		return nil
	}
	conn := s.conn
	s.conn = nil
	return conn.CloseLasting()
}

// maxElements bounds the elements of one message.
const maxElements = 100

// chunked adds or deletes set elements, at most maxElements per message.
func chunked(change func(*nftables.Set, []nftables.SetElement) error, set *nftables.Set, all []nftables.SetElement) error {
	for some := range slices.Chunk(all, maxElements) {
		if err := change(set, some); err != nil {
			return err
		}
	}
	return nil
}

// dropTable deletes a table, if it exists.
func dropTable(c *nftables.Conn, t *nftables.Table) {
	c.AddTable(t) // add the table first, so that deleting it cannot fail
	c.DelTable(t)
}

// query sends a request of nftables, and returns the attributes of each answer by their type.
func (s *socket) query(family nftables.TableFamily, kind int, flags netlink.HeaderFlags, attrs ...netlink.Attribute) ([]map[uint16][]byte, error) {
	header := []byte{byte(family), unix.NFNETLINK_V0, 0, 0}
	data, err := netlink.MarshalAttributes(attrs)
	if err != nil {
		return nil, err
	}
	answers, err := s.raw.Execute(netlink.Message{
		Header: netlink.Header{Type: netlink.HeaderType(unix.NFNL_SUBSYS_NFTABLES<<8 | kind), Flags: netlink.Request | flags}, Data: append(header, data...),
	})
	out := make([]map[uint16][]byte, len(answers))
	for i, a := range answers {
		d, err := netlink.NewAttributeDecoder(a.Data[len(header):])
		if err != nil {
			return nil, err
		}
		for out[i] = map[uint16][]byte{}; d.Next(); {
			out[i][d.Type()] = d.Bytes()
		}
	}
	return out, err
}

// generation returns the ruleset's generation, which increases with every change in this network namespace.
func (s *socket) generation() (id uint32, err error) {
	err = s.withConn(func(*nftables.Conn) error {
		answers, err := s.query(nftables.TableFamilyIPv4, unix.NFT_MSG_GETGEN, 0)
		if err != nil {
			return err
		}
		if len(answers) != 1 || len(answers[0][unix.NFTA_GEN_ID]) != 4 {
			return errors.New("the kernel does not report the generation of its ruleset")
		}
		id = binary.BigEndian.Uint32(answers[0][unix.NFTA_GEN_ID])
		return nil
	})
	return id, err
}

// describe returns the policy and the rules of a chain as the kernel's raw bytes, for comparison. Raw bytes are used because
// the library does not decode every expression.
func (s *socket) describe(ch *nftables.Chain) (string, error) {
	rules, err := s.query(ch.Table.Family, unix.NFT_MSG_GETRULE, netlink.Dump,
		netlink.Attribute{Type: unix.NFTA_RULE_TABLE, Data: []byte(ch.Table.Name + "\x00")},
		netlink.Attribute{Type: unix.NFTA_RULE_CHAIN, Data: []byte(ch.Name + "\x00")})
	text := fmt.Append(nil, ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop)
	for _, r := range rules {
		text = append(text, r[unix.NFTA_RULE_EXPRESSIONS]...)
	}
	return string(text), err
}

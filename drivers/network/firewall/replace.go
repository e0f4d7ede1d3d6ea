package firewall

import (
	"errors"
	"strings"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// standInPrefix begins the name of the copy that serves while a table is replaced.
const standInPrefix = tablePrefix + "next/"

func standIn(t *nftables.Table) *nftables.Table {
	return &nftables.Table{Family: t.Family, Name: standInPrefix + t.Name}
}

func inStandIn(c *nftables.Chain) bool { return strings.HasPrefix(c.Table.Name, standInPrefix) }

// replaceTable creates or replaces a table, whose contents fill adds.
//
// A transaction is not atomic for a packet that is under way. It can pass a new base chain before the commit and the old one
// after it, and find both empty. Its connection is then refused, or it gets past a filter. So a copy of the new table stands in
// during the swap.
func (s *socket) replaceTable(t *nftables.Table, fill func(*nftables.Conn, *nftables.Table) error) error {
	write := func(t *nftables.Table) error {
		return s.run(func(c *nftables.Conn) error {
			dropTable(c, t)
			return fill(c, c.AddTable(t))
		})
	}
	if !s.hasTable(t) {
		return write(t)
	}
	if err := write(standIn(t)); err != nil {
		return err
	}
	awaitPackets()
	err := write(t)
	awaitPackets()
	return errors.Join(err, s.dropTables(standIn(t)))
}

// awaitPackets waits until the packets that are passing a hook have left it, so that none whose processor was preempted spans two
// transactions. Hooks run under RCU, and a global memory barrier waits for its grace period, some 10 to 20 ms.
func awaitPackets() {
	const global = 1                                          // MEMBARRIER_CMD_GLOBAL
	_, _, _ = unix.Syscall(unix.SYS_MEMBARRIER, global, 0, 0) // kernels with nohz_full refuse, and the stand-in alone has to do
}

func (s *socket) hasTable(t *nftables.Table) (found bool) {
	_ = s.withConn(func(c *nftables.Conn) error { // the next transaction reports a connection that fails
		_, err := c.ListTableOfFamily(t.Name, t.Family)
		found = err == nil
		return nil
	})
	return found
}

// removeTable removes a table if it exists, and the stand-in that a crash may have left.
func (s *socket) removeTable(t *nftables.Table) error { return s.dropTables(t, standIn(t)) }

func (s *socket) dropTables(tables ...*nftables.Table) error {
	return s.run(func(c *nftables.Conn) error {
		for _, t := range tables {
			dropTable(c, t)
		}
		return nil
	})
}

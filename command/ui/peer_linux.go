package ui

import (
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
)

// tableReads is how many times the kernel's socket table is searched for a socket, because a read can miss a row if the table
// changes meanwhile.
const tableReads = 3

// peerCheck returns a function that accepts only connections from this user, from the user who ran sudo, or from root, who can
// read this process's memory anyway. It accepts all connections if the kernel does not list the listener's socket, as in some
// sandboxes.
func peerCheck(listener net.Addr) func(net.Conn) bool {
	if _, listed := socketOwner(listener, &net.TCPAddr{IP: net.IPv4zero}); !listed {
		return func(net.Conn) bool { return true }
	}
	users := []string{"0", strconv.Itoa(os.Geteuid())}
	if os.Geteuid() == 0 {
		users = append(users, os.Getenv("SUDO_UID"))
	}
	return func(c net.Conn) bool {
		uid, found := socketOwner(c.RemoteAddr(), c.LocalAddr())
		return found && slices.Contains(users, uid)
	}
}

// socketOwner returns the user of the open TCP socket with these IPv4 addresses.
func socketOwner(local, remote net.Addr) (uid string, found bool) {
	const localColumn, remoteColumn, uidColumn, inodeColumn = 1, 2, 7, 9
	from, to := tableForm(local), tableForm(remote)
	for range tableReads {
		for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} { // tcp6 lists the IPv4-mapped addresses
			text, _ := os.ReadFile(table) // a missing table has no rows
			for line := range strings.Lines(string(text)) {
				if !strings.Contains(line, from) {
					continue
				}
				// Skip rows without an inode: those are closed sockets, which the kernel lists as owned by root.
				row := strings.Fields(line)
				if len(row) > inodeColumn && row[inodeColumn] != "0" && strings.HasSuffix(row[localColumn], from) && strings.HasSuffix(row[remoteColumn], to) {
					return row[uidColumn], true
				}
			}
		}
	}
	return "", false
}

// tableForm writes an IPv4 address as /proc/net/tcp does.
func tableForm(addr net.Addr) string {
	tcp := addr.(*net.TCPAddr)
	return fmt.Sprintf("%08X:%04X", binary.NativeEndian.Uint32(tcp.IP.To4()), tcp.Port)
}

package network

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/hex"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/seq"
)

// The states in /proc/net/{tcp,udp} of a socket that accepts traffic from any peer.
const (
	tcpListening   = "0A"
	udpUnconnected = "07"
)

// Open reports whether a TCP socket listens at the target, or a UDP socket is bound to it.
// It reads the kernel's tables, because some programs log or count an empty connection.
func (t *Target) Open() (open bool) {
	err := netns.Within(t.Path, func() error {
		open = t.listed("tcp", tcpListening) || t.listed("tcp6", tcpListening) || t.listed("udp", udpUnconnected) || t.listed("udp6", udpUnconnected)
		return nil
	})
	if err != nil || open {
		return open
	}
	if outside := t.outside(); outside != nil { // the kernel's tables lack the sockets of a sandbox
		conn, err := outside.Dial(context.Background())
		return err == nil && conn.Close() == nil
	}
	return false
}

// Listeners returns the TCP addresses at which anything listens in the target's own network. Those of the host's are not its business.
func (t *Target) Listeners() (list []string) {
	if t.Path != "" {
		_ = netns.Within(t.Path, func() error { // a network that is gone has none
			list = seq.Map(append(sockets("tcp", tcpListening), sockets("tcp6", tcpListening)...), (*net.TCPAddr).String)
			return nil
		})
	}
	return list
}

func (t *Target) listed(table, state string) bool {
	return slices.ContainsFunc(sockets(table, state), func(a *net.TCPAddr) bool {
		return a.Port == t.Port && (a.IP.IsUnspecified() || slices.Contains(t.Hosts, a.IP.String()))
	})
}

func sockets(table, state string) (list []*net.TCPAddr) {
	f, err := os.Open("/proc/thread-self/net/" + table)
	if err != nil {
		return nil // a kernel without IPv6 has no such table
	}
	defer f.Close()
	rows := bufio.NewScanner(f)
	for rows.Scan(); rows.Scan(); { // the first row is the heading
		row := strings.Fields(rows.Text())
		if len(row) < 4 || state == tcpListening && row[3] != state {
			break // the kernel lists listeners first, so no more follow
		}
		address, digits, _ := strings.Cut(row[1], ":")
		if port, err := strconv.ParseUint(digits, 16, 16); err == nil && row[3] == state {
			list = append(list, &net.TCPAddr{IP: tableIP(address), Port: int(port)})
		}
	}
	return list
}

// tableIP parses an address from /proc/net, which is printed as 32-bit words in native byte order.
func tableIP(text string) net.IP {
	ip, _ := hex.DecodeString(text)
	for i := 0; i+4 <= len(ip); i += 4 {
		binary.NativeEndian.PutUint32(ip[i:], binary.BigEndian.Uint32(ip[i:]))
	}
	return ip
}

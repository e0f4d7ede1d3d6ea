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

	"golang.org/x/sync/singleflight"

	"github.com/steppe-project/steppe/drivers/cri/podnet"
	"github.com/steppe-project/steppe/internal/netns"
	"github.com/steppe-project/steppe/internal/seq"
)

// The states in /proc/net/{tcp,udp} of a socket that accepts traffic from any peer.
const (
	tcpListening   = "0A"
	udpUnconnected = "07"
)

// bound holds the sockets of a network that accept traffic from any peer.
type bound struct {
	tcp, udp []*net.TCPAddr
	// lent is the network's address if a sandbox has taken it. The kernel's tables lack the sandbox's sockets.
	lent string
}

// readings lets all who ask about a network at once share one reading. That takes milliseconds, because the kernel walks
// through the connections of the whole machine, and an instance may wait for hundreds of ports.
var readings singleflight.Group

// boundIn reads the kernel's tables of the network at path. It is a variable for tests.
var boundIn = func(path string) (b bound, err error) {
	err = netns.Within(path, func() error {
		b.tcp = append(sockets("tcp", tcpListening), sockets("tcp6", tcpListening)...)
		b.udp = append(sockets("udp", udpUnconnected), sockets("udp6", udpUnconnected)...)
		return nil
	})
	b.lent = podnet.Lent(path)
	return b, err
}

func (t *Target) bound() (bound, error) {
	b, err, _ := readings.Do(t.Path, func() (any, error) { return boundIn(t.Path) })
	return b.(bound), err
}

// Open reports whether a TCP socket listens at the target, or a UDP socket is bound to it.
// It reads the kernel's tables, because some programs log or count an empty connection.
func (t *Target) Open() bool {
	b, err := t.bound()
	if err != nil {
		return false
	}
	if slices.ContainsFunc(b.tcp, t.isAt) || slices.ContainsFunc(b.udp, t.isAt) {
		return true
	}
	if b.lent == "" {
		return false
	}
	conn, err := t.fromOutside(b.lent).Dial(context.Background())
	return err == nil && conn.Close() == nil
}

// Listeners returns the TCP addresses at which anything listens in the target's own network. Those of the host's are not its business.
func (t *Target) Listeners() []string {
	if t.Path == "" {
		return nil
	}
	b, _ := t.bound() // a network that is gone has none
	return seq.Map(b.tcp, (*net.TCPAddr).String)
}

// Silent reports whether the target has a network of its own, in which nothing accepts connections from outside.
func (t *Target) Silent() bool {
	b, err := t.bound()
	return err == nil && t.Path != "" && !slices.ContainsFunc(b.tcp, func(a *net.TCPAddr) bool { return !a.IP.IsLoopback() })
}

func (t *Target) isAt(a *net.TCPAddr) bool {
	return a.Port == t.Port && (a.IP.IsUnspecified() || slices.Contains(t.Hosts, a.IP.String()))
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

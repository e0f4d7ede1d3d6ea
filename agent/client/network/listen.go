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

// readings lets all who ask about a network at once share one reading, because an instance may wait for hundreds of ports.
var readings singleflight.Group

func shared[T any](key string, read func() (T, error)) (T, error) {
	value, err, _ := readings.Do(key, func() (any, error) { return read() })
	return value.(T), err
}

// boundIn lists the sockets of a protocol that accept traffic from any peer, in the network at path. It is a variable for tests.
var boundIn = func(path, protocol string) (list []*net.TCPAddr, err error) {
	err = netns.Within(path, func() error {
		if protocol == "udp" {
			list = append(sockets("udp", udpUnconnected), sockets("udp6", udpUnconnected)...)
			return nil
		}
		list = listeners(tcpListeners)
		return nil
	})
	return list, err
}

// listeners asks the kernel for the listening TCP sockets. If it lacks the module tcp_diag, they are read from /proc, which is slow.
func listeners(ask func() ([]*net.TCPAddr, error)) []*net.TCPAddr {
	if list, err := ask(); err == nil {
		return list
	}
	return append(sockets("tcp", tcpListening), sockets("tcp6", tcpListening)...)
}

func (t *Target) bound(protocol string) ([]*net.TCPAddr, error) {
	return shared(protocol+t.Path, func() ([]*net.TCPAddr, error) { return boundIn(t.Path, protocol) })
}

// Open reports whether a TCP socket listens at the target, or a UDP socket is bound to it.
// It reads the kernel's tables, because some programs log or count an empty connection.
func (t *Target) Open() bool {
	for _, protocol := range []string{"tcp", "udp"} {
		if list, err := t.bound(protocol); err != nil || slices.ContainsFunc(list, t.isAt) {
			return err == nil
		}
	}
	// The kernel's tables lack the sockets of a sandbox that has taken the network's address.
	lent, _ := shared("lent"+t.Path, func() (string, error) { return podnet.Lent(t.Path), nil })
	if lent == "" {
		return false
	}
	conn, err := t.fromOutside(lent).Dial(context.Background())
	return err == nil && conn.Close() == nil
}

// Listeners returns the TCP addresses at which anything listens in the target's own network. Those of the host's are not its business.
func (t *Target) Listeners() []string {
	if t.Path == "" {
		return nil
	}
	list, _ := t.bound("tcp") // a network that is gone has none
	return seq.Map(list, (*net.TCPAddr).String)
}

// Silent reports whether the target has a network of its own, in which nothing accepts connections from outside.
func (t *Target) Silent() bool {
	list, err := t.bound("tcp")
	return err == nil && t.Path != "" && !slices.ContainsFunc(list, func(a *net.TCPAddr) bool { return !a.IP.IsLoopback() })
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

package network

import (
	"bufio"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/netns"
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
	return err == nil && open
}

func (t *Target) listed(table, state string) bool {
	f, err := os.Open("/proc/thread-self/net/" + table)
	if err != nil {
		return false // a kernel without IPv6 has no such table
	}
	defer f.Close()
	port := fmt.Sprintf(":%04X", t.Port)
	rows := bufio.NewScanner(f)
	for rows.Scan(); rows.Scan(); { // the first row is the heading
		row := strings.Fields(rows.Text())
		if len(row) < 4 || state == tcpListening && row[3] != state {
			break // the kernel lists listeners first, so no more follow
		}
		if address, ok := strings.CutSuffix(row[1], port); ok && row[3] == state {
			if ip := tableIP(address); ip.IsUnspecified() || slices.Contains(t.Hosts, ip.String()) {
				return true
			}
		}
	}
	return false
}

// tableIP parses an address from /proc/net, which is printed as 32-bit words in native byte order.
func tableIP(text string) net.IP {
	ip, _ := hex.DecodeString(text)
	for i := 0; i+4 <= len(ip); i += 4 {
		binary.NativeEndian.PutUint32(ip[i:], binary.BigEndian.Uint32(ip[i:]))
	}
	return ip
}

package firewall

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The tables of iptables-legacy are not nftables' and are changed only as a whole, by
// its own program. They are read here, to name the command that helps where their
// chain FORWARD or INPUT drops packets. What follows is the layout of linux/netfilter_ipv4/ip_tables.h.
const (
	getInfo    = 64 // IPT_SO_GET_INFO
	getEntries = 65 // IPT_SO_GET_ENTRIES

	tableName    = 32 // bytes of a table's name
	infoSize     = tableName + 4*(1+5+5+2)
	entriesStart = tableName + 8 // name, size, padding

	// In an entry: the names of its interfaces, where its target is and where the next
	// entry begins; in a standard target its verdict.
	inName, outName, nameSize = 16, 32, 16
	targetAt, nextAt          = 88, 90
	minEntry                  = 112
	verdictAt                 = 32

	inputHook   = 1
	forwardHook = 2
	legacyDrop  = -1 // -NF_DROP - 1
	legacyOK    = -2 // -NF_ACCEPT - 1
)

// legacy are the entries of the filter table with one of its chains.
type legacy struct {
	entries       []byte
	first, policy uint32 // where the chain begins, and where its policy is
}

// readLegacy reads the filter table, if iptables-legacy has made one.
func readLegacy(hook int) (*legacy, error) {
	names, err := os.ReadFile("/proc/thread-self/net/ip_tables_names")
	if err != nil || !slices.Contains(strings.Fields(string(names)), "filter") {
		return nil, nil
	}
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	info := make([]byte, infoSize)
	copy(info, "filter")
	if err := sockopt(fd, getInfo, info); err != nil {
		return nil, err
	}
	word := func(i int) uint32 { return binary.NativeEndian.Uint32(info[tableName+4*i:]) }
	size := word(12)
	all := make([]byte, entriesStart+size)
	copy(all, "filter")
	binary.NativeEndian.PutUint32(all[tableName:], size)
	if err := sockopt(fd, getEntries, all); err != nil {
		return nil, err
	}
	return &legacy{entries: all[entriesStart:], first: word(1 + hook), policy: word(6 + hook)}, nil
}

// sockopt is getsockopt(2) for a buffer that goes both ways.
func sockopt(fd, option int, buffer []byte) error {
	size := uint32(len(buffer))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_IP, uintptr(option),
		uintptr(unsafe.Pointer(&buffer[0])), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return fmt.Errorf("rules of iptables-legacy: %w", errno)
	}
	return nil
}

// drops tells whether the chain drops packets that no rule of it accepts by the name
// of the bridge, in both directions unless incoming.
func (l *legacy) drops(bridge string, incoming bool) bool {
	in, out := false, incoming
	for at := l.first; uint64(at)+minEntry <= uint64(len(l.entries)); {
		e := l.entries[at:]
		target, next := binary.NativeEndian.Uint16(e[targetAt:]), binary.NativeEndian.Uint16(e[nextAt:])
		if int(target)+verdictAt+4 > len(e) || next < minEntry {
			return false // not what was expected: nothing is claimed
		}
		verdict := int32(binary.NativeEndian.Uint32(e[int(target)+verdictAt:]))
		if at == l.policy {
			return verdict == legacyDrop && !(in && out)
		}
		if verdict == legacyOK {
			in = in || named(e[inName:], bridge)
			out = out || named(e[outName:], bridge)
		}
		at += uint32(next)
	}
	return false
}

func named(field []byte, name string) bool {
	return string(bytes.TrimRight(field[:nameSize], "\x00")) == name
}

// Legacy are words on what keeps packets from the bridge and cannot be mended here.
func Legacy(bridge string) []string {
	forward, err := readLegacy(forwardHook)
	if err != nil {
		return []string{err.Error()}
	}
	var words []string
	if forward != nil && forward.drops(bridge, false) {
		words = append(words, fmt.Sprintf("iptables-legacy drops packets of containers: run iptables-legacy -I FORWARD -i %s -j ACCEPT and iptables-legacy -I FORWARD -o %s -j ACCEPT", bridge, bridge))
	}
	if input, err := readLegacy(inputHook); err == nil && input != nil && input.drops(bridge, true) {
		words = append(words, fmt.Sprintf("iptables-legacy drops the DNS questions of containers: run iptables-legacy -I INPUT -i %s -d %s -j ACCEPT", bridge, Resolver))
	}
	return words
}

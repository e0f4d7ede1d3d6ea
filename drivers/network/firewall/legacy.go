package firewall

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"os"
	"slices"
	"strings"
	"unsafe"

	"github.com/google/nftables"
	"golang.org/x/sys/unix"
)

// The tables of iptables-legacy are separate from nftables and can only be replaced as a whole, which is left to
// iptables itself. They are only read here, to suggest a command if they drop packets. The constants describe the
// layout in linux/netfilter_ipv4/ip_tables.h.
const (
	getInfo    = 64 // IPT_SO_GET_INFO
	getEntries = 65 // IPT_SO_GET_ENTRIES

	tableName    = 32 // bytes of a table's name
	infoSize     = tableName + 4*(1+5+5+2)
	entriesStart = tableName + 8 // name, size, padding

	// Offsets in an entry: interface names, end of the conditions, target offset, next entry's offset, and
	// counters. The last two constants are the offsets of name and verdict in a target.
	inName, outName, nameSize = 16, 32, 16
	conditionsEnd             = 84
	targetAt, nextAt          = 88, 90
	countersAt                = 96
	minEntry                  = 112
	targetName, verdictAt     = 2, 32

	// Verdicts. A non-negative verdict is the offset to jump to.
	legacyDrop   = -1 // -NF_DROP - 1
	legacyOK     = -2 // -NF_ACCEPT - 1
	legacyReturn = -5 // XT_RETURN
	legacyOther  = -6 // a target that decides nothing, such as LOG
)

// The tables of iptables that can drop packets, and their chains by the number of the hook.
var (
	iptablesTables = []string{"filter", "mangle", "raw", "security"}
	legacyChains   = [...]string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}
)

// legacy is a table of iptables-legacy.
type legacy struct {
	name    string
	entries []byte
	// first maps each of the table's hooks to the offset of its chain.
	first map[int]int32
}

// readLegacy reads the tables that iptables-legacy has made. One that is replaced meanwhile is left out.
func readLegacy() []*legacy {
	names, _ := os.ReadFile("/proc/thread-self/net/ip_tables_names") // absent without the kernel's module
	var out []*legacy
	for _, name := range iptablesTables {
		if !slices.Contains(strings.Fields(string(names)), name) {
			continue
		}
		if l, err := readLegacyTable(name); err == nil {
			out = append(out, l)
		}
	}
	return out
}

func readLegacyTable(name string) (*legacy, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	defer unix.Close(fd)
	info := make([]byte, infoSize)
	copy(info, name)
	if err := sockopt(fd, getInfo, info); err != nil {
		return nil, err
	}
	word := func(i int) uint32 { return binary.NativeEndian.Uint32(info[tableName+4*i:]) }
	size := word(12)
	all := make([]byte, entriesStart+size)
	copy(all, name)
	binary.NativeEndian.PutUint32(all[tableName:], size)
	l := &legacy{name: name, entries: all[entriesStart:], first: map[int]int32{}}
	for hook := range legacyChains {
		if word(0)&(1<<hook) != 0 {
			l.first[hook] = int32(word(1 + hook))
		}
	}
	return l, sockopt(fd, getEntries, all)
}

// sockopt calls getsockopt(2) with a buffer that is both input and output.
func sockopt(fd, option int, buffer []byte) error {
	size := uint32(len(buffer))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_IP, uintptr(option),
		uintptr(unsafe.Pointer(&buffer[0])), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return fmt.Errorf("rules of iptables-legacy: %w", errno)
	}
	return nil
}

// entry returns the rule at an offset and its verdict, or nil if there is none.
func (l *legacy) entry(at int32) (e []byte, verdict int32) {
	if int(at)+minEntry > len(l.entries) {
		return nil, 0
	}
	e = l.entries[at:]
	target, next := int(binary.NativeEndian.Uint16(e[targetAt:])), int(binary.NativeEndian.Uint16(e[nextAt:]))
	if next > len(e) || next < minEntry || target+verdictAt > next {
		return nil, 0
	}
	switch name := unix.ByteSliceToString(e[target+targetName : target+verdictAt]); {
	case name == "REJECT":
		return e[:next], legacyDrop
	case name == "" && target+verdictAt+4 <= next:
		return e[:next], int32(binary.NativeEndian.Uint32(e[target+verdictAt:]))
	}
	return e[:next], legacyOther
}

// walk returns the verdict for a packet that enters or leaves through the bridge. The argument field is the offset of the
// interface name to compare, input or output. Only unconditional rules and those that accept by interface name are evaluated.
func (l *legacy) walk(at int32, bridge string, field, jumps int) int32 {
	for jumps > 0 {
		e, verdict := l.entry(at)
		if e == nil {
			break
		}
		at += int32(len(e))
		always := binary.NativeEndian.Uint16(e[targetAt:]) == minEntry && !slices.ContainsFunc(e[:conditionsEnd], func(b byte) bool { return b != 0 })
		if always && verdict >= 0 && verdict != at { // a rule without a target leads to the next one
			if verdict = l.walk(verdict, bridge, field, jumps-1); verdict == legacyReturn {
				continue
			}
		}
		byName := verdict == legacyOK && namesBridge(unix.ByteSliceToString(e[field:field+nameSize]), bridge)
		if byName || always && verdict < 0 && verdict != legacyOther {
			return verdict
		}
	}
	return legacyReturn
}

func namesBridge(pattern, bridge string) bool {
	prefix, wildcard := strings.CutSuffix(pattern, "+")
	return pattern == bridge || wildcard && strings.HasPrefix(bridge, prefix)
}

// drops reports whether a chain drops the packets of the bridge by default.
func (l *legacy) drops(hook int, bridge string) bool {
	first, ok := l.first[hook]
	return ok && slices.ContainsFunc(directions[hook], func(direction string) bool {
		return l.walk(first, bridge, map[string]int{"i": inName, "o": outName}[direction], maxJumps) == legacyDrop
	})
}

// mayDrop reports whether any rule of the table drops packets.
func (l *legacy) mayDrop() bool {
	for at := int32(0); ; {
		e, verdict := l.entry(at)
		if e == nil || verdict == legacyDrop {
			return e != nil
		}
		at += int32(len(e))
	}
}

// legacyBlame names the iptables-legacy rules that may have dropped a probe's packets, as Table.Blame does for nftables.
func legacyBlame(bridge string, path Path) (sure, possible []string) {
	for _, l := range readLegacy() {
		for hook := range legacyChains {
			if _, ok := l.first[hook]; !ok || !slices.Contains(hookPaths[nftables.ChainHook(hook)], path) {
				continue
			}
			command := iptablesCommand("iptables-legacy", l.name, hook, bridge)
			if l.drops(hook, bridge) {
				sure = append(sure, "iptables-legacy drops its packets: run "+command)
			} else if l.mayDrop() {
				possible = append(possible, "iptables-legacy may drop its packets: run "+command)
			}
		}
	}
	return sure, possible
}

// legacyDigest returns a hash of the iptables-legacy rules, ignoring their counters.
func legacyDigest() uint64 {
	h := fnv.New64a()
	for _, l := range readLegacy() {
		for at := int32(0); ; {
			e, _ := l.entry(at)
			if e == nil {
				break
			}
			h.Write(e[:countersAt])
			h.Write(e[minEntry:])
			at += int32(len(e))
		}
	}
	return h.Sum64()
}

// Legacy names the iptables-legacy chains that drop the bridge's traffic, with the commands that allow it.
func Legacy(bridge string) []string {
	var words []string
	for _, l := range readLegacy() {
		if l.drops(unix.NF_INET_FORWARD, bridge) {
			words = append(words, "iptables-legacy drops packets of containers: run "+iptablesCommand("iptables-legacy", l.name, unix.NF_INET_FORWARD, bridge))
		}
		if l.name == "filter" && l.drops(unix.NF_INET_LOCAL_IN, bridge) {
			words = append(words, fmt.Sprintf("iptables-legacy drops the DNS queries of containers: run iptables-legacy -I INPUT -i %s -d %s -j ACCEPT",
				bridge, Resolver))
		}
	}
	return words
}

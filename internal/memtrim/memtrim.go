//go:build linux

// Package memtrim gives back the memory that a long-running process needed only for its start.
//
// Starting touches much of the program, since every package's init runs. Those pages stay mapped
// although most are never read again. Trimming unmaps them; they remain in the page cache, and come
// back from there on use.
//
// Example:
//
//	memtrim.AfterStartup()
package memtrim

import (
	"os"
	"reflect"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/seq"
)

// startupTime is how long a process may take to start.
const startupTime = 8 * time.Second

// AfterStartup releases the memory that this process needed only for starting. It does so once, a few seconds from now.
func AfterStartup() { time.AfterFunc(startupTime, trim) }

// trim unmaps the program's unmodified pages. It ignores errors, since a failure only means that the process keeps that memory.
func trim() {
	smaps, _ := os.ReadFile("/proc/self/smaps")
	pages := programPages(parseMappings(string(smaps)), reflect.ValueOf(AfterStartup).Pointer())
	// Collect after parsing, so that its garbage is freed too. Buffers in a sync.Pool survive one collection.
	runtime.GC()
	debug.FreeOSMemory()
	for _, m := range pages {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.start, m.end-m.start, unix.MADV_DONTNEED)
	}
}

// mapping is an entry of /proc/PID/smaps.
type mapping struct {
	start, end uintptr
	file       string // device and inode
	writable   bool
	// modified is set if the mapping has pages that differ from the file, for example because of relocations or breakpoints.
	modified bool
}

func parseMappings(smaps string) []mapping {
	var all []mapping
	for line := range strings.Lines(smaps) {
		fields := strings.Fields(line)
		switch {
		case len(fields) >= 5 && !strings.HasSuffix(fields[0], ":"):
			from, to, _ := strings.Cut(fields[0], "-")
			start, _ := strconv.ParseUint(from, 16, 64)
			end, _ := strconv.ParseUint(to, 16, 64)
			all = append(all, mapping{
				start: uintptr(start), end: uintptr(end), file: fields[3] + " " + fields[4], writable: strings.Contains(fields[1], "w"),
			})
		case len(fields) >= 2 && len(all) > 0 && (fields[0] == "Anonymous:" || fields[0] == "Swap:") && fields[1] != "0":
			all[len(all)-1].modified = true
		}
	}
	return all
}

// programPages returns the mappings that are unchanged, read-only parts of the file which holds the code at pc.
func programPages(all []mapping, pc uintptr) []mapping {
	program := ""
	for _, m := range all {
		if m.start <= pc && pc < m.end && !strings.HasSuffix(m.file, " 0") {
			program = m.file
		}
	}
	return seq.Select(all, func(m mapping) bool { return m.file == program && !m.writable && !m.modified })
}

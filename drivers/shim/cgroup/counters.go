package cgroup

import (
	"bytes"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Counters is one reading of a Meter. A negative value means that it was not measured. All fields except WorkingSet and Held
// are cumulative since the cgroup was created.
type Counters struct {
	CPU, Throttled time.Duration
	// WorkingSet is the bytes of memory in use, less the inactive file cache, which the kernel takes back before it
	// kills a process.
	WorkingSet int64
	// Held is WorkingSet less the active file cache too.
	Held          int64
	Read, Written int64
	// MemoryWait and DiskWait are the time for which some process was stalled. Only version 2 has them.
	MemoryWait, DiskWait time.Duration
	OOMKills             int64
}

// Meter reads the counters of a task's cgroup repeatedly. It keeps their files open, which makes a reading several times
// cheaper than Usage, and does not prevent the cgroup's removal.
type Meter struct {
	version Version
	// The descriptors are -1 for files that the scope lacks.
	cpu, cpuStat, memory, memoryStat, io     int
	memoryEvents, memoryPressure, ioPressure int
}

// Meter opens the scope's counters. It returns nil if the scope does not exist.
func (s *Scope) Meter() *Meter {
	open := func(dir, name string) int {
		if dir == "" {
			return -1
		}
		fd, err := unix.Open(filepath.Join(dir, name), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return -1
		}
		return fd
	}
	m := &Meter{version: s.version, cpu: -1, memoryPressure: -1, ioPressure: -1}
	switch s.version {
	case None:
		return nil
	case V1:
		m.cpu = open(s.dirs["cpuacct"], "cpuacct.usage")
		m.cpuStat = open(s.dirs["cpu"], "cpu.stat")
		m.memory = open(s.dirs["memory"], "memory.usage_in_bytes")
		m.memoryStat = open(s.dirs["memory"], "memory.stat")
		m.memoryEvents = open(s.dirs["memory"], "memory.oom_control")
		// Only containers join this controller.
		m.io = open(s.dir("blkio"), "blkio.throttle.io_service_bytes_recursive")
	case V2:
		m.cpuStat = open(s.dirs[""], "cpu.stat")
		m.memory = open(s.dirs[""], "memory.current")
		m.memoryStat = open(s.dirs[""], "memory.stat")
		m.io = open(s.dirs[""], "io.stat")
		m.memoryEvents = open(s.dirs[""], "memory.events")
		m.memoryPressure = open(s.dirs[""], "memory.pressure")
		m.ioPressure = open(s.dirs[""], "io.pressure")
	}
	if max(m.cpu, m.cpuStat, m.memory) < 0 {
		m.Close()
		return nil
	}
	return m
}

// Close closes the files.
func (m *Meter) Close() {
	for _, fd := range []int{m.cpu, m.cpuStat, m.memory, m.memoryStat, m.io, m.memoryEvents, m.memoryPressure, m.ioPressure} {
		if fd >= 0 {
			_ = unix.Close(fd) // nothing was written
		}
	}
}

// Read reads the counters, and uses buf for their text. ok is false once the scope has been removed, even if
// there is a new one of the same name.
func (m *Meter) Read(buf []byte) (c Counters, ok bool) {
	read := func(fd int) []byte {
		if fd < 0 {
			return nil
		}
		n, err := unix.Pread(fd, buf, 0)
		if err != nil {
			return nil
		}
		return buf[:n]
	}
	c.WorkingSet = number(read(m.memory))
	c.OOMKills = lineValue(read(m.memoryEvents), "oom_kill ")
	c.MemoryWait = stalled(read(m.memoryPressure))
	c.DiskWait = stalled(read(m.ioPressure))
	inactive, active := "inactive_file ", "active_file "
	if m.version == V1 {
		inactive, active = "total_inactive_file ", "total_active_file "
		c.CPU = time.Duration(number(read(m.cpu)))
		c.Throttled = time.Duration(lineValue(read(m.cpuStat), "throttled_time "))
		devices := read(m.io)
		if bytes.HasPrefix(devices, []byte("Total")) { // no disk is listed, so I/O is unknown: newer kernels count only throttled disks
			devices = nil
		}
		c.Read, c.Written = ioBytes(devices, " Read ", " Write ")
	} else {
		stat := read(m.cpuStat)
		c.CPU = micros(lineValue(stat, "usage_usec "))
		c.Throttled = micros(lineValue(stat, "throttled_usec "))
		c.Read, c.Written = ioBytes(read(m.io), " rbytes=", " wbytes=")
	}
	if c.WorkingSet > 0 {
		stat := read(m.memoryStat)
		c.WorkingSet = max(0, c.WorkingSet-max(0, lineValue(stat, inactive)))
		c.Held = max(0, c.WorkingSet-max(0, lineValue(stat, active)))
	}
	return c, c.CPU >= 0 || c.WorkingSet >= 0
}

// stalled returns the total of a pressure file's first line, "some avg10=0.00 avg60=0.00 avg300=0.00 total=0", or -1.
func stalled(text []byte) time.Duration {
	_, total, _ := bytes.Cut(text, []byte("total="))
	return micros(number(total))
}

// number returns the number at the start of text, or -1.
func number(text []byte) int64 {
	if end := bytes.IndexAny(text, " \n"); end >= 0 {
		text = text[:end]
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil {
		return -1
	}
	return n
}

// lineValue returns the number of the line that begins with prefix, or -1.
func lineValue(text []byte, prefix string) int64 {
	for line := range bytes.Lines(text) {
		if rest, ok := bytes.CutPrefix(line, []byte(prefix)); ok {
			return number(rest)
		}
	}
	return -1
}

// ioBytes sums the bytes read and written over all devices in a cgroup's I/O statistics, where two labels precede these
// numbers. Empty text means that there was no I/O, while nil means that the file does not exist.
func ioBytes(text []byte, readLabel, writeLabel string) (read, written int64) {
	if text == nil {
		return -1, -1
	}
	for line := range bytes.Lines(text) {
		if _, rest, ok := bytes.Cut(line, []byte(readLabel)); ok {
			read += max(0, number(rest))
		}
		if _, rest, ok := bytes.Cut(line, []byte(writeLabel)); ok {
			written += max(0, number(rest))
		}
	}
	return read, written
}

package shim

import (
	"bytes"
	"os"
	"strconv"
	"strings"
	"time"
)

// userHZ is the unit of times in /proc/<pid>/stat: 100 on every Linux ABI.
const userHZ = 100

// Process holds the fields of /proc/<pid>/stat that this package uses.
type Process struct {
	PID, PPID, Session int
	Name               string // as ps shows it, at most 15 bytes
	State              byte
	Threads            int
	Start              uint64 // ticks since boot; with PID, identifies the process uniquely
	User, System       time.Duration
	RSS                int64 // bytes
}

// Zombie reports whether the process has exited and not been reaped. A process whose main thread has exited shows
// the same state while its other threads run, so the thread count is checked too.
func (p Process) Zombie() bool { return (p.State == 'Z' || p.State == 'X') && p.Threads <= 1 }

// ReadProcess reads one process; ok is false when there is none.
func ReadProcess(pid int) (p Process, ok bool) {
	b, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	if err != nil {
		return Process{}, false
	}
	// The name in parentheses may hold anything; fields after it are plain.
	open, end := bytes.IndexByte(b, '('), bytes.LastIndexByte(b, ')')
	f := strings.Fields(string(b[end+1:]))
	if len(f) < 22 || open < 0 || end < open {
		return Process{}, false
	}
	num := func(field int) int64 { // field is numbered as in proc(5); the first one after the name is 3
		n, _ := strconv.ParseInt(f[field-3], 10, 64)
		return n
	}
	return Process{
		PID: pid, Name: string(b[open+1 : end]), State: f[0][0], PPID: int(num(4)), Session: int(num(6)), Threads: int(num(20)),
		User:   time.Duration(num(14)) * time.Second / userHZ,
		System: time.Duration(num(15)) * time.Second / userHZ,
		Start:  uint64(num(22)), RSS: num(24) * int64(os.Getpagesize()),
	}, true
}

// AllProcesses reads the processes of the machine, zombies included.
func AllProcesses() []Process {
	entries, _ := os.ReadDir("/proc") // on an error, the list is empty
	var all []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil {
			continue
		}
		if p, ok := ReadProcess(pid); ok {
			all = append(all, p)
		}
	}
	return all
}

// initName is the process name of a container's init process.
const initName = "steppe-init"

// IsInit reports whether p is the init process of the task's container, and so not part of the task itself.
func (t *Task) IsInit(p Process) bool { return p.PPID == t.shimPID && p.Name == initName }

// Processes are the living descendants of the task's shim, found by the process
// tree: the task, its children, and orphans that the shim adopted.
func (t *Task) Processes() []Process {
	children := map[int][]Process{}
	for _, p := range AllProcesses() {
		if !p.Zombie() && !t.IsInit(p) {
			children[p.PPID] = append(children[p.PPID], p)
		}
	}
	var found []Process
	for next := children[t.shimPID]; len(next) > 0; {
		p := next[len(next)-1]
		next = append(next[:len(next)-1:len(next)-1], children[p.PID]...)
		found = append(found, p)
	}
	return found
}

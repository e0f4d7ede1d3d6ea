package session

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim"
)

const (
	// reapWait is how long a parent is given to reap its killed children.
	reapWait = 50 * time.Millisecond
	// starvedWait is the total time allowed, across all levels of the process tree, for processes that are runnable but waiting for a CPU.
	starvedWait = 2 * time.Second
	// maxRounds bounds the searches for processes that keep forking.
	maxRounds = 16
)

// Leader is a Command whose process is a session leader. Killing it also kills all of its descendants.
type Leader interface {
	// Pid returns the ID of the running process.
	Pid() int
}

// kill kills a command and its descendants. If the parameter reaped is true, children are killed first, so that their parents
// can reap them. Health checks need that, or each timeout would leave zombies in a container whose process 1 does not reap. But
// the parents then run on briefly, so it is not used for a command that a user aborts.
func kill(cmd Command, reaped bool) {
	if leader, ok := cmd.(Leader); ok {
		family := map[int]int{leader.Pid(): 0}
		if reaped {
			killLeaves(leader.Pid(), family)
		}
		killFamily(leader.Pid(), family)
	}
	_ = cmd.Kill() // the command may have exited
}

// killLeaves kills the processes without children, generation by generation.
func killLeaves(leader int, family map[int]int) {
	last := time.Now().Add(starvedWait)
	starved := func(pid int) bool { return time.Now().Before(last) && (runnable(pid) || runnable(family[pid])) }
	for range maxRounds / 4 {
		findFamily(leader, family)
		isParent := map[int]bool{leader: true}
		for _, parent := range family {
			isParent[parent] = true
		}
		var leaves []int
		for pid := range family {
			if !isParent[pid] && unix.Kill(pid, unix.SIGKILL) == nil {
				leaves = append(leaves, pid)
			}
		}
		if len(leaves) == 0 {
			return
		}
		end := time.Now().Add(reapWait)
		for _, pid := range leaves {
			for unix.Kill(pid, 0) == nil && (time.Now().Before(end) || starved(pid)) {
				time.Sleep(time.Millisecond)
			}
		}
	}
}

// runnable reports whether a process runs, or waits for the processor.
func runnable(pid int) bool { return stateIn("/proc/"+strconv.Itoa(pid)+"/stat") == "R" }

// mayBeForking reports whether a thread of a process that has been sent SIGSTOP is still running, or blocked in the kernel.
func mayBeForking(pid int) bool {
	threads, _ := filepath.Glob("/proc/" + strconv.Itoa(pid) + "/task/*/stat") // the pattern is valid
	return slices.ContainsFunc(threads, func(file string) bool { return strings.ContainsAny(stateIn(file), "RD") })
}

// stateIn returns the state's letter in a stat file of /proc, or "" if the process has exited.
func stateIn(file string) (state string) {
	stat, _ := os.ReadFile(file)
	_, _ = fmt.Sscan(string(stat[bytes.LastIndexByte(stat, ')')+1:]), &state)
	return state
}

// killFamily stops all processes before it kills any, so that none escapes by forking or being reparented.
func killFamily(leader int, family map[int]int) {
	last := time.Now().Add(starvedWait)
	stopped := map[int]bool{}
	for round, more := 0, true; more && round < maxRounds; round++ {
		findFamily(leader, family)
		more = false
		for pid := range family {
			if !stopped[pid] {
				stopped[pid], more = true, true
				_ = unix.Kill(pid, unix.SIGSTOP) // the process may have exited
			}
		}
		// The kernel completes a fork that is under way, and the next search must find that child.
		for pid := range family {
			for time.Now().Before(last) && mayBeForking(pid) {
				time.Sleep(time.Millisecond)
			}
		}
	}
	for pid := range stopped {
		_ = unix.Kill(pid, unix.SIGKILL)
	}
}

// findFamily updates family, a map from PID to parent PID, to hold the members of the leader's session and all
// their descendants.
func findFamily(leader int, family map[int]int) {
	parents := map[int]int{}
	for _, p := range shim.AllProcesses() {
		parents[p.PID] = p.PPID
		if p.Session == leader {
			family[p.PID] = p.PPID
		}
	}
	for pid := range family {
		if _, lives := parents[pid]; !lives {
			delete(family, pid)
		}
	}
	for grown := true; grown; {
		grown = false
		for pid, parent := range parents {
			_, known := family[pid]
			if _, related := family[parent]; related && !known {
				family[pid] = parent
				grown = true
			}
		}
	}
}

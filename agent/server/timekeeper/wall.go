package timekeeper

import (
	"encoding/json"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// maxDowntime is the longest downtime that a server accepts as real without confirmation from other servers or an operator.
	maxDowntime = 30 * 24 * time.Hour
	saveEvery   = time.Hour
)

// Machine is the clocks of a server's machine.
type Machine struct {
	// Now reads the system clock, which can be set. Uptime cannot be set, and keeps counting while the machine is suspended.
	Now    func() time.Time
	Uptime func() time.Duration
	// Synchronized reports whether a time daemon, such as an NTP client, keeps Now synchronized.
	Synchronized func() bool
	BootID       string
}

// ThisMachine returns the kernel's clocks. The argument now supplies the system (wall) clock.
func ThisMachine(now func() time.Time) Machine {
	return Machine{
		Now:    now,
		BootID: durable.BootID(), // if unreadable, each start of the agent is treated as a reboot
		Uptime: func() time.Duration {
			var t unix.Timespec
			_ = unix.ClockGettime(unix.CLOCK_BOOTTIME, &t) // every supported kernel has this clock
			return time.Duration(t.Nano())
		},
		Synchronized: func() bool {
			var t unix.Timex
			status, err := unix.Adjtimex(&t) // without modes, it only reads
			return err == nil && status != unix.TIME_ERROR && agree(now(), time.Unix(t.Time.Sec, 0))
		},
	}
}

// Wall is a machine's clock with large jumps filtered out. After a jump it advances by the uptime, until the machine's clock
// jumps back or the Keeper accepts the new time.
type Wall struct {
	machine Machine
	path    string

	mu     sync.Mutex
	booted time.Time // Now is booted plus the uptime
	saved  reading
}

// reading is the clock state that a server saves to disk, so that it also detects a jump that happened while it was not running.
type reading struct {
	BootID string
	Uptime time.Duration
	Time   time.Time
}

func (r reading) booted() time.Time { return r.Time.Add(-r.Uptime) }

// OpenWall returns a clock that continues from the reading saved in the file at path. If there is no usable reading, it trusts
// the machine's clock.
func OpenWall(m Machine, path string) *Wall {
	now := m.Now().Round(0)
	w := &Wall{machine: m, path: path, booted: now.Add(-m.Uptime())}
	var last reading
	data, err := os.ReadFile(path)
	switch {
	case err != nil || json.Unmarshal(data, &last) != nil || last.Time.IsZero():
	case last.BootID != "" && last.BootID == m.BootID:
		w.booted = last.booted()
	case now.Sub(last.Time) > maxDowntime:
		w.booted = last.Time.Add(-m.Uptime())
	}
	return w
}

func agree(a, b time.Time) bool { return a.Sub(b).Abs() <= consensus.MaxClockStep }

// Now returns the server's trusted time.
func (w *Wall) Now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	now, uptime := w.machine.Now().Round(0), w.machine.Uptime()
	if agree(now, w.booted.Add(uptime)) {
		w.booted = now.Add(-uptime)
	}
	return w.booted.Add(uptime)
}

func (w *Wall) set(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.booted = now.Round(0).Add(-w.machine.Uptime())
}

// save writes a clock reading to disk if the saved one is old or no longer valid. Calls must not overlap.
func (w *Wall) save() error {
	r := reading{BootID: w.machine.BootID, Uptime: w.machine.Uptime(), Time: w.Now()}
	if w.path == "" || r.Uptime-w.saved.Uptime < saveEvery && r.booted().Sub(w.saved.booted()).Abs() < time.Minute {
		return nil
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	if err := durable.WriteFile(w.path, data, 0o600); err != nil {
		return err
	}
	w.saved = r
	return nil
}

// This file remembers of simulated machines in which start of theirs an allocation ran,
// and when anything of it did at all.
//
// Example:
//
//	m.On(now, kept)
//	if m.Again("alloc") && !pulse.Since("database", m.At) { ... }

package sim

import (
	"strconv"
	"time"
)

// Machine is one machine. It is off until On.
type Machine struct {
	// At is when it was started last.
	At time.Time

	n     int
	on    bool
	known bool           // its agent knew then that there was another start before
	ran   map[string]int // in which start a main task of an allocation was started last
}

// On notes that the agent starts: the first one does with the machine. known tells whether
// it finds in which start the last one ran.
func (m *Machine) On(now time.Time, known bool) {
	if !m.on {
		m.on, m.n, m.At, m.known = true, m.n+1, now, known
	}
}

// Off is the end of what runs there.
func (m *Machine) Off() { m.on = false }

// ID names the present start.
func (m *Machine) ID() string { return strconv.Itoa(m.n) }

// Forget is for an agent that has lost its state: it cannot know what ran.
func (m *Machine) Forget() { m.ran = nil }

// Again notes that a main task of an allocation begins. It is true for the first one after
// a start of the machine, if one ran before it and the agent knew of that.
func (m *Machine) Again(alloc string) bool {
	if m.ran == nil {
		m.ran = map[string]int{}
	}
	last := m.ran[alloc]
	m.ran[alloc] = m.n
	return last > 0 && last < m.n && m.known
}

// Pulse says when processes of allocations ran.
type Pulse struct {
	live map[string]int
	last map[string]time.Time
}

// NewPulse makes one.
func NewPulse() *Pulse { return &Pulse{live: map[string]int{}, last: map[string]time.Time{}} }

// Began and Ended are about one process.
func (p *Pulse) Began(alloc string) { p.live[alloc]++ }

// Ended notes the end of one at a time.
func (p *Pulse) Ended(alloc string, now time.Time) {
	p.live[alloc]--
	p.last[alloc] = now
}

// Since tells whether anything of an allocation runs, or did at a time or later.
func (p *Pulse) Since(alloc string, at time.Time) bool {
	return p.live[alloc] > 0 || !p.last[alloc].Before(at)
}

package server

import (
	"errors"
	"maps"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/gossip"
)

const (
	// probeTimeout bounds one connection attempt, and is also the minimum time between two attempts.
	probeTimeout = time.Second
	// probesUntilOff is how many attempts in a row must go unanswered before a machine counts as powered off.
	probesUntilOff = 5
	// probeMemory is how long the results for a node are kept after its last probe. A node whose agent has announced a restart
	// is probed every second.
	probeMemory = 5 * probeTimeout
)

// machines tells a machine that was shut down from one whose agent is only restarting. The kernel of
// a running machine refuses a connection to the agent's gossip port; one that is off does not answer.
type machines struct {
	members func() []gossip.Member
	dial    func(addr string) error

	mu     sync.Mutex
	probes map[string]*probeState // by node
}

type probeState struct {
	began      time.Time
	busy       bool
	unanswered int
}

func newMachines(members func() []gossip.Member) *machines {
	return &machines{members: members, probes: map[string]*probeState{}, dial: func(addr string) error {
		conn, err := net.DialTimeout("tcp", addr, probeTimeout)
		if err == nil {
			_ = conn.Close()
		}
		return err
	}}
}

// Off reports whether the probes so far show that the node's machine is off, and starts the next probe. It does
// not block.
func (m *machines) Off(nodeID string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.probes, func(_ string, k *probeState) bool { return !k.busy && time.Since(k.began) > probeMemory })
	k := m.probes[nodeID]
	if k == nil {
		k = &probeState{}
		m.probes[nodeID] = k
	}
	if !k.busy && time.Since(k.began) >= probeTimeout {
		k.busy, k.began = true, time.Now()
		go m.probe(nodeID, k) // ends within probeTimeout
	}
	return k.unanswered >= probesUntilOff
}

func (m *machines) probe(nodeID string, k *probeState) {
	var err error
	for _, member := range m.members() {
		if member.ID == nodeID && member.Status == gossip.StatusFailed {
			err = m.dial(member.Addr)
		}
	}
	var timeout net.Error
	silent := errors.Is(err, syscall.EHOSTUNREACH) || errors.As(err, &timeout) && timeout.Timeout()
	m.mu.Lock()
	defer m.mu.Unlock()
	k.busy = false
	k.unanswered++
	if !silent {
		k.unanswered = 0
	}
}

package consensus

import (
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// After each failed attempt to replicate, Raft doubles its backoff, up to ten seconds, and nothing can interrupt that sleep. A
// follower that came back would get no entries for that long, and writes would stall as soon as the next server restarts.
// Heartbeats back off far less. So the transport delays returning a failure until the follower answers a heartbeat. Raft then
// counts only one failure, and retries at once.

// heartbeatsEnded is how long to wait for a heartbeat before concluding that Raft has stopped sending them to a
// follower, because the follower was removed or this server no longer leads. It is longer than a dial and a call
// can take together.
const heartbeatsEnded = 3 * transportTimeout

// absentFollowers makes Raft replication to an unresponsive follower wait until the follower answers a heartbeat. The zero
// value is ready to use.
type absentFollowers struct {
	mu     sync.Mutex
	next   map[raft.ServerID]*heartbeatResult // only has followers that a goroutine is waiting for
	closed bool
}

// heartbeatResult is the outcome of the next heartbeat. retry is set before done is closed.
type heartbeatResult struct {
	done  chan struct{}
	retry bool
}

// heartbeatEnded wakes the goroutines that wait for a follower, and tells them whether it answered.
func (a *absentFollowers) heartbeatEnded(id raft.ServerID, answered bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settle(id, answered)
}

func (a *absentFollowers) settle(id raft.ServerID, retry bool) {
	result := a.next[id]
	if result == nil {
		return
	}
	delete(a.next, id)
	result.retry = retry
	close(result.done)
}

// await blocks until the follower answers a heartbeat, Raft stops sending it heartbeats, or close is called.
func (a *absentFollowers) await(id raft.ServerID) {
	for {
		result := a.nextHeartbeat(id)
		if result == nil {
			return
		}
		select {
		case <-result.done:
			if result.retry {
				return
			}
		case <-time.After(heartbeatsEnded):
			a.heartbeatEnded(id, true) // removes the follower's map entry, and wakes other waiters
			return
		}
	}
}

// nextHeartbeat returns the pending result of the next heartbeat to a follower, or nil after close.
func (a *absentFollowers) nextHeartbeat(id raft.ServerID) *heartbeatResult {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return nil
	}
	if a.next == nil {
		a.next = map[raft.ServerID]*heartbeatResult{}
	}
	if a.next[id] == nil {
		a.next[id] = &heartbeatResult{done: make(chan struct{})}
	}
	return a.next[id]
}

// close ends all waiting, so that Raft can shut down.
func (a *absentFollowers) close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.closed = true
	for id := range a.next {
		a.settle(id, true)
	}
}

// isHeartbeat distinguishes a heartbeat from replication, by the same test as Raft's own transport.
func isHeartbeat(req *raft.AppendEntriesRequest) bool {
	return req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0
}

// InstallSnapshot implements raft.Transport. On failure, it waits for the follower to answer a heartbeat before it returns.
// Repeated failures would make Raft back off, and delay the follower's recovery.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	err := t.addressedTransport.InstallSnapshot(id, target, args, resp, data)
	if err != nil {
		t.absent.await(id)
	}
	return err
}

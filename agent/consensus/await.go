package consensus

import (
	"reflect"
	"time"

	"github.com/hashicorp/raft"
)

// await waits until a Raft future resolves or Raft shuts down. The second case is needed because Raft never
// resolves the future of an entry that is still queued for the state machine at shutdown (hashicorp/raft 1.7.3,
// runFSM).
func (h *Host) await(f raft.Future) error { return awaitOr(f, h.ended) }

// awaitOr is await for callers that have no Host.
func awaitOr(f raft.Future, ended <-chan struct{}) error {
	abandon := makeAbandonable(f)
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-ended:
	}
	select {
	case err := <-done: // resolved just before the shutdown
		return err
	case <-time.After(answerGrace):
	}
	if abandon == nil {
		return raft.ErrRaftShutdown
	}
	close(abandon)
	return <-done
}

// makeAbandonable returns a channel whose closing resolves a future, or nil if the future is not Raft's own. Raft has an exported field
// for this, but in an unexported type, and sets it only for the futures that it awaits itself.
func makeAbandonable(f raft.Future) chan struct{} {
	future := reflect.Indirect(reflect.ValueOf(f))
	if future.Kind() != reflect.Struct {
		return nil
	}
	field, abandon := future.FieldByName("ShutdownCh"), make(chan struct{})
	if !field.CanSet() {
		return nil
	}
	field.Set(reflect.ValueOf(abandon))
	return abandon
}

// answerGrace is how long to wait, after Raft has shut down, for a result that is already on its way.
const answerGrace = 10 * time.Millisecond

// bounded is a future that resolves at the latest when Raft shuts down. It is for raft-autopilot, which would
// otherwise wait forever.
type bounded struct {
	raft.IndexFuture
	host *Host
}

// Error implements raft.Future.
func (b bounded) Error() error { return b.host.await(b.IndexFuture) }

// AddNonvoter calls Raft's method. The future resolves at the latest when Raft shuts down.
func (s AutopilotRaft) AddNonvoter(id raft.ServerID, addr raft.ServerAddress, prev uint64, timeout time.Duration) raft.IndexFuture {
	return bounded{s.Raft.AddNonvoter(id, addr, prev, timeout), s.host}
}

// AddVoter promotes a server, but only if it is still a member. Autopilot's view is slightly stale, and Raft would re-add a
// server that has just left. If there were only one other voter, the cluster would then lose its quorum.
func (s AutopilotRaft) AddVoter(id raft.ServerID, addr raft.ServerAddress, prev uint64, timeout time.Duration) raft.IndexFuture {
	s.host.removing.Lock()
	defer s.host.removing.Unlock()
	if err := s.host.requireMember(string(id)); err != nil {
		return doneFuture{err}
	}
	return doneFuture{s.host.await(s.Raft.AddVoter(id, addr, prev, timeout))}
}

// doneFuture is a future for a membership change that has already finished. Autopilot does not read its index.
type doneFuture struct{ err error }

func (f doneFuture) Error() error { return f.err }
func (doneFuture) Index() uint64  { return 0 }

// DemoteVoter calls Raft's method. The future resolves at the latest when Raft shuts down.
func (s AutopilotRaft) DemoteVoter(id raft.ServerID, prev uint64, timeout time.Duration) raft.IndexFuture {
	return bounded{s.Raft.DemoteVoter(id, prev, timeout), s.host}
}

// RemoveServer calls Raft's method. The future resolves at the latest when Raft shuts down.
func (s AutopilotRaft) RemoveServer(id raft.ServerID, prev uint64, timeout time.Duration) raft.IndexFuture {
	return bounded{s.Raft.RemoveServer(id, prev, timeout), s.host}
}

// blockingCall makes a future of a call that waits for one inside Raft.
type blockingCall func() error

// Error implements raft.Future.
func (call blockingCall) Error() error { return call() }

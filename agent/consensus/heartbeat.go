package consensus

import (
	"github.com/hashicorp/raft"
)

// SetHeartbeatHandler implements raft.Transport.
//
// Raft handles heartbeats outside its main loop, so that a slow disk does not delay them. That is safe only on a follower that
// already has a leader in this term. A candidate would record the old leader permanently, and then refuse every vote. So in all
// other cases the heartbeat is passed to the main loop.
func (t *transport) SetHeartbeatHandler(handle func(raft.RPC)) {
	t.addressedTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		req, ok := rpc.Command.(*raft.AppendEntriesRequest)
		if err := t.hang.aside(); ok && err != nil {
			t.hang.hear(req)
			rpc.Respond(nil, err)
			return
		}
		if !ok || !t.whileFollowing(req.Term, func() { handle(rpc) }) {
			t.pass(rpc)
		}
	})
}

// whileFollowing calls the given function if this server is a follower with a leader in that term, and reports
// whether it did.
func (t *transport) whileFollowing(term uint64, do func()) bool {
	r := t.raft.Load()
	if r == nil || !t.handover.TryRLock() {
		return false
	}
	defer t.handover.RUnlock()
	if r.Leader() == "" || r.State() != raft.Follower || r.CurrentTerm() != term {
		return false
	}
	do()
	return true
}

// takeOver passes a leader's TimeoutNow request to Raft, which makes this server a candidate. It excludes
// concurrent heartbeat handling meanwhile.
func (t *transport) takeOver(rpc raft.RPC) {
	t.handover.Lock()
	defer t.handover.Unlock()
	if resp, ok := t.ask(rpc.Command, nil); ok {
		rpc.Respond(resp.Response, resp.Error)
	}
}

package consensus

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/fsm"
)

// TestBackedOffLeader: a follower whose log begins with a snapshot accepts what a
// leader sends that went back below it; with one entry left of it, and with none.
func TestBackedOffLeader(t *testing.T) {
	for _, left := range []uint64{1, 0} {
		t.Run(fmt.Sprint("left=", left), func(t *testing.T) { backedOff(t, left) })
	}
}

func backedOff(t *testing.T, left uint64) {
	members := startCluster(t, 3)
	leader := waitLeader(t, members...)
	for i := range 9 {
		if _, err := leader.Propose(context.Background(), fsm.Command{Kind: 1, Body: []byte(fmt.Sprint("entry ", i))}); err != nil {
			t.Fatal(err)
		}
	}
	follower := members[0]
	if follower == leader {
		follower = members[1]
	}
	waitFor(t, "the follower is current", func() bool { return len(follower.all()) == 9 })
	last := follower.raft.LastIndex()
	if err := errors.Join(follower.raft.Snapshot().Error(), follower.store.logs.DeleteRange(1, last-left)); err != nil {
		t.Fatal(err)
	}
	if begins, err := follower.store.logs.Begins(); begins != last+1-left || err != nil {
		t.Fatalf("the log begins at %d of %d, %v", begins, last, err)
	}
	req := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(leader.id), Addr: []byte(leader.addr)},
		Term:      leader.raft.CurrentTerm(),
	}
	for i := uint64(1); i <= last; i++ {
		var l raft.Log
		if err := leader.store.logs.GetLog(i, &l); err != nil {
			t.Fatal(err)
		}
		req.Entries = append(req.Entries, &l)
	}
	var resp raft.AppendEntriesResponse
	if err := leader.transport.raftTransport.AppendEntries(raft.ServerID(follower.id), raft.ServerAddress(follower.addr), req, &resp); err != nil {
		t.Fatal(err)
	}
	if !resp.Success || resp.LastLog < last {
		t.Errorf("the answer is %+v", resp)
	}
}

func TestCutLog(t *testing.T) {
	members := startCluster(t, 3)
	leader := waitLeader(t, members...)
	write := func() {
		if _, err := leader.Propose(t.Context(), fsm.Command{Kind: 1, Body: []byte("entry")}); err != nil {
			t.Fatal(err)
		}
	}
	write()
	upTo := leader.raft.LastIndex()
	for _, m := range members {
		waitFor(t, "it is current", func() bool { return len(m.all()) == 1 })
		for range 2 {
			if err := m.CutLog(t.Context(), upTo); err != nil {
				t.Fatal(err)
			}
		}
		if err := m.store.logs.GetLog(upTo, new(raft.Log)); err == nil {
			t.Errorf("entry %d is still in the log", upTo)
		}
	}
	write()
	for _, m := range members {
		waitFor(t, "it goes on", func() bool { return len(m.all()) == 2 })
	}
}

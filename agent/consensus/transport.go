package consensus

import (
	"cmp"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/model"
)

// transport wraps a Raft transport. It records the followers' acknowledgements, which renew the leader's read lease, and lets
// the Host send messages to its own Raft instance.
type transport struct {
	*addressedTransport
	acked   func(id raft.ServerID, term uint64, sent time.Time)
	streams *streamLayer // nil without a network
	logs    *contiguousLog
	hang    *hang
	absent  absentFollowers

	pipelines sync.Map // its keys are the open raft.AppendPipelines

	raft     atomic.Pointer[raft.Raft] // nil until Raft has started
	handover sync.RWMutex              // keeps heartbeats from being handled during a leadership takeover

	in   chan raft.RPC // the messages that Raft consumes
	own  chan raft.RPC // messages from the Host to its own Raft instance
	stop chan struct{}
	once sync.Once
	done chan struct{}
}

func newTransport(w raftTransport, cfg *Config, cluster func() string, logs *contiguousLog,
	hang *hang, acked func(raft.ServerID, uint64, time.Time)) *transport {
	t := &transport{
		addressedTransport: &addressedTransport{raftTransport: w, ID: raft.ServerID(cfg.ID), Cluster: cluster, AddrOf: cfg.AddrOf},
		acked:              acked, logs: logs, hang: hang,
		in: make(chan raft.RPC), own: make(chan raft.RPC), stop: make(chan struct{}), done: make(chan struct{}),
	}
	t.locator.answers = t.answers
	go t.pump()
	return t
}

// pump forwards to Raft both the messages from the network and the Host's own.
func (t *transport) pump() {
	defer close(t.done)
	for {
		select {
		case rpc := <-t.addressedTransport.Consumer():
			t.receive(rpc)
		case rpc := <-t.own:
			t.pass(rpc)
		case <-t.stop:
			return
		}
	}
}

// pass delivers a message to Raft, or rejects it while the disk hangs.
func (t *transport) pass(rpc raft.RPC) {
	for {
		disk := t.hang.state.Load()
		if disk.aside != nil {
			rpc.Respond(nil, disk.aside)
			return
		}
		select {
		case t.in <- rpc:
			return
		case <-t.stop:
			return
		case <-disk.changed:
		}
	}
}

// ask delivers a message to Raft and waits for the response. It returns false if the transport closes first.
func (t *transport) ask(command any, body io.Reader) (raft.RPCResponse, bool) {
	answer := make(chan raft.RPCResponse, 1)
	t.pass(raft.RPC{Command: command, Reader: body, RespChan: answer})
	select {
	case resp := <-answer:
		return resp, true
	case <-t.stop:
		return raft.RPCResponse{}, false
	}
}

// receive checks a message from another server, adapts it if needed, and passes it to Raft.
func (t *transport) receive(rpc raft.RPC) {
	err := cmp.Or(t.CheckRecipient(rpc.Command), t.checkDuplicate(rpc))
	if err == nil {
		err = t.hang.aside()
	}
	if err != nil {
		rpc.Respond(nil, err)
		return
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		rpc.Command, err = t.logs.Trim(req)
	case *raft.InstallSnapshotRequest:
		t.install(rpc, req)
		return
	case *raft.TimeoutNowRequest:
		t.takeOver(rpc)
		return
	}
	if err != nil {
		rpc.Respond(nil, err)
		return
	}
	t.pass(rpc)
}

// install makes Raft install a leader's snapshot. It skips a snapshot whose contents this server already has, because
// installing it would roll the state back and make Raft forget servers that were added since.
//
// To make that check safe, install first passes Raft a heartbeat from the leader. Once Raft has answered, it is a follower, and
// changes neither log nor state until the next message. No message is delivered before install returns.
func (t *transport) install(rpc raft.RPC, req *raft.InstallSnapshotRequest) {
	heard, ok := t.ask(&raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}, nil)
	if !ok {
		return
	}
	if beat, ok := heard.Response.(*raft.AppendEntriesResponse); ok && beat.Success && t.logs.Has(req.LastLogIndex, req.LastLogTerm) {
		go func() { // returns at the latest when the connection closes
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{RPCHeader: beat.RPCHeader, Term: beat.Term, Success: err == nil}, err)
		}()
		return
	}
	t.logs.Installing(req.LastLogIndex)
	defer t.logs.Installing(0)
	if resp, ok := t.ask(req, rpc.Reader); ok {
		rpc.Respond(resp.Response, resp.Error)
	}
}

// checkDuplicate rejects a vote request if the server with the candidate's id is at another address. That happens
// when a data directory was copied, and two servers that share one vote could elect two leaders in one term. A
// server that has really moved is known at its new address once it has joined gossip.
func (t *transport) checkDuplicate(rpc raft.RPC) error {
	switch rpc.Command.(type) {
	case *raft.RequestVoteRequest, *raft.RequestPreVoteRequest:
	default:
		return nil
	}
	h := rpc.Command.(raft.WithRPCHeader).GetRPCHeader()
	if t.AddrOf == nil || len(h.ID) == 0 || len(h.Addr) == 0 {
		return nil
	}
	id := raft.ServerID(h.ID)
	rumoured := cmp.Or(t.AddrOf(string(id)), string(h.Addr))
	if known := t.locator.locate(string(id), t.configured(id), rumoured); known != string(h.Addr) {
		return model.Errorf(model.CodeConflict, "server %s at %s gets no vote: the server with that id is at %s", h.ID, h.Addr, known)
	}
	return nil
}

// configured is a server's address in Raft's configuration, "" if it has none.
func (t *transport) configured(id raft.ServerID) string {
	r := t.raft.Load()
	if r == nil {
		return ""
	}
	for _, s := range r.GetConfiguration().Configuration().Servers {
		if s.ID == id {
			return string(s.Address)
		}
	}
	return ""
}

// Consumer implements raft.Transport.
func (t *transport) Consumer() <-chan raft.RPC { return t.in }

// Close implements raft.WithClose.
func (t *transport) Close() error {
	t.once.Do(func() { close(t.stop) })
	<-t.done
	t.interrupt()
	t.locator.close()
	return t.addressedTransport.Close()
}

// interrupt aborts the calls to other servers that are in progress.
func (t *transport) interrupt() {
	t.absent.close()
	// Close the pipelines explicitly. After a rejection, Raft stops reading a pipeline's responses, so a send on the full
	// pipeline blocks forever, even if its connection is closed. Raft's shutdown would wait for that send.
	for p := range t.pipelines.Range {
		_ = p.(raft.AppendPipeline).Close()
	}
	if t.streams != nil {
		t.streams.Interrupt()
	}
}

// AppendEntries implements raft.Transport; heartbeats are sent through it too. A success in the current term
// proves that the follower accepted this leader at some time after the message was sent. The time of the response
// proves nothing, because this process may have been suspended meanwhile. A rejection does not count, because the
// follower has not reset its election timer.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.hang.aside(); err != nil {
		return err
	}
	sent := time.Now()
	err := t.addressedTransport.AppendEntries(id, target, args, resp)
	if err == nil && resp.Success && resp.Term == args.Term {
		t.acked(id, args.Term, sent)
	}
	switch {
	case isHeartbeat(args):
		t.absent.heartbeatEnded(id, err == nil)
	case err != nil:
		t.absent.await(id)
	}
	return err
}

// callElection makes Raft start an election at once instead of after a timeout. Use it only when no other leader
// can exist, because servers grant this vote even if they have a leader.
func (t *transport) callElection(id, addr string) {
	rpc := raft.RPC{
		Command: &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(addr),
		}},
		RespChan: make(chan raft.RPCResponse, 1),
	}
	select {
	case t.own <- rpc:
	case <-t.stop:
	}
}

// openTransport creates the network transport, or one in memory if cfg has no Streams.
func openTransport(cfg *Config, logger hclog.Logger, cluster func() string, logs *contiguousLog,
	hang *hang, acked func(raft.ServerID, uint64, time.Time)) *transport {
	if cfg.Streams == nil {
		_, inmem := raft.NewInmemTransport(raft.ServerAddress(cfg.Addr))
		return newTransport(inmem, cfg, cluster, logs, hang, acked)
	}
	st := newStreamLayer(cfg.Streams, cfg.Addr)
	nc := &raft.NetworkTransportConfig{
		Stream: st, MaxPool: transportConns, Timeout: transportTimeout, Logger: logger, MsgpackUseNewTimeFormat: true,
	}
	t := newTransport(raft.NewNetworkTransportWithConfig(nc), cfg, cluster, logs, hang, acked)
	t.streams = st
	return t
}

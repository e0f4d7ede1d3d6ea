package consensus

//lint:file-ignore SA1019 Raft's deprecated fields carry the recipient

import (
	"io"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/model"
)

// Raft sends messages to addresses, and whichever server listens there answers. So a wiped server could vote under its old id,
// and one cluster could overwrite the log of another. To prevent that, each message names its recipient in a deprecated field,
// which Raft ignores when the header has an address. Pre-votes lack that field, which is harmless because they change no state.

// raftTransport is the underlying transport that carries Raft's messages.
type raftTransport interface {
	raft.Transport
	raft.WithPreVote
	raft.WithClose
}

// addressedTransport names the recipient in each message.
type addressedTransport struct {
	raftTransport
	ID      raft.ServerID                 // this server's id
	Cluster func() string                 // the name of its cluster, "" while it has none
	AddrOf  func(id string) (addr string) // returns a server's address according to gossip; may be nil

	locator locator
}

// addressMark is the prefix of the recipient's name, which is carried in a deprecated field of Raft messages. It distinguishes
// the name from the plain address that other versions put there.
const addressMark = "for\x00"

// address encodes the recipient's id and the sender's cluster ("" if unknown).
func (t *addressedTransport) address(id raft.ServerID) []byte {
	return []byte(addressMark + string(id) + "\x00" + t.Cluster())
}

// CheckRecipient returns an error if a message is meant for another server or comes from another cluster.
func (t *addressedTransport) CheckRecipient(command any) error {
	var field []byte
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		field = req.Leader
	case *raft.RequestVoteRequest:
		field = req.Candidate
	case *raft.InstallSnapshotRequest:
		field = req.Leader
	}
	text, ours := strings.CutPrefix(string(field), addressMark)
	if !ours {
		return nil
	}
	id, cluster, _ := strings.Cut(text, "\x00")
	if id != string(t.ID) {
		return model.Errorf(model.CodeConflict, "this is server %s, not %s: it has another data directory", t.ID, id)
	}
	if own := t.Cluster(); cluster != "" && own != "" && cluster != own {
		return model.Errorf(model.CodeConflict, "server %s belongs to another cluster (%s, not %s)", t.ID, own, cluster)
	}
	return nil
}

// resolve returns the address to send to. If a server has restarted at a new address, gossip knows that before
// Raft's configuration does.
func (t *addressedTransport) resolve(id raft.ServerID, configured raft.ServerAddress) raft.ServerAddress {
	if t.AddrOf == nil {
		return configured
	}
	return raft.ServerAddress(t.locator.locate(string(id), string(configured), t.AddrOf(string(id))))
}

// answers reports whether the server with this id is listening at addr. It sends a message of term 0, which Raft
// answers with its header and otherwise ignores. The header has the address that the server advertises, so a
// server that has moved is detected even if it still listens at its old address.
func (t *addressedTransport) answers(id, addr string) bool {
	req := &raft.AppendEntriesRequest{
		RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.ID), Addr: []byte(t.LocalAddr())},
		Leader:    t.address(raft.ServerID(id)),
	}
	var resp raft.AppendEntriesResponse
	err := t.raftTransport.AppendEntries(raft.ServerID(id), raft.ServerAddress(addr), req, &resp)
	return err == nil && string(resp.ID) == id && string(resp.Addr) == addr
}

// RequestPreVote implements raft.WithPreVote.
func (t *addressedTransport) RequestPreVote(id raft.ServerID, target raft.ServerAddress,
	args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	return t.raftTransport.RequestPreVote(id, t.resolve(id, target), args, resp)
}

// TimeoutNow implements raft.Transport.
func (t *addressedTransport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, args *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	return t.raftTransport.TimeoutNow(id, t.resolve(id, target), args, resp)
}

// RequestVote implements raft.Transport. It sets the recipient on a copy of the request, because Raft shares one request among
// all calls of an election.
func (t *addressedTransport) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	own := *args
	own.Candidate = t.address(id)
	return t.raftTransport.RequestVote(id, t.resolve(id, target), &own, resp)
}

// AppendEntries implements raft.Transport.
func (t *addressedTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress,
	args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	own := *args
	own.Leader = t.address(id)
	return t.raftTransport.AppendEntries(id, t.resolve(id, target), &own, resp)
}

// InstallSnapshot implements raft.Transport.
func (t *addressedTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader) error {
	own := *args
	own.Leader = t.address(id)
	return t.raftTransport.InstallSnapshot(id, t.resolve(id, target), &own, resp, data)
}

// AppendEntriesPipeline implements raft.Transport.
func (t *addressedTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.raftTransport.AppendEntriesPipeline(id, t.resolve(id, target))
	if err != nil {
		return nil, err
	}
	return &addressedPipeline{AppendPipeline: p, address: t.address(id)}, nil
}

// addressedPipeline adds the recipient to each message that is sent through a pipeline.
type addressedPipeline struct {
	raft.AppendPipeline
	address []byte
}

// AppendEntries implements raft.AppendPipeline.
func (p *addressedPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	own := *args
	own.Leader = p.address
	return p.AppendPipeline.AppendEntries(&own, resp)
}

// SetHeartbeatHandler implements raft.Transport. Heartbeats bypass the Consumer channel, so their recipient is
// checked here.
func (t *addressedTransport) SetHeartbeatHandler(cb func(raft.RPC)) {
	t.raftTransport.SetHeartbeatHandler(func(rpc raft.RPC) {
		if err := t.CheckRecipient(rpc.Command); err != nil {
			rpc.Respond(nil, err)
			return
		}
		cb(rpc)
	})
}

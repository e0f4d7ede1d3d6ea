package consensus

import (
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/model"
)

// trimApplied takes out of a leader's message what was applied here and is not in the log any
// more; first is where the log begins, and termAt tells the term of the entry that a
// snapshot ends with (0 = not known).
//
// Raft's follower looks for those entries, does not find them and refuses: for ever
// when the leader goes back entry by entry, as after a full disk, and the leader sends
// a snapshot again when it repeats the first entries after one. They are committed, and
// so the same here and there. Only a snapshot that was restored here, and that no other
// server got before there was another leader, is not: that is an error.
func trimApplied(req *raft.AppendEntriesRequest, first uint64, termAt func(index uint64) uint64) (*raft.AppendEntriesRequest, error) {
	end := req.PrevLogEntry + uint64(len(req.Entries))
	short := *req
	// Raft would take all that it has for committed. What follows the message's last
	// entry here may be another leader's.
	short.LeaderCommitIndex = min(req.LeaderCommitIndex, end)
	if end == 0 || req.PrevLogEntry >= first {
		return &short, nil
	}
	theirs, covered := req.PrevLogTerm, first-1
	for len(short.Entries) > 0 && short.Entries[0].Index <= covered {
		theirs, short.Entries = short.Entries[0].Term, short.Entries[1:]
	}
	if end >= covered && covered > 0 {
		if ours := termAt(covered); ours != 0 && ours != theirs {
			return nil, model.Errorf(model.CodeConflict, "this server restored a snapshot that the others never got (entry %d is of term %d, not %d): start it with an empty data directory", covered, ours, theirs)
		}
	}
	short.PrevLogEntry, short.PrevLogTerm = 0, 0 // is not compared
	return &short, nil
}

// Trim is a leader's message as this server's raft can take it.
func (g *contiguousLog) Trim(req *raft.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	if r := g.raft.Load(); r != nil && req.Term < r.CurrentTerm() {
		return req, nil // raft tells an earlier leader
	}
	first, err := g.Begins()
	if err != nil {
		return req, nil // raft finds out
	}
	return trimApplied(req, first, g.snapshotTerm)
}

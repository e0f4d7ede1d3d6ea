package consensus

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// Raft sends heartbeats from goroutines that never touch the disk, so a leader whose disk hangs would stay the leader. It
// cannot transfer the leadership either, because its main loop is blocked on the write. So such a server stops sending and
// accepting Raft messages. The others elect a new leader, and this server forwards requests to it until the write returns.

const (
	// hangTicks is how many times the pending writes are checked during one Timing.Hang.
	hangTicks = 16
	// probeFile is the file in Config.Dir that the disk probe writes to.
	probeFile = "probe"
)

// diskState records whether the disk hangs.
type diskState struct {
	hung    error         // nil while the disk responds
	aside   error         // the same as hung, but nil if this server is the only voter
	changed chan struct{} // closed when there is a newer state
}

// hang is the disk state that the Host shares with its transport.
type hang struct {
	state  atomic.Pointer[diskState]
	leader atomic.Pointer[Leadership] // the leader whose heartbeats arrived while this server's disk was hanging
	heard  chan struct{}              // signalled when leader changes
}

func newHang() *hang {
	g := &hang{heard: make(chan struct{}, 1)}
	g.set(nil, nil)
	return g
}

func (g *hang) set(hung, aside error) {
	g.leader.Store(&Leadership{})
	if old := g.state.Swap(&diskState{hung, aside, make(chan struct{})}); old != nil {
		close(old.changed)
	}
}

func (g *hang) aside() error { return g.state.Load().aside }

// hear records the leader that sent a heartbeat. Raft cannot do so while the disk hangs, because it writes the new
// term first.
func (g *hang) hear(req *raft.AppendEntriesRequest) {
	if req.Term <= g.leader.Load().Term {
		return
	}
	g.leader.Store(&Leadership{Term: req.Term, ID: string(req.ID), Addr: string(req.Addr)})
	wake.Signal(g.heard)
}

// Hung returns an error while a write to the server's disk is hanging.
func (h *Host) Hung() error { return h.hang.state.Load().hung }

// Withdrawn is like Hung, but returns nil for a sole voter. An error means that this server has withdrawn from Raft so
// that the others can continue.
func (h *Host) Withdrawn() error { return h.hang.aside() }

// watchDisk detects when writes hang and when they recover, until ctx is done. It acts before it logs, because the
// agent's log may be on the same disk.
func (h *Host) watchDisk(ctx context.Context) {
	wake.Every(ctx, h.cfg.Timing.Hang/hangTicks, func() {
		hangs := h.store.failStop.Writes.Tick() > hangTicks
		if hangs == (h.Hung() != nil) {
			return
		}
		if !hangs {
			h.hang.set(nil, nil)
			h.cfg.Logger.Info("the disk of the data directory is responding again", "dir", h.cfg.Dir)
			return
		}
		var hung error = model.Errorf(model.CodeUnavailable, "the disk of the server's data directory hangs: a write to %s has not returned for more than %v",
			h.cfg.Dir, h.cfg.Timing.Hang)
		aside := hung
		effect := "this server takes no part in the cluster"
		if voters := h.voters(); len(voters) == 1 && voters[0] == raft.ServerID(h.cfg.ID) {
			aside, effect = nil, "no other server can lead, so writes are refused"
		} else if h.Leadership().Self {
			effect = "this server hands the leadership over"
		}
		h.hang.set(hung, aside)
		h.cfg.Logger.Error("the disk of the data directory hangs: "+effect, "dir", h.cfg.Dir, "waited", h.cfg.Timing.Hang,
			"advice", "look at the disk and the kernel's log; the server goes on by itself when the disk answers")
	})
}

// probeDisk periodically writes one byte, until ctx is done.
func (h *Host) probeDisk(ctx context.Context) {
	wake.Every(ctx, h.cfg.Timing.Hang/2, func() {
		defer h.store.failStop.Writes.Begin()()
		f, err := os.OpenFile(filepath.Join(h.cfg.Dir, probeFile), os.O_WRONLY|os.O_CREATE|syscall.O_DSYNC, 0o600)
		if err == nil {
			_, err = f.WriteString("\n")
			err = errors.Join(err, f.Close())
		}
		if err != nil { // an error is not a hang, so only log it
			h.cfg.Logger.Debug("the probe of the disk failed", "error", err)
		}
	})
}

// RequestPreVote implements raft.WithPreVote. A server whose disk hangs does not stand for election.
func (t *transport) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest, resp *raft.RequestPreVoteResponse) error {
	if err := t.hang.aside(); err != nil {
		return err
	}
	return t.addressedTransport.RequestPreVote(id, target, args, resp)
}

// AppendEntriesPipeline implements raft.Transport.
func (t *transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.addressedTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	t.pipelines.Store(p, nil)
	return pipeline{p, t.hang, &t.pipelines}, nil
}

// pipeline is a Raft pipeline that stops sending while the disk hangs, because followers would count its messages
// as heartbeats.
type pipeline struct {
	raft.AppendPipeline
	hang *hang
	open *sync.Map // the transport's pipelines
}

// Close implements raft.AppendPipeline.
func (p pipeline) Close() error {
	p.open.Delete(p.AppendPipeline)
	return p.AppendPipeline.Close()
}

// AppendEntries implements raft.AppendPipeline.
func (p pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if err := p.hang.aside(); err != nil {
		return nil, err
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

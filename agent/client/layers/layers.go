// Package layers lets the container driver take a layer from another node instead of its registry.
//
//	driver ──socket──► agent ──LayerTurn──► leader: wait, pull it first, or take it from a peer
//	                   agent ◄──LayerRead── any server ◄── peer
//
// Contract and invariants:
//
//   - The driver gets a peer's bytes only after they have matched their digest.
//   - Whatever goes wrong, the driver is told to use the registry, after a bounded time.
//   - Blobs are deleted after msg.LayerKept, and when the agent starts or stops.
package layers

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// peersTried is how many peers may fail for one layer.
	peersTried = 2
	// peerStep is the least that a peer must deliver in each msg.LayerSilence. A slower one is no gain.
	peerStep = 8 << 20
	// offlinePause is how long the servers are not asked after they failed to answer, so that only one layer waits for them.
	offlinePause = time.Minute
)

var errAbandoned = errors.New("the driver has given up the pull")

// Sharer is a node's part in the sharing of layers. All exported fields are required.
type Sharer struct {
	Files image.Shared
	// Server returns the node's server, or nil.
	Server func() rpc.Caller
	Proof  func() msg.NodeProof
	Log    *slog.Logger

	listener     *net.UnixListener
	offlineUntil atomic.Int64 // in unix nanoseconds
}

// Open makes the socket. Call it before any task can start, and then call Run.
func (s *Sharer) Open() {
	var err error
	if s.listener, err = s.Files.Listen(); err != nil {
		s.Log.Warn("layers are not shared with other nodes", "error", err)
	}
}

// Run answers the driver until ctx ends.
func (s *Sharer) Run(ctx context.Context) error {
	l := s.listener
	if l == nil {
		return nil
	}
	defer s.Files.Trim(0)
	var work sync.WaitGroup
	defer work.Wait()
	context.AfterFunc(ctx, func() { l.Close() })
	used := make(chan struct{}, 1)
	work.Go(func() { s.expire(ctx, used) })
	for {
		driver, err := l.Accept()
		if err == nil {
			work.Go(func() {
				s.serve(ctx, driver)
				wake.Signal(used)
			})
		} else if !wake.Sleep(ctx, time.Second) { // the agent may be out of descriptors
			return nil
		}
	}
}

// expire deletes old blobs. It sleeps while there are none.
func (s *Sharer) expire(ctx context.Context, used <-chan struct{}) {
	for {
		select {
		case <-used:
		case <-ctx.Done():
			return
		}
		for left := true; left && wake.Sleep(ctx, time.Minute); {
			left = s.Files.Trim(msg.LayerKept)
		}
	}
}

// Send writes a blob for a peer. The servers have checked that the peer may have it.
func (s *Sharer) Send(w io.Writer, origin *msg.LayerOrigin, blob string) error {
	f, err := s.Files.Open(image.SharedLayer{Repository: origin.Repository, Owner: origin.Owner, Blob: blob})
	if err != nil {
		return model.Errorf(model.CodeNotFound, "the node does not keep the layer %.19s", blob)
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// download is one layer that the driver waits for.
type download struct {
	*Sharer
	layer   image.SharedLayer
	request msg.LayerRequest
	driver  net.Conn
	// alive is signalled when the driver sends progress, and closed when it has hung up.
	alive chan struct{}
}

// serve handles one layer. If it closes the connection without an answer, the driver uses the registry.
func (s *Sharer) serve(ctx context.Context, driver net.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer cancel()
	context.AfterFunc(ctx, func() { driver.Close() })
	d := &download{Sharer: s, driver: driver, alive: make(chan struct{}, 1)}
	if json.NewDecoder(driver).Decode(&d.layer) != nil {
		return
	}
	l := d.layer
	d.request = msg.LayerRequest{
		NodeProof: s.Proof(), Namespace: l.Namespace, JobID: l.Job, Origin: msg.LayerOrigin{Repository: l.Repository, Owner: l.Owner}, Blob: l.Blob,
	}
	reader.Go(func() {
		defer close(d.alive)
		for b := make([]byte, 1); ; wake.Signal(d.alive) {
			if _, err := driver.Read(b); err != nil {
				return
			}
		}
	})
	for range peersTried {
		if again := d.takeTurn(ctx); !again {
			return
		}
	}
}

// abandoned reports whether the driver has hung up. Before it has an answer, it sends nothing else.
func (d *download) abandoned() bool { return wake.Closed(d.alive) }

// takeTurn asks the leader for a source, and uses it. It returns true if that was a peer which failed.
func (d *download) takeTurn(ctx context.Context) (again bool) {
	server := d.Server()
	if server == nil || time.Now().UnixNano() < d.offlineUntil.Load() {
		return false
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	silence := time.AfterFunc(msg.LayerSilence, cancel)
	defer silence.Stop()
	turn, source, err := d.awaitSource(ctx, server, silence)
	if err != nil {
		d.Log.Debug("the servers name no source for a layer", "repository", d.layer.Repository, "error", err)
		if err != errAbandoned && model.CodeOf(err) != model.CodeDenied {
			d.offlineUntil.Store(time.Now().Add(offlinePause).UnixNano())
		}
		return false
	}
	if !source.First && source.Peer == "" {
		return false
	}
	silence.Stop()
	outcome := d.use(ctx, server, source, progressOn(turn))
	silence.Reset(msg.LayerSilence)
	if turn.Send(outcome) == nil && turn.CloseSend() == nil {
		_, _ = turn.Recv() // the leader ends the stream once it has noted the outcome
	}
	return outcome.PeerFailed
}

type turnStream = rpc.Stream[msg.LayerRequest, msg.LayerSource]

func (d *download) awaitSource(ctx context.Context, server rpc.Caller, silence *time.Timer) (*turnStream, *msg.LayerSource, error) {
	turn, err := msg.LayerTurn.Open(ctx, server)
	if err != nil {
		return nil, nil, err
	}
	_ = turn.Send(&d.request) // if this fails, Recv returns the reason
	for {
		source, err := turn.Recv()
		if err != nil || !source.Wait {
			return turn, source, err
		}
		if d.abandoned() {
			return nil, nil, errAbandoned
		}
		silence.Reset(msg.LayerSilence)
	}
}

// progressOn returns a function that tells the leader, at most once a second, that a download is alive.
func progressOn(turn *turnStream) func() {
	told := time.Now()
	return func() {
		if time.Since(told) >= time.Second {
			told = time.Now()
			_ = turn.Send(&msg.LayerRequest{}) // the download needs no leader
		}
	}
}

// use gets the layer from a source, and returns the report for the leader.
func (d *download) use(ctx context.Context, server rpc.Caller, source *msg.LayerSource, progress func()) *msg.LayerRequest {
	if source.First {
		_, _ = d.driver.Write([]byte{image.KeepForPeers}) // a driver that is gone closes alive
		for range d.alive {
			progress()
		}
		f, err := d.Files.Open(d.layer)
		return &msg.LayerRequest{Got: err == nil && f.Close() == nil}
	}
	log := d.Log.With("repository", d.layer.Repository, "peer", source.Peer)
	if err := d.readFrom(ctx, server, source.Peer, progress); err != nil {
		log.Info("another node did not deliver a layer", "error", err)
		return &msg.LayerRequest{PeerFailed: err != errAbandoned && model.CodeOf(err) != model.CodeDenied}
	}
	log.Debug("took a layer from another node", "bytes", d.layer.Size)
	_, _ = d.driver.Write([]byte{image.FromPeer})
	return &msg.LayerRequest{Got: true}
}

// readFrom copies the layer from a peer to the shared files.
func (d *download) readFrom(ctx context.Context, server rpc.Caller, peer string, progress func()) error {
	file, err := d.Files.Create(d.layer)
	if err != nil {
		return err
	}
	defer file.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	silence := time.AfterFunc(msg.LayerSilence, func() { cancel(errors.New("it is too slow")) })
	defer silence.Stop()
	st, err := msg.LayerRead.Open(ctx, server)
	if err != nil {
		return err
	}
	request := d.request
	request.Peer = peer
	_ = st.Send(&request) // if this fails, Recv returns the reason
	for mark := file.Missing(); file.Missing() > 0; progress() {
		part, err := st.Recv()
		if err != nil || d.abandoned() {
			return cmp.Or(context.Cause(ctx), err, errAbandoned)
		}
		if _, err := file.Write(part.Data); err != nil {
			return err
		}
		if mark-file.Missing() >= peerStep {
			mark = file.Missing()
			silence.Reset(msg.LayerSilence)
		}
	}
	return nil
}

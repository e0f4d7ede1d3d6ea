package mover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// maxRate limits the bytes per second that one volume copy may send through the leader while the job is running.
	maxRate = 100 << 20
	// relayBytes is the buffer size, in each direction, for relaying a volume copy between two nodes.
	relayBytes = 256 << 10
	// watchPause is the time between two checks that a running volume copy is still wanted and its nodes still answer.
	watchPause = 500 * time.Millisecond
	// stepTimeout bounds the calls that copy nothing.
	stepTimeout = 2 * time.Minute
)

// pass copies what has changed in a volume to its copy on another node, and returns the sender's result. The argument how
// supplies the Mode field, and the Set field if several volumes are copied together.
func (m *Mover) pass(ctx context.Context, v *model.HostVolume, to *model.Node, how msg.CopyStart, progress func(msg.CopyProgress)) (*msg.CopyResult, error) {
	send, receive := how, how
	send.NodeID, send.Op, send.Volume = v.NodeID, msg.CopySend, *v
	receive.NodeID, receive.Op, receive.Volume = to.ID, msg.CopyReceive, v.MovedTo(to)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	receiver, err := msg.OpenCopy(ctx, m.cfg.Node(to.ID), &receive)
	if err != nil {
		return nil, onNode(to.Name, err)
	}
	defer receiver.Close()
	sender, err := msg.OpenCopy(ctx, m.cfg.Node(v.NodeID), &send)
	if err != nil {
		return nil, onNode(v.NodeName, err)
	}
	defer sender.Close()
	sender.OnProgress = progress
	rate := maxRate
	if how.Mode == msg.SendStopped {
		rate = math.MaxInt // no rate limit, because the job is down during this pass
	}
	var (
		first   sync.Once
		failure error
		wg      sync.WaitGroup
	)
	// The side that fails first has the cause. The other one only sees its stream end.
	fail := func(node string, err error) {
		if err != nil {
			first.Do(func() { failure = onNode(node, err) })
			cancel()
		}
	}
	wg.Go(func() {
		_, err := relay(ctx, sender, receiver, math.MaxInt)
		fail(to.Name, err)
	})
	result, err := relay(ctx, receiver, sender, rate)
	fail(v.NodeName, err)
	wg.Wait()
	return result, failure
}

// passTogether runs a copy pass for several volumes of one node. Afterwards either all copies are at the new point in time, or none is.
func (m *Mover) passTogether(ctx context.Context, volumes []*model.HostVolume, to *model.Node, mode string) ([]*msg.CopyResult, error) {
	how := msg.CopyStart{Mode: mode, Set: proposal.RandomID(), SetSize: len(volumes)}
	results := make([]*msg.CopyResult, len(volumes))
	passes, ctx := errgroup.WithContext(ctx)
	for i, v := range volumes {
		passes.Go(func() (err error) {
			results[i], err = m.pass(ctx, v, to, how, nil)
			return err
		})
	}
	return results, passes.Wait()
}

// relay forwards bytes from one node to another, and returns the sending node's result. If the receiving node stops reading,
// the relay for the opposite direction reports why.
func relay(ctx context.Context, to, from *msg.CopyConn, bytesPerSecond int) (*msg.CopyResult, error) {
	buffer := make([]byte, relayBytes)
	allowedAt := time.Now()
	for {
		n, err := from.Read(buffer)
		if errors.Is(err, io.EOF) {
			_ = to.CloseWrite()
			return from.Result()
		}
		if err != nil {
			return nil, err
		}
		_, _ = to.Write(buffer[:n])
		if burst := time.Now().Add(-time.Second); allowedAt.Before(burst) {
			allowedAt = burst
		}
		allowedAt = allowedAt.Add(time.Duration(n) * time.Second / time.Duration(bytesPerSecond))
		if wait := time.Until(allowedAt); wait > 0 {
			wake.Sleep(ctx, wait)
		}
	}
}

func onNode(name string, err error) error {
	return cmp.Or(rpc.NodeFailure(name, err), fmt.Errorf("node %s: %w", name, err))
}

// call runs an operation that exchanges no data.
func (m *Mover) call(ctx context.Context, n *model.Node, start msg.CopyStart) (*msg.CopyResult, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	start.NodeID = n.ID
	conn, err := msg.OpenCopy(ctx, m.cfg.Node(n.ID), &start)
	if err != nil {
		return nil, onNode(n.Name, err)
	}
	defer conn.Close()
	result, err := conn.Result()
	if err != nil {
		return nil, onNode(n.Name, err)
	}
	return result, nil
}

// activate has a node turn its copies into the volumes' data, under their next epoch (generation number). Nothing uses that
// data until the volumes are switched to the node.
func (m *Mover) activate(ctx context.Context, volumes []*model.HostVolume, to *model.Node) (switched []fsm.VolumeEpoch, err error) {
	for _, v := range volumes {
		next := v.MovedTo(to)
		next.Epoch++
		if _, err := m.call(ctx, to, msg.CopyStart{Op: msg.CopyActivate, Volume: next}); err != nil {
			return nil, err
		}
		switched = append(switched, fsm.EpochOf(v))
	}
	return switched, nil
}

// retire has a node set aside its outdated data of a volume, and delete any copy that is no longer being refreshed.
func (m *Mover) retire(ctx context.Context, volumeID, nodeID string) error {
	snap := m.cfg.Store.Snapshot()
	row, n := snap.VolumeCopies(volumeID), snap.Node(nodeID)
	v := snap.Volume(volumeID)
	if v == nil {
		v = &model.HostVolume{ID: volumeID, Name: volumeID, PluginID: model.VolumePlugin, Epoch: math.MaxUint64}
	}
	if n != nil && n.ID != v.NodeID && v.Managed() {
		start := msg.CopyStart{Op: msg.CopyRetire, Volume: v.MovedTo(n)}
		start.KeepCopy = row.Standby != nil && row.Standby.NodeID == n.ID
		start.Lossless = row.Move != nil && row.Move.Phase == model.MoveDone && row.Move.AsOf == 0 && row.Move.FromNodeName == n.Name
		result, err := m.call(ctx, n, start)
		if err != nil {
			return err
		}
		if result.SetAside != "" {
			m.cfg.Logger.Info("outdated data of a volume is set aside", "volume", v.Name, "node", n.Name, "path", result.SetAside)
		}
	}
	_, err := m.propose(ctx, &fsm.ForgetLeftover{VolumeID: volumeID, NodeID: nodeID, ModifyIndex: row.ModifyIndex})
	return err
}

// watched returns a context that ends when check returns an error, which is then its cause. A stream to a machine that
// has lost power would otherwise hang for a long time.
func watched(ctx context.Context, check func(context.Context) error) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for wake.Sleep(ctx, watchPause) {
			if err := check(ctx); err != nil {
				cancel(err)
			}
		}
	})
	return ctx, func() {
		cancel(nil)
		wg.Wait()
	}
}

// absent returns an error if a node is not ready.
func (m *Mover) absent(nodeID, name string) error {
	switch n := m.cfg.Store.Snapshot().Node(nodeID); {
	case n == nil:
		return fmt.Errorf("node %s is gone", name)
	case n.Status != model.NodeStatusReady:
		return fmt.Errorf("node %s is %s", name, n.Status)
	}
	return nil
}

// answers reports whether a node is ready and its agent responds.
func (m *Mover) answers(ctx context.Context, n *model.Node) bool {
	return n != nil && n.Status == model.NodeStatusReady && rpc.Answers(ctx, m.cfg.Node(n.ID))
}

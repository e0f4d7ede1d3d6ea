package mover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

const (
	// A move fails for good after maxAttempts. The pause after the first is firstRetry, and then doubles.
	maxAttempts = 6
	firstRetry  = time.Second
	// While the job runs, the volume's changes are copied in repeated passes, until one takes less than shortPass or there have
	// been maxLivePasses. The final pass, for which the job is stopped, then has little left to copy.
	shortPass     = 2 * time.Second
	maxLivePasses = 5
	// progressPause is the least time between two records of a move's progress.
	progressPause = 2 * time.Second
	// stopSlack is added to the time that a group may take to stop.
	stopSlack = 30 * time.Second
	// batchPause is how often a move looks whether the batch jobs that use its volumes have finished.
	batchPause = time.Second
)

// errEnded says that a move was cancelled, or has ended otherwise.
var errEnded = errors.New("the move has ended")

// final is an error after which a move is not tried again.
type final struct{ error }

// movingVolumes returns the volumes of a move that is under way.
func movingVolumes(snap *state.Snapshot, moveID string) (out []*model.HostVolume) {
	for row := range snap.AllVolumeCopies() {
		if v := snap.Volume(row.VolumeID); v != nil && row.Move.Active() && row.Move.ID == moveID {
			out = append(out, v)
		}
	}
	return out
}

// attempt is one try at a move.
type attempt struct {
	*Mover
	move    model.VolumeMove
	volumes []*model.HostVolume
	to      *model.Node
}

// runMove tries a move until it has ended or ctx ends.
func (m *Mover) runMove(ctx context.Context, id string) {
	for ctx.Err() == nil {
		snap := m.cfg.Store.Snapshot()
		volumes := movingVolumes(snap, id)
		if len(volumes) == 0 {
			return
		}
		a := &attempt{Mover: m, move: *snap.VolumeCopies(volumes[0].ID).Move, volumes: volumes}
		a.to = snap.Node(a.move.NodeID)
		err := a.run(ctx)
		if err == nil {
			m.cfg.Logger.Info("a volume has moved", "volume", volumes[0].Name, "from", a.move.FromNodeName, "to", a.move.NodeName)
			return
		}
		if ctx.Err() != nil || errors.Is(err, errEnded) {
			return
		}
		next := &fsm.AdvanceMove{ID: id, Phase: model.MoveCopying, Problem: problem(err), Failed: true}
		if errors.As(err, new(final)) || a.move.Attempts+1 >= maxAttempts {
			next.Phase = model.MoveFailed
		}
		m.cfg.Logger.Warn("a volume could not be moved, and stays where it is", "volume", volumes[0].Name, "to",
			a.move.NodeName, "error", err, "retrying", next.Phase != model.MoveFailed)
		if _, err := m.propose(ctx, next); err == nil && next.Phase == model.MoveFailed {
			return
		}
		wake.Sleep(ctx, retry.Jitter(retry.Delay(a.move.Attempts+1, firstRetry, maxBackoff)))
	}
}

func (a *attempt) run(ctx context.Context) (err error) {
	if err := a.check(ctx); err != nil {
		return err
	}
	ctx, stop := watched(ctx, a.check)
	defer stop()
	// Skip the preparation in later phases: a previous leader has already stopped the job, so it would only add downtime.
	if a.move.Phase == model.MoveCopying && a.move.AsOf == 0 {
		err = a.prepare(ctx)
	}
	if err == nil {
		err = a.finish(ctx)
	}
	return cause(ctx, err)
}

// check returns why the attempt cannot go on, or nil.
func (a *attempt) check(context.Context) error {
	snap, first := a.cfg.Store.Snapshot(), a.volumes[0]
	move := snap.VolumeCopies(first.ID).Move
	switch {
	case !move.Active() || move.ID != a.move.ID:
		return errEnded
	case a.move.Drain && !movesVolumes(snap.Node(first.NodeID)):
		return final{errors.New("the drain has ended")}
	case a.to == nil:
		return final{fmt.Errorf("node %s is gone", a.move.NodeName)}
	}
	if err := a.absent(first.NodeID, first.NodeName); err != nil {
		return err
	}
	return a.absent(a.to.ID, a.to.Name)
}

// prepare does the part of a volume move that is possible while the job is still running.
func (a *attempt) prepare(ctx context.Context) error {
	if err := a.awaitBatchJobs(ctx); err != nil {
		return err
	}
	release, err := acquire(ctx, a.whole, a.volumes)
	if err != nil {
		return err
	}
	defer release()
	if err := a.pullImages(ctx); err != nil {
		return err
	}
	for range maxLivePasses {
		began := time.Now()
		if err := a.livePass(ctx); err != nil {
			return err
		}
		if time.Since(began) < shortPass {
			break
		}
	}
	if err := a.awaitBatchJobs(ctx); err != nil {
		return err
	}
	return a.stillFits(ctx)
}

// pullImages has the new node pull the images of the instances that will start there.
func (a *attempt) pullImages(ctx context.Context) error {
	for _, alloc := range claimants(a.cfg.Store.Snapshot(), a.volumes) {
		g := alloc.Job.Group(alloc.TaskGroup)
		if g == nil || alloc.Terminal() {
			continue
		}
		for _, t := range g.Tasks {
			err := a.cfg.Pull(ctx, a.to.ID, alloc, t)
			if err == nil {
				continue
			}
			err = fmt.Errorf("task %q could not start: %w", t.Name, err)
			if model.CodeOf(err) == model.CodeInvalid {
				return final{err}
			}
			return err
		}
	}
	return nil
}

// livePass copies each volume once while it is in use, and records the progress.
func (a *attempt) livePass(ctx context.Context) error {
	var before msg.CopyProgress // totals for the volumes already copied in this round
	recorded := time.Now()
	for _, v := range a.volumes {
		result, err := a.pass(ctx, v, a.to, msg.CopyStart{Mode: msg.SendLive}, func(p msg.CopyProgress) {
			if time.Since(recorded) >= progressPause {
				recorded = time.Now()
				// Ignore the error: if this write fails, the next step of the move fails too and reports it.
				_, _ = a.propose(ctx, &fsm.AdvanceMove{ID: a.move.ID, Phase: model.MoveCopying, Copied: before.Done + p.Done, Size: before.Size + p.Size})
			}
		})
		if err != nil {
			return err
		}
		before.Done += result.Size
		before.Size += result.Size
	}
	return nil
}

// awaitBatchJobs waits until no batch job uses the volumes. Stopping one would throw its work away.
func (a *attempt) awaitBatchJobs(ctx context.Context) error {
	awaited := ""
	for {
		live := claimants(a.cfg.Store.Snapshot(), a.volumes)
		i := slices.IndexFunc(live, func(o *model.Allocation) bool {
			return o.Job != nil && o.Job.Type == model.JobTypeBatch && !o.Terminal()
		})
		if i < 0 {
			return nil
		}
		if awaited != live[i].JobID {
			awaited = live[i].JobID
			note := &fsm.AdvanceMove{ID: a.move.ID, Phase: model.MoveCopying, Problem: fmt.Sprintf("waits until the batch job %q has finished", awaited)}
			if _, err := a.propose(ctx, note); err != nil {
				return err
			}
		}
		if !wake.Sleep(ctx, batchPause) {
			return ctx.Err()
		}
	}
}

// stillFits checks once more, before the job is stopped, that it will be able to start on the new node.
func (a *attempt) stillFits(ctx context.Context) error {
	basis, err := a.cfg.Basis(ctx)
	if err != nil {
		return err
	}
	v, to := basis.Snapshot.Volume(a.volumes[0].ID), basis.Node(a.to.ID)
	if v == nil || to == nil {
		return errEnded
	}
	set := copies.Together(basis.Snapshot, v)
	for _, other := range set.Volumes {
		if !slices.ContainsFunc(a.volumes, func(v *model.HostVolume) bool { return v.ID == other.ID }) {
			return final{fmt.Errorf("a job has begun to use volume %q too: begin the move again", other.Name)}
		}
	}
	if why := lateWriter(claimants(basis.Snapshot, set.Volumes)); why != "" {
		return final{errors.New(why)}
	}
	if why := cmp.Or(set.Obstacle, a.refusal(basis, set, to)); why != "" {
		return final{fmt.Errorf("node %s can no longer take it: %s", to.Name, why)}
	}
	return nil
}

// finish stops the job, copies the remaining changes, and switches the volumes over to the new node.
func (a *attempt) finish(ctx context.Context) error {
	ctx, stop := watched(ctx, func(ctx context.Context) error {
		if !a.answers(ctx, a.to) {
			return fmt.Errorf("node %s does not answer", a.to.Name)
		}
		return nil
	})
	defer stop()
	stoppedAt, err := a.suspend(ctx)
	if err != nil {
		return cause(ctx, err)
	}
	if err := a.lastPass(ctx); err != nil {
		return cause(ctx, err)
	}
	switched, err := a.activate(ctx, a.volumes, a.to)
	if err != nil {
		return cause(ctx, err)
	}
	// Use a detached context: switching the volumes ends the move, which cancels ctx.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopSlack)
	defer cancel()
	_, err = a.propose(ctx, &fsm.SwitchVolumes{Volumes: switched, NodeID: a.to.ID, MoveID: a.move.ID, StoppedAt: stoppedAt})
	return err
}

// lastPass copies the remaining changes, once the job is stopped. It copies nothing if the move is a failover to a standby copy.
func (a *attempt) lastPass(ctx context.Context) error {
	if a.move.AsOf != 0 {
		return nil
	}
	_, err := a.passTogether(ctx, a.volumes, a.to, msg.SendStopped)
	return err
}

// suspend closes the volumes to their jobs, and returns once their node has confirmed that nothing writes to them.
func (a *attempt) suspend(ctx context.Context) (stoppedAt int64, err error) {
	index, err := a.beginStop(ctx)
	if err != nil {
		return 0, err
	}
	snap := a.cfg.Store.Snapshot()
	volumes := movingVolumes(snap, a.move.ID)
	if len(volumes) == 0 {
		return 0, errEnded
	}
	first, live := volumes[0], claimants(snap, volumes)
	patience := stopSlack
	for _, alloc := range live {
		if g := alloc.Job.Group(alloc.TaskGroup); g != nil {
			patience = max(patience, g.EndWithin()+stopSlack)
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, patience, fmt.Errorf("the tasks have not stopped within %v", patience))
	defer cancel()
	ids := seq.Map(live, func(alloc *model.Allocation) string { return alloc.ID })
	if _, err := msg.ClientSuspension.Call(ctx, a.cfg.Node(first.NodeID),
		&msg.SuspensionRequest{NodeID: first.NodeID, AllocIDs: ids, Index: index}); err != nil {
		return 0, onNode(first.NodeName, cause(ctx, err))
	}
	return snap.VolumeCopies(first.ID).Move.StoppedAt, nil
}

package lost

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// beginPatience is how long a promotion or a restore may fail to begin for a passing cause, such as an election.
	beginPatience = time.Minute
	// takeoverPatience is how long a replica may take to take over.
	takeoverPatience = 3 * time.Minute
	// mostOutcomes keeps the report within what an operation's log holds. The plan has named all volumes.
	mostOutcomes = 140
)

// remove comes first, because the volumes of a node that may return are not given to others at once.
func (h *Handlers) remove(ctx context.Context, run *operations.Run, p *loss.Plan) error {
	if err := h.checkStillGone(run.Snapshot(), p); err != nil {
		return err
	}
	if p.Server && h.cfg.Secured() {
		if _, err := h.cfg.Writer.Propose(ctx, "", &fsm.RevokeAgent{ID: p.NodeID, Server: p.NodeName}); err != nil {
			return operations.Wait("revoking the server: %v", err)
		}
	}
	h.cfg.Dismiss(p.NodeID)
	if h.isServer(p.NodeID) {
		if err := h.cfg.Raft.RemoveServer(ctx, p.NodeID); err != nil {
			return operations.Wait("removing the server: %v", err)
		}
	}
	if run.Snapshot().Node(p.NodeID) != nil {
		if _, err := msg.NodePurge.Call(ctx, h.cfg.Caller, &msg.NodeWriteRequest{NodeID: p.NodeID}); err != nil {
			return err
		}
	}
	return run.Say(ctx, "%s is removed from the cluster.", p.NodeName)
}

// remains reports whether the lost node still has some of the volumes. For a database with a replica, only the primary's counts.
func remains(snap *state.Snapshot, p *loss.Plan, d loss.Data) bool {
	return slices.ContainsFunc(d.Volumes, func(named loss.Volume) bool {
		v := snap.Volume(named.ID)
		return v != nil && v.NodeID == p.NodeID && !snap.IsSpare(v)
	})
}

// begin starts all promotions and restores, so that they run side by side. One that fails does not hold up the others.
func (h *Handlers) begin(ctx context.Context, run *operations.Run, p *loss.Plan) (waiting error) {
	for i, d := range p.Data {
		if d.Problem != "" || isAutomatic(d) || !remains(run.Snapshot(), p, d) {
			continue
		}
		switch err := h.bringBack(ctx, run, p, d); {
		case err == nil:
		case ctx.Err() != nil:
			return ctx.Err()
		case model.CodeOf(err) == model.CodeUnavailable && time.Since(run.Began) < beginPatience:
			waiting = operations.Wait("%s: %v", volumeNames(d), err)
		default:
			p.Data[i].Problem = err.Error()
			if err := run.Save(ctx, p); err != nil {
				return err
			}
		}
	}
	return waiting
}

func (h *Handlers) bringBack(ctx context.Context, run *operations.Run, p *loss.Plan, d loss.Data) (err error) {
	snap, options := run.Snapshot(), msg.WriteOptions{Namespace: d.Namespace}
	if err := h.checkStillGone(snap, p); err != nil { // it has newer data
		return fmt.Errorf("%s has come back, and keeps it", p.NodeName)
	}
	switch d.Source {
	case loss.Replica:
		_, err = msg.DatabaseSwitch.Call(ctx, h.cfg.Caller, &msg.SwitchRequest{WriteOptions: options, Name: d.Jobs[0], Switch: apps.Switch{Force: true}})
	case loss.Standby:
		_, err = h.promote(ctx, d, false)
	case loss.Backup:
		_, err = h.restore(ctx, snap, d, false)
	case loss.Empty, loss.Peers:
		for _, v := range seq.Select(d.Volumes, func(v loss.Volume) bool { return snap.Volume(v.ID) != nil }) {
			if _, err := msg.VolumeDelete.Call(ctx, h.cfg.Caller, &msg.VolumeDeleteRequest{WriteOptions: options, ID: v.ID, Force: true}); err != nil {
				return err
			}
		}
	}
	return err
}

// childOf returns the operation that brings some data back, or nil. It is found by what it holds, because a leader may be lost
// between starting it and noting that.
func childOf(run *operations.Run, d loss.Data) (newest *operation.Operation) {
	hold := operation.HoldVolume(d.Volumes[0].ID)
	if d.Source == loss.Replica {
		hold = operation.HoldJob(d.Jobs[0])
	}
	for op := range run.Snapshot().OperationsIn(d.Namespace) {
		if op.CreateIndex > run.CreateIndex && slices.Contains(op.Holds, hold) {
			newest = op
		}
	}
	return newest
}

// awaitData waits until the data is in place. The operations that bring it go on until their services serve.
func awaitData(ctx context.Context, run *operations.Run, p *loss.Plan) error {
	return awaitChildren(ctx, run, p, func(child *operation.Operation) bool { return child.Final })
}

// awaitChildren waits until the operations that bring the data back have ended, or are far enough. It records their problems.
func awaitChildren(ctx context.Context, run *operations.Run, p *loss.Plan, isFarEnough func(*operation.Operation) bool) (waiting error) {
	run.Watch(time.Time{})
	for i, d := range p.Data {
		switch child := childOf(run, d); {
		case d.Problem != "", child != nil && child.Status == operation.Running && isFarEnough(child):
			continue
		case child != nil && child.Status.Active():
			waiting = operations.Wait("%s: %s", child.Name(), child.Progress)
			continue
		case child != nil && child.Status != operation.Done && !operations.HasMissedGoal(child):
			p.Data[i].Problem = child.Name() + " has ended: " + child.Failure
		case !remains(run.Snapshot(), p, d), isAutomatic(d) && isStopped(run.Snapshot(), d):
			continue
		case time.Since(run.Began) < takeoverPatience:
			waiting = operations.Wait("waiting for the replica of %s to take over", volumeNames(d))
			continue
		default:
			p.Data[i].Problem = "its replica has not taken over: see steppe db list"
		}
		if err := run.Save(ctx, p); err != nil {
			return err
		}
	}
	return waiting
}

// isStopped reports whether the job of a database is. Its replica then takes over when it is started.
func isStopped(snap *state.Snapshot, d loss.Data) bool {
	job := snap.Job(d.Namespace, d.Jobs[0])
	return job != nil && job.Stop
}

// servicesServe is the goal that the services which have got their data serve.
func servicesServe(run *operations.Run, p *loss.Plan) verdict.Goal {
	snap, goal := run.Snapshot(), run.Starts()
	goal.Since = goal.Asked // their instances are new
	blocked := map[model.NamespacedID]bool{}
	for _, d := range seq.Select(p.Data, func(d loss.Data) bool { return d.Problem != "" }) {
		for _, id := range d.Jobs {
			blocked[model.NamespacedID{Namespace: d.Namespace, ID: id}] = true
		}
	}
	for _, d := range p.Data {
		for _, id := range d.Jobs {
			key := model.NamespacedID{Namespace: d.Namespace, ID: id}
			if !blocked[key] && !verdict.IsDisposable(snap.Namespace(d.Namespace)) {
				seq.AddOnce(&goal.Jobs, key)
			}
		}
	}
	return goal
}

// awaitApps waits until each service serves or has failed to. The report names those.
func awaitApps(ctx context.Context, run *operations.Run, p *loss.Plan) error {
	if err := awaitChildren(ctx, run, p, func(*operation.Operation) bool { return false }); err != nil {
		return err
	}
	for _, progress := range servicesServe(run, p).OfEach(run.Snapshot(), time.Now()) {
		if !progress.Reached() && !progress.Failed {
			return run.Pending(progress)
		}
	}
	return run.AwaitNodes(ctx)
}

// gravity puts the worst outcomes first.
func gravity(d loss.Data) int {
	switch {
	case d.Problem != "" || d.Source == loss.Empty:
		return 2
	case isAutomatic(d) || d.Source == loss.Peers:
		return 0
	}
	return 1
}

// report says what was lost, and fails if anything is left to do.
func (h *Handlers) report(ctx context.Context, run *operations.Run, p *loss.Plan) error {
	snap := run.Snapshot()
	var lines, left []string
	for _, d := range slices.SortedStableFunc(slices.Values(p.Data), func(a, b loss.Data) int { return gravity(b) - gravity(a) }) {
		lines = append(lines, outcome(snap, p, d))
		if child := childOf(run, d); child != nil {
			lines = append(lines, seq.Select(child.Log, func(line string) bool { return strings.HasPrefix(line, "Warning: ") })...)
		}
		if d.Problem != "" {
			left = append(left, volumeNames(d))
		}
	}
	stuck, others, goal := 0, slices.Concat(perNode(p), attachments(snap, p)), servicesServe(run, p)
	for i, progress := range goal.OfEach(snap, time.Now()) {
		if !progress.Reached() {
			id := goal.Jobs[i]
			stuck++
			others = append(others, fmt.Sprintf("%s has its data, but does not run: %s", hint.Qualified(id.Namespace, id.ID), progress.Finding))
		}
	}
	for _, line := range slices.Concat(seq.Abridge(lines, mostOutcomes), seq.Abridge(others, mostOutcomes/4), h.seatAdvice(p)) {
		if err := run.Say(ctx, "%s", line); err != nil {
			return err
		}
	}
	switch {
	case len(left) > 0:
		return fmt.Errorf("some data is not back: %s. Remove the causes, and run steppe node lost %s again",
			strings.Join(seq.Abridge(left, 5), "; "), p.NodeName)
	case stuck > 0:
		return fmt.Errorf("the data is back, but %d of its jobs do not run", stuck)
	}
	return nil
}

package replicas

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
	"github.com/steppe-project/steppe/model/verdict"
)

const kindSwitch = "db switch"

// switching is the data of the operation.
type switching struct {
	// From is the primary's volume at its start.
	From   string
	Forced bool
	// Asked is set once the record has said that a switch is wanted.
	Asked bool
}

func (k *Keeper) switchKind() operations.Kind {
	const limit = 10 * time.Minute
	return operations.Kind{Name: kindSwitch, Needs: msg.DatabaseSwitch.Needs, Goal: operations.SubjectServes, Steps: []operations.Step{
		{Name: "switch", Run: operations.Decoded(k.awaitSwitch), Final: true, Limit: limit},
		{Name: "follow", Run: operations.Decoded(awaitReplica), Limit: limit},
	}}
}

func (k *Keeper) startSwitch(ctx context.Context, r *msg.SwitchRequest) (*msg.OperationResponse, error) {
	if _, err := k.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap, namespace := k.cfg.Store.Snapshot(), r.RequestNamespace()
	if first := operations.StartedBy(snap, r.RequestID); first != nil {
		return &msg.OperationResponse{Operation: first}, nil
	}
	job, p := snap.Job(namespace, r.Name), snap.Pair(namespace, r.Name)
	switch {
	case job == nil || !verdict.IsDatabase(job):
		return nil, model.Errorf(model.CodeNotFound, "no database is named %.100q: see steppe db list", r.Name)
	case snap.SchedulerConfig().RestoreHold:
		return nil, model.Errorf(model.CodeConflict, "the cluster is on hold after a restore, and makes replicas only after steppe backup resume")
	case p == nil || !apps.Replicated(job):
		return nil, model.Errorf(model.CodeConflict, "%s has no replica: steppe set -replica %s", r.Name, hint.InNamespace(namespace, r.Name))
	case job.Stop:
		return nil, model.Errorf(model.CodeConflict, "%s is stopped", r.Name)
	}
	start := operations.Request{
		Kind: kindSwitch, Namespace: namespace, Subject: r.Name, RequestID: r.RequestID, Holds: []string{operation.HoldJob(r.Name)},
		Data: switching{From: p.Primary.VolumeID, Forced: p.Mode != replica.InSync},
	}
	if p.Mode != replica.InSync {
		next, err := k.force(ctx, snap, p, r.Switch.Force)
		if err != nil {
			return nil, err
		}
		start.With = operations.With(&fsm.PutPair{Pair: *next})
		start.Replaces = func(*operation.Operation) bool { return true } // they wait for a primary that is gone
	} else if !r.Switch.Force && !r.Switch.AcceptLoss {
		if err := CheckLoss(ctx, k.cfg.Caller, namespace, r.Name, "-yes"); err != nil {
			return nil, err
		}
	}
	op, err := k.cfg.Driver.Start(ctx, start)
	return &msg.OperationResponse{Operation: op}, err
}

// force returns the record with the newest other copy as the primary, although that may lack commits, or refuses that.
func (k *Keeper) force(ctx context.Context, snap *state.Snapshot, p *replica.Pair, agreed bool) (*replica.Pair, error) {
	f, chosen := k.facts(p), Fallback(snap, p)
	since := time.Unix(0, p.Since).UTC().Format("2006-01-02 15:04:05 UTC")
	switch {
	case f == nil:
		return nil, model.Errorf(model.CodeUnavailable, "the leader has not heard from the servers of %s yet", p.Name)
	case f.Primary.State == failover.Primary && f.Primary.Health != failover.CannotWrite:
		return nil, model.Errorf(model.CodeConflict, "the replica of %s is not in sync, and its primary serves: wait, and see steppe db list", p.Name)
	case !chosen.Exists():
		return nil, model.Errorf(model.CodeConflict, "%s has no other copy on any machine. "+
			"To restore its backup on another node: steppe job restore %s", p.Name, hint.InNamespace(p.Namespace, "-node NODE "+p.Name))
	case Unreachable(snap, chosen) != "":
		return nil, model.Errorf(model.CodeConflict, "%s cannot switch, because %s", p.Name, Unreachable(snap, chosen))
	}
	t := replica.Takeover{
		At: k.cfg.Now().UnixNano(), From: f.Primary.Node, To: snap.Node(chosen.MachineID).Name,
		Cause: "an operator forced it, and commits since " + since + " may be lost", LostSince: p.Since,
	}
	if !agreed {
		return nil, model.Errorf(model.CodeConflict, "the copy of %s on node %s may lack the commits since %s. "+
			"If node %s is gone for good and switched off, give -force", p.Name, t.To, since, t.From)
	}
	return p.FallenBackTo(chosen.Member, t), msg.VolumeDelete.Needs.Check(rpc.PrincipalOf(ctx), p.Namespace)
}

// Fallback returns the copy that a forced switch makes the primary: the newest on a machine of the cluster.
func Fallback(snap *state.Snapshot, p *replica.Pair) verdict.Copy {
	primary := &model.HostVolume{ID: p.Primary.VolumeID} // the volume may have been deleted
	return verdict.SurvivingReplica(snap, primary, func(machineID string) bool { return snap.Node(machineID) != nil })
}

// Unreachable says why a fallback cannot be used now, or returns "".
func Unreachable(snap *state.Snapshot, c verdict.Copy) string {
	n := snap.Node(c.MachineID)
	if n.Status == model.NodeStatusReady {
		return ""
	}
	return fmt.Sprintf("its newest copy is on node %s, which is down too. Start that, or give it up with steppe node lost %[1]s", n.Name)
}

var errDissolved = errors.New("the database has no replica any more")

func (k *Keeper) awaitSwitch(ctx context.Context, run *operations.Run, s *switching) error {
	switch p := run.Snapshot().Pair(run.Namespace, run.Subject); {
	case p == nil:
		return errDissolved
	case p.Primary.VolumeID != s.From && p.Takeover != nil && !p.Promoting:
		return run.Say(ctx, "The primary of %s is on node %s.", p.Name, p.Takeover.To)
	case p.Primary.VolumeID != s.From:
		return operations.Wait("the replica is being promoted")
	case p.Mode != replica.InSync:
		return errors.New("the primary stays, because the replica is no longer in sync: see steppe db list")
	case !p.Switching && s.Asked:
		return errors.New("the primary stays, because its replica could not take over: see steppe db list")
	case !p.Switching:
		next := *p
		next.Switching = true
		if _, err := k.writer.Propose(ctx, "", &fsm.PutPair{Pair: next}); err != nil {
			return operations.Wait("%v", err)
		}
		s.Asked = true
		if err := run.Save(ctx, s); err != nil {
			return err
		}
	}
	return operations.Wait("the primary shuts down")
}

// awaitReplica waits until the former primary follows. After a forced switch a new replica is made, which may take long.
func awaitReplica(ctx context.Context, run *operations.Run, s *switching) error {
	snap := run.Snapshot()
	switch p, a := snap.Pair(run.Namespace, run.Subject), snap.DatabaseServer(run.Namespace, run.Subject); {
	case p == nil:
		return errDissolved
	case p.CanTakeOver() && (a == nil || !verdict.Reported(a).Reaches(verdict.Passing)): // it may have restarted meanwhile
		return operations.Wait("waiting for the primary to pass its health check")
	case p.CanTakeOver():
		return run.Say(ctx, "Its replica is in sync.")
	case s.Forced || p.Replica.VolumeID != s.From:
		return run.Say(ctx, "It has one copy until a new replica is in sync: see steppe db list.")
	}
	return operations.Wait("the former primary becomes the replica")
}

package replicas

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/reboot"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

const (
	// stepPause is the longest time between two steps. A member's report starts one earlier.
	stepPause = 250 * time.Millisecond
	// searchPause lies between two searches for a replica's node, and two attempts at deleting a former member's volume.
	searchPause = 2 * time.Second
	writeLimit  = 10 * time.Second
)

// tender looks after one pair.
type tender struct {
	*Keeper
	id   model.NamespacedID
	loop failover.Loop
	// members has the connection to each member, by its volume's ID.
	members map[string]*member
	news    chan struct{}
	running sync.WaitGroup

	searched time.Time
	unplaced string
	// facts are those of the last step, for other goroutines.
	facts atomic.Pointer[failover.Facts]
}

func newTender(k *Keeper, id model.NamespacedID) *tender {
	return &tender{Keeper: k, id: id, members: map[string]*member{}, news: make(chan struct{}, 1)}
}

// run returns when the database has no record and needs none, or the term ends.
func (t *tender) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer t.running.Wait()
	defer cancel()
	t.running.Go(func() { wake.Every(ctx, searchPause, func() { t.tidy(ctx) }) })
	changes := t.cfg.Store.Watch(state.TopicTable(state.TablePairs), state.TopicJobAllocs(t.id.Namespace, t.id.ID))
	defer changes.Close()
	tick := time.NewTicker(stepPause)
	defer tick.Stop()
	for t.step(ctx) {
		select {
		case <-ctx.Done():
			return
		case <-changes.C():
		case <-t.news:
		case <-tick.C:
		}
	}
}

// step decides once, and reports whether there is more to do.
func (t *tender) step(ctx context.Context) bool {
	snap := t.cfg.Store.Snapshot()
	job, p := snap.Job(t.id.Namespace, t.id.ID), snap.Pair(t.id.Namespace, t.id.ID)
	volumes := snap.VolumesNamed(t.id.Namespace, t.id.ID+apps.DataSuffix)
	switch {
	case p == nil && (!apps.Replicated(job) || len(volumes) == 0):
		return false
	case snap.SchedulerConfig().RestoreHold:
		return true
	case p == nil:
		if len(volumes) == 1 { // of several, nobody can tell which has the data
			t.write(ctx, &fsm.PutPair{Pair: replica.Pair{
				Namespace: t.id.Namespace, Name: t.id.ID, Primary: replica.Member{VolumeID: volumes[0].ID}, Mode: replica.Alone,
			}})
		}
		return true
	}
	facts := t.gather(ctx, snap, job, p)
	t.facts.Store(facts)
	d := t.loop.Step(time.Now(), p, facts)
	switch {
	case d.Next != nil:
		t.change(ctx, p, d.Next)
	case !facts.Wanted && len(p.Retired) == 0 && !t.runsMember(snap):
		t.write(ctx, &fsm.DeletePair{Namespace: p.Namespace, Name: p.Name, ModifyIndex: p.ModifyIndex})
	default:
		primary := t.members[p.Primary.VolumeID]
		primary.give(ctx, d.Primary, nil)
		t.members[p.Replica.VolumeID].give(ctx, d.Replica, primary)
		if d.Place && time.Since(t.searched) >= searchPause {
			t.searched, t.unplaced = time.Now(), t.place(ctx, snap, p)
		}
	}
	return true
}

func (t *tender) runsMember(snap *state.Snapshot) bool {
	return seq.Any(snap.AllocsByJob(t.id.Namespace, t.id.ID), func(a *model.Allocation) bool { return !a.Terminal() && apps.Replicated(a.Job) })
}

func (t *tender) gather(ctx context.Context, snap *state.Snapshot, job *model.Job, p *replica.Pair) *failover.Facts {
	for id, m := range t.members {
		if id != p.Primary.VolumeID && id != p.Replica.VolumeID {
			m.close()
			delete(t.members, id)
		}
	}
	f := &failover.Facts{
		Primary: t.side(ctx, snap, p.Primary.VolumeID), Replica: t.side(ctx, snap, p.Replica.VolumeID),
		Wanted: apps.Replicated(job), Stopped: job == nil || job.Stop, Unplaced: t.unplaced,
		Rebooting: seq.Any(snap.OperationsIn(""), func(o *operation.Operation) bool { return o.Status.Active() && o.Kind == reboot.Kind }),
	}
	if row := snap.BackupVolume(p.Primary.VolumeID); row != nil {
		f.Restoring = row.Restore.Pending()
	}
	if m := t.members[p.Primary.VolumeID]; m != nil {
		f.Joined = m.joined.Load()
	}
	others := seq.Select(snap.VolumesNamed(p.Namespace, p.Name+apps.DataSuffix), func(v *model.HostVolume) bool {
		return v.ID != p.Primary.VolumeID && v.ID != p.Replica.VolumeID
	})
	if len(others) == 1 {
		f.Successor = others[0].ID
	}
	return f
}

// side describes the member on a volume, and keeps the connection to its container.
func (t *tender) side(ctx context.Context, snap *state.Snapshot, volumeID string) (s failover.Side) {
	v := snap.Volume(volumeID)
	if v == nil {
		return failover.Side{Deleted: volumeID != ""}
	}
	n := snap.Node(v.NodeID)
	s.Node, s.Lost = v.NodeName, n == nil || n.Status == model.NodeStatusDown || n.Status == model.NodeStatusDisconnected
	s.Removed, s.Draining = n == nil, n != nil && n.DrainStrategy != nil
	a := instanceOn(snap, v, t.id.ID)
	m := t.members[volumeID]
	if m != nil && (a == nil || m.alloc.ID != a.ID) {
		m.close()
		delete(t.members, volumeID)
		m = nil
	}
	if a == nil {
		return s
	}
	if m == nil {
		m = connect(ctx, t, a, v)
		t.members[volumeID] = m
	}
	s.Report, s.Refusal = m.last()
	s.Stopping, s.Restart = a.ServerTerminal(), lastRestart(a.TaskStates[apps.MainTask(a.Job.TaskGroups[0]).Name])
	s.Unhealthy = verdict.HasCriticalService(a)
	return s
}

// lastRestart returns when a task, which may be nil, was last told to restart, other than for a failing health check.
func lastRestart(task *model.TaskState) (at int64) {
	for e := range exits.Of(task) {
		if e.Kind == exits.Requested && e.Type == model.EventRestartSignal {
			at = e.Time
		}
	}
	return at
}

// instanceOn returns the member that has a volume, or nil. A successor waits until the one before it has ended.
func instanceOn(snap *state.Snapshot, v *model.HostVolume, jobID string) *model.Allocation {
	all := slices.Collect(seq.Filter(snap.Claimants(v), func(a *model.Allocation) bool {
		return a.JobID == jobID && apps.Replicated(a.Job) && !(a.ServerTerminal() && a.ClientStatus == model.ClientUnknown)
	}))
	if len(all) == 0 {
		return nil
	}
	return slices.MinFunc(all, func(a, b *model.Allocation) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
}

// change writes a record's next version.
func (t *tender) change(ctx context.Context, now, next *replica.Pair) {
	promoted := next.Takeover != now.Takeover
	if promoted {
		next.Takeover.At = t.cfg.Now().UnixNano() // the loop has the machine's clock, which does not jump
	}
	if !t.write(ctx, &fsm.PutPair{Pair: *next}) {
		return
	}
	log := t.cfg.Logger.With("database", t.id.ID, "namespace", t.id.Namespace)
	if promoted {
		log.Info("a database's replica takes over", "from", next.Takeover.From, "to", next.Takeover.To, "cause", cmp.Or(next.Takeover.Cause, "planned"))
	} else if next.Mode != now.Mode {
		log.Info("a database's replication has changed", "mode", next.Mode)
	}
}

// write reports whether a command has succeeded. After a failure, the next step decides anew.
func (t *tender) write(ctx context.Context, body fsm.Body) bool {
	err := t.propose(ctx, body)
	if err != nil {
		t.cfg.Logger.Debug("cannot record the state of a database's replica", "database", t.id.ID, "namespace", t.id.Namespace, "error", err)
		wake.Sleep(ctx, stepPause)
	}
	return err == nil
}

func (t *tender) propose(ctx context.Context, body fsm.Body) error {
	ctx, cancel := context.WithTimeout(ctx, writeLimit)
	defer cancel()
	_, err := t.writer.Propose(ctx, "", body)
	return err
}

// place makes a volume for a new replica, or says why it cannot.
func (t *tender) place(ctx context.Context, snap *state.Snapshot, p *replica.Pair) (why string) {
	n, why, err := t.cfg.Place(ctx, snap.Volume(p.Primary.VolumeID))
	if n != nil {
		err = t.propose(ctx, &fsm.AddReplica{Pair: *p.WithReplica(proposal.RandomID()), NodeID: n.ID})
	}
	if err != nil && !retry.Transient(err) {
		why = err.Error()
	}
	if why == "" {
		return ""
	}
	return alert.Line("no replica can be made: "+why, alert.MaxText)
}

// tidy deletes the volumes of former members, once their nodes have stopped using them. One that could still be needed stays until a
// replica is in sync.
func (t *tender) tidy(ctx context.Context) {
	snap := t.cfg.Store.Snapshot()
	p := snap.Pair(t.id.Namespace, t.id.ID)
	if p == nil || p.Mode == replica.Joining || snap.SchedulerConfig().RestoreHold { // a new version would make it join again
		return
	}
	next := *p
	next.Retired = seq.Select(p.Retired, func(r replica.Retired) bool { return snap.Volume(r.VolumeID) != nil })
	if len(next.Retired) < len(p.Retired) {
		t.write(ctx, &fsm.PutPair{Pair: next})
	}
	for _, r := range next.Retired {
		v := snap.Volume(r.VolumeID)
		n := snap.Node(v.NodeID)
		isSuperseded := p.Mode == replica.InSync || !apps.Replicated(snap.Job(p.Namespace, p.Name))
		isUseless := r.Keep && (r.Data == "" || n == nil)
		isBusy := n != nil && n.Status != model.NodeStatusReady || len(slices.Collect(snap.Claimants(v))) > 0
		if isBusy || !isSuperseded && !isUseless {
			continue
		}
		keep := r.Keep && n != nil
		request := &msg.VolumeDeleteRequest{WriteOptions: msg.WriteOptions{Namespace: v.Namespace}, ID: v.ID, Force: true, Trash: keep, Forever: !keep}
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		if _, err := msg.VolumeDelete.Call(limited, t.cfg.Caller, request); err != nil {
			t.cfg.Logger.Debug("cannot delete the volume of a database's former member yet", "volume", v.Name, "error", err)
		}
		cancel()
	}
}

package fsm

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/replica"
)

// DescReplicaRetired is the stop reason of an instance whose volume no longer belongs to its database.
const DescReplicaRetired = "its copy of the database is no longer used"

// PutPair writes the record of a database with a replica. It fails with conflict unless ModifyIndex is that of the present record,
// or 0 for the first. No value.
type PutPair struct{ Pair replica.Pair }

func (c *PutPair) apart() string { return "pair " + replica.Key(c.Pair.Namespace, c.Pair.Name) }

func (c *PutPair) apply(x *tx) (result, error) {
	next, now := c.Pair, x.Pair(c.Pair.Namespace, c.Pair.Name)
	if now == nil && next.ModifyIndex != 0 || now != nil && now.ModifyIndex != next.ModifyIndex {
		return nil, changedMeanwhile("the replica of " + next.Name)
	}
	if (now == nil || next.Replica.VolumeID != "") && !apps.Replicated(x.Job(next.Namespace, next.Name)) {
		return nil, model.Errorf(model.CodeConflict, "%s is not to have a replica", next.Name)
	}
	x.putPair(next)
	return nil, nil
}

// AddReplica is PutPair for a record whose replica is a new volume on a node. It creates that volume. No value.
type AddReplica struct {
	Pair   replica.Pair
	NodeID string
}

func (c *AddReplica) apart() string { return (&PutPair{Pair: c.Pair}).apart() }

func (c *AddReplica) apply(x *tx) (result, error) {
	primary, n := x.Volume(c.Pair.Primary.VolumeID), x.Node(c.NodeID)
	if primary == nil || n == nil || x.Volume(c.Pair.Replica.VolumeID) != nil {
		return nil, model.Errorf(model.CodeConflict, "a replica needs a primary, a node and a new volume")
	}
	if _, err := (&PutPair{Pair: c.Pair}).apply(x); err != nil { // first, because the earlier replica may be on the same node
		return nil, err
	}
	v := model.HostVolume{
		ID: c.Pair.Replica.VolumeID, Namespace: primary.Namespace, Name: primary.Name, PluginID: model.VolumePlugin, State: model.VolumeReady,
		SizeMB: primary.SizeMB, Policy: primary.Policy, Constraints: primary.Constraints,
	}.MovedTo(n)
	v.OnFirstUse = true
	if _, err := (&PutVolume{Volume: v}).apply(x); err != nil {
		return nil, err
	}
	x.evaluatePair(&c.Pair)
	return nil, nil
}

// DeletePair removes the record of a database that has no replica any more. It does nothing if that has changed. No value.
type DeletePair struct {
	Namespace, Name string
	ModifyIndex     uint64
}

func (c *DeletePair) apply(x *tx) (result, error) {
	if now := x.Pair(c.Namespace, c.Name); now != nil && now.ModifyIndex == c.ModifyIndex {
		x.Delete(now)
	}
	return nil, nil
}

// putPair stores a record, with the effects of its change.
func (x *tx) putPair(next replica.Pair) {
	now := x.Pair(next.Namespace, next.Name)
	if now == nil || (now.Mode == replica.InSync) != (next.Mode == replica.InSync) {
		next.Since = x.time
	}
	if len(next.Retired) == 0 {
		next.Retired = nil // as after a snapshot's restore, or the state hashes differ
	}
	if !x.follows(pairsKeepFallbacks) {
		next = *next.WithoutFallbacks()
	}
	if now != nil && now.IsRetired(next.Primary.VolumeID) {
		x.reinstateVolume(next.Primary.VolumeID, now)
	}
	for _, r := range next.Retired {
		if v := x.Volume(r.VolumeID); v != nil && v.Name == next.Name+apps.DataSuffix {
			x.retireVolume(*v)
			x.evaluatePair(&next)
		}
	}
	next.ModifyIndex = x.index
	x.Put(&next)
}

// retireVolume gives a volume another name, so that no instance of its database gets it again, and stops the one that has it.
func (x *tx) retireVolume(v model.HostVolume) {
	users := slices.Collect(x.Claimants(&v))
	v.Name = fmt.Sprintf("%s-former-%d", v.Name, x.index)
	v.Policy = &model.VolumePolicy{Backup: new(false)}
	x.putVolume(v)
	for _, a := range users {
		next := *a
		next.Volumes = seq.Map(a.Volumes, func(c *model.VolumeClaim) *model.VolumeClaim {
			if c.ID == v.ID {
				c = new(*c)
				c.Name = v.Name
			}
			return c
		})
		if !a.ServerTerminal() {
			next.DesiredStatus, next.DesiredDescription = model.DesiredStop, DescReplicaRetired
			next.DesiredTransition.NoShutdownDelay = new(true)
		}
		x.touch(&next)
		x.Put(&next)
	}
}

// reinstateVolume undoes retireVolume, with the settings of the primary whose place the volume takes.
func (x *tx) reinstateVolume(id string, p *replica.Pair) {
	if x.Volume(id) == nil {
		return
	}
	v := *x.Volume(id)
	v.Name, v.Policy = p.Name+apps.DataSuffix, nil
	if primary := x.Volume(p.Primary.VolumeID); primary != nil {
		v.Policy = primary.Policy
	}
	x.putVolume(v)
	x.evaluatePair(p)
}

func (x *tx) evaluatePair(p *replica.Pair) {
	job := x.Job(p.Namespace, p.Name)
	if job == nil {
		return
	}
	x.putEval(&model.Evaluation{
		ID: claims.DerivedID(fmt.Sprintf("replica/%d/%s", x.index, p.Namespace), p.Name), Namespace: p.Namespace, JobID: p.Name,
		Type: job.Type, Priority: job.Priority, JobModifyIndex: job.JobModifyIndex, TriggeredBy: TriggerVolumeMove, Status: model.EvalPending,
	})
}

// dissolvePairs retires the replica of each database whose job is deleted or no longer asks for one. It runs after every command,
// because such a job's server does not wait for the replica, which must then never count as in sync again.
func (x *tx) dissolvePairs(changes []state.Change) {
	if !slices.ContainsFunc(changes, func(c state.Change) bool { return c.Table == state.TableJobs || c.Table == state.TablePairs }) {
		return
	}
	for _, p := range slices.Collect(x.Pairs()) {
		if p.Replica.VolumeID != "" && !apps.Replicated(x.Job(p.Namespace, p.Name)) {
			x.putPair(*p.WithoutReplica(p.Promoting))
		}
	}
}

// forgetReplicas leaves each database with its primary's volume alone, in a cluster that is restored from a backup.
func (x *tx) forgetReplicas() {
	deleteAll(x.Txn, seq.Filter(x.Volumes(state.Range{}), x.IsSpare))
	deleteAll(x.Txn, x.Pairs())
}

// dropDatabaseRecords keeps a later namespace of the same name from going on with the databases of a deleted one.
func (x *tx) dropDatabaseRecords(namespace string) {
	deleteAll(x.Txn, seq.Filter(x.Pairs(), func(p *replica.Pair) bool { return p.Namespace == namespace }))
	for _, l := range slices.Collect(x.BackupLogs()) {
		if l.Namespace == namespace && l.Source != nil {
			x.endLog(*l)
		}
	}
}

// formerPrimaries returns the records of the volumes that PostgreSQL databases had earlier, without their backups. A restored cluster
// reads those from the destination, which does not say whose they are.
func (x *tx) formerPrimaries() (rows []*backup.Volume) {
	if !x.follows(formerPrimariesAreKept) {
		return nil
	}
	for v := range x.BackupVolumes() {
		now := x.Volume(v.ID)
		if v.Record != nil && x.DatabaseOn(v.Record) != nil && (now == nil || x.IsSpare(now)) {
			rows = append(rows, &backup.Volume{
				ID: v.ID, Namespace: v.Namespace, NamespaceID: v.NamespaceID, Name: v.Name, NodeName: v.NodeName, Record: v.Record,
			})
		}
	}
	return rows
}

// basesOfOpenLogs returns, by the ID of a database's volume, the newest backup that the database's log continues. After a takeover,
// that is one of the former primary's volume.
func (x *tx) basesOfOpenLogs() map[string]backup.Restore {
	bases := map[string]backup.Restore{}
	for pair := range x.Pairs() {
		id, log := pair.Primary.VolumeID, x.OpenLog(pair.Namespace, pair.Name)
		for _, v := range x.BackupsOfDatabase(pair.Namespace, pair.Name) {
			for _, p := range v.Points {
				if log.Extends(p) && p.At > bases[id].Point.At {
					bases[id] = backup.Restore{Source: v.ID, Point: p}
				}
			}
		}
	}
	return bases
}

package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/trash"
)

//msgp:ignore Follow

// Follow prepares a backup of another cluster to replace the state of a standby. Unlike Rewind, it takes everything from the
// backup, deletions too. It keeps only what belongs to the standby: its machines, the data on them, and the tokens made in it.
type Follow struct {
	// Live is the state of the standby, to whose feature level the backup has been migrated.
	Live *state.Snapshot
	// Time is in Unix nanoseconds.
	Time int64
	// Begin has the standby's next configuration, which must have a Recovery with Following, and the backups of the volumes.
	Begin BeginRecovery
	// Images has the digests of the images in the backup.
	Images []string
}

// Merge turns a scratch store that holds the backup's state into the next state of the standby.
func (f Follow) Merge(scratch *state.Store) error {
	saved := scratch.Snapshot()
	cluster := *f.Live.ClusterMetadata()
	if original := saved.ClusterMetadata(); original != nil { // only a younger cluster takes DNS records over
		cluster.CreateTime = max(cluster.CreateTime, original.CreateTime+1)
	}
	OnHold(scratch, &cluster)

	index := max(saved.Index(), f.Live.Index()) + 1
	following := *f.Begin.Config.Recovery.Following
	following.Tokens, following.Index = ownTokens(f.Live, &following), index
	f.Begin.Config.Recovery = new(*f.Begin.Config.Recovery)
	f.Begin.Config.Recovery.Following = &following

	r := &rewinder{Rewind: Rewind{Live: f.Live, Time: f.Time}, tx: &tx{Txn: scratch.Begin(index), index: index, time: f.Time}, saved: saved}
	err := r.tx.Do(func() error { return r.follow(f) })
	r.tx.Publish()
	state.KeepAccess(scratch, f.Live)
	for _, accessor := range following.Tokens {
		state.KeepToken(scratch, f.Live, accessor)
	}
	return err
}

// ownTokens returns the accessors of the tokens that were made in a standby.
func ownTokens(live *state.Snapshot, f *backup.Following) (accessors []string) {
	for row := range live.ACLRows(acl.Tokens, state.Range{}) {
		if t := row.Token; t.Origin == "" && (t.CreateIndex > f.Index || slices.Contains(f.Tokens, t.AccessorID)) {
			accessors = append(accessors, t.AccessorID)
		}
	}
	return accessors
}

func (r *rewinder) follow(f Follow) error {
	r.tx.Put(r.Live.Feature())
	r.tx.clear(state.TableBackupConfig)
	f.Begin.Config.CreateIndex, f.Begin.Config.ModifyIndex = 0, 0
	if _, err := f.Begin.apply(r.tx); err != nil {
		return err
	}
	if own := r.Live.BackupConfig(); own != nil { // the destination has not changed
		config := *r.tx.BackupConfig()
		config.CreateIndex = own.CreateIndex
		r.tx.Put(&config)
	}
	r.keepMachines()
	r.inheritTheft()
	r.keepRegion()
	r.tx.cancelReleaseCommands()
	r.endRuns()
	r.keepOperations()
	r.followImages(f.Images)
	for _, v := range slices.Collect(r.tx.Volumes(state.Range{})) {
		if err := r.followVolume(v); err != nil {
			return err
		}
	}
	r.trashDeletedVolumes()
	r.tx.bindAll()
	r.tx.deriveRegistrations(r.tx.Changes())
	return nil
}

// keepMachines replaces the original's machines by those of the standby. So all nodes in a standby's state are its own.
func (r *rewinder) keepMachines() {
	for _, t := range []state.Table{state.TableNodes, state.TableJoined, state.TableJoinTokens, state.TableRotation, state.TableAlerts} {
		r.tx.clear(t)
		r.carryRows(state.Diff(&r.tx.Snapshot, r.Live, t))
	}
	r.tx.clear(state.TableMeshPeers)
	if r.tx.MeshConfig().OrDefault().Range == r.Live.MeshConfig().OrDefault().Range {
		putAll(r.tx.Txn, r.Live.MeshPeers())
	}
	for n := range r.Live.Nodes(state.Range{}) {
		r.keepPool(n.NodePool)
	}
	r.tx.Put(r.Live.AutopilotConfig())
}

// followImages records which of the standby's nodes hold each image, and has them delete those that the original has removed.
func (r *rewinder) followImages(inBackup []string) {
	for image := range r.saved.Images() {
		next := *image
		next.Holders, next.Problem = nil, ""
		if own := r.Live.Image(image.Key()); own != nil {
			next.Holders = own.Holders
		}
		if slices.Contains(inBackup, image.Key()) {
			next.SavedTo = r.tx.BackupConfig().Destination.String()
		}
		r.tx.putImage(next)
	}
	for own := range r.Live.Images() {
		if r.saved.Image(own.Key()) == nil {
			next := *own
			next.Removed, next.Names, next.SavedTo = true, nil, ""
			r.tx.putImage(next)
		}
	}
}

// followVolume returns a volume that BeginRecovery has closed to the node that the standby has it on, and opens it if that node
// has the data already. A volume that the original has moved is placed anew, so that it stays with the others of its job.
func (r *rewinder) followVolume(v *model.HostVolume) error {
	own, row := r.Live.Volume(v.ID), r.Live.BackupVolume(v.ID)
	if own == nil || row == nil || row.Restore == nil || v.PluginID == "" && !v.Static && v.HostPath != own.HostPath {
		return nil
	}
	last, next := row.Restore, *r.tx.BackupVolume(v.ID).Restore
	earlier, earlierNode := last.Earlier, last.EarlierNodeID
	if last.Phase == backup.Restored {
		earlier, earlierNode = &last.Point, own.NodeID
	}
	if r.tx.Node(earlierNode) != nil {
		next.Earlier, next.EarlierNodeID = earlier, earlierNode
	}
	n, inBackup := r.tx.Node(own.NodeID), next.Phase != backup.Missing
	if moved := last.LostNodeID != "" && last.LostNodeID != v.NodeID; n == nil || moved && inBackup {
		r.tx.putRestore(v.ID, &next)
		return nil
	}
	if err := r.tx.relocate(*v, n); err != nil {
		return err
	}
	placed := *r.tx.Volume(v.ID)
	placed.Epoch, placed.HostPath, placed.OnFirstUse = own.Epoch, own.HostPath, own.OnFirstUse
	if point := next.Point; !inBackup || brings(last, point) {
		next, placed.Closed = *last, own.Closed
		if inBackup {
			next.Point = point
		}
	}
	next.LostNodeID, next.Unplaced = v.NodeID, false
	r.tx.putVolume(placed)
	r.tx.putRestore(v.ID, &next)
	return nil
}

// brings reports whether a restore has brought, or is going to bring, the files of a backup.
func brings(r *backup.Restore, p backup.Point) bool {
	same := r.Point.ID == p.ID || p.Content != "" && r.Point.Content == p.Content
	return same && slices.Contains([]string{backup.Waiting, backup.Running, backup.Restored}, r.Phase)
}

// trashDeletedVolumes has the standby's nodes remove their copies of the volumes that the original has deleted, once
// these have left its trash.
func (r *rewinder) trashDeletedVolumes() {
	for v := range r.Live.TrashedVolumes() {
		if r.tx.Node(v.Volume.NodeID) != nil {
			r.tx.Put(v)
		}
	}
	for row := range r.Live.BackupVolumes() {
		v, copied := r.Live.Volume(row.ID), row.Restore != nil && row.Restore.Source == row.ID
		if copied && v != nil && v.Managed() && r.tx.Volume(v.ID) == nil && r.tx.Node(v.NodeID) != nil {
			next := *cmp.Or(r.saved.TrashedVolume(v.ID), &trash.Volume{})
			next.Volume = *v
			r.tx.Put(&next)
		}
	}
}

package fsm

import (
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/trash"
)

//msgp:ignore Rewind rewinder

// Rewind prepares a snapshot to replace the state of a running cluster. A restore reverts the state that users declared. It
// must not revert the location of data or the revocation of access, so those rows are carried over from the running cluster.
type Rewind struct {
	// Live is the state of the running cluster.
	Live *state.Snapshot
	// Time is in Unix nanoseconds.
	Time int64
	// Eval returns a new evaluation of a job, which may be nil.
	Eval func(model.NamespacedID, *model.Job) *model.Evaluation
	// MergeNamespaces declares each namespace of the snapshot to be the same as the one that now has its name.
	MergeNamespaces bool
}

// rewinder holds the state of a Rewind in progress. Its transaction starts from the snapshot, saved.
type rewinder struct {
	Rewind
	tx    *tx
	saved *state.Snapshot
	// past is set if saved is an earlier state of this cluster. Rows that exist only in saved have then been deleted since.
	past bool
}

var accessTables = []state.Table{
	state.TableACLSettings, state.TableACLPolicies, state.TableACLRoles, state.TableACLTokens,
	state.TableACLMethods, state.TableACLBindings, state.TableACLOneTime,
}

// SameCluster reports whether two states belong to the same cluster.
func SameCluster(a, b *state.Snapshot) bool {
	first, second := a.ClusterMetadata(), b.ClusterMetadata()
	return first != nil && second != nil && first.ClusterID == second.ClusterID
}

// Merge carries the running cluster's rows over into a scratch store that holds the migrated snapshot. It fails with conflict if the
// snapshot is from another cluster, and one of its volumes has the same name as a different volume in this cluster. It also
// fails if a namespace of the snapshot would get the volumes or repositories of another namespace of its name.
func (w Rewind) Merge(scratch *state.Store) error {
	saved, whole := scratch.Snapshot(), w.Live
	// Raft skips one index when it restores a snapshot, so no log entry will use this index.
	index := max(saved.Index(), w.Live.Index()) + 1
	r := &rewinder{Rewind: w, tx: &tx{Txn: scratch.Begin(index), index: index, time: w.Time}, saved: saved}
	// After servers were recovered from old disks, a snapshot may be ahead of its cluster.
	r.past = SameCluster(saved, w.Live) && saved.Index() <= w.Live.Index()
	defer r.tx.Publish()
	return r.tx.Do(func() error {
		if err := r.separateNamespaces(); err != nil {
			return err
		}
		r.forgetOldAgents()
		r.keepAccess()
		r.keepRegion()
		r.keepRotation()
		r.keepRoles()
		r.keepAccounts()
		r.keepImages()
		r.keepSources()
		r.carry(state.TableZones) // an old credential may be revoked, and a disconnected zone must stay untouched
		r.tx.cancelReleaseCommands()
		r.keepAddressBlocks()
		if err := r.keepVolumes(); err != nil {
			return err
		}
		r.keepTrashedVolumes()
		r.keepDatabaseLogins()
		r.keepOperations()
		for _, id := range r.jobsWithVolumes() {
			r.keepInstances(id)
		}
		r.tx.dissolvePairs(r.tx.Changes())
		r.endRuns()
		r.tx.bindAll()
		r.tx.deriveRegistrations(r.tx.Changes())
		err := r.keepTrash(whole)
		r.settleNames()
		r.tx.expireForks()
		r.tx.dropOutlivedReleases(r.tx.Changes())
		return err
	})
}

// carry copies the running cluster's rows into the given tables. Rows that exist only in the snapshot are kept, unless the
// cluster has deleted them since.
func (r *rewinder) carry(tables ...state.Table) {
	for _, t := range tables {
		r.carryRows(state.Diff(r.saved, r.Live, t))
	}
}

func (r *rewinder) carryRows(changes []state.Change) {
	for _, c := range changes { // do this first: a unique name may have moved to another row
		if c.Before != nil && (r.past || c.After != nil) {
			r.tx.Delete(c.Before)
		}
	}
	for _, c := range changes {
		if c.After != nil {
			r.tx.Put(c.After)
		}
	}
}

// forgetOldAgents drops the version of each agent that was too old for this release when the snapshot was saved, unless it still is.
// The leader would otherwise wait for its upgrade for ever, and never replace the work of a node that is gone.
func (r *rewinder) forgetOldAgents() {
	for n := range r.saved.Nodes(state.Range{}) {
		if live := r.Live.Node(n.ID); n.CheckVersion() == nil || live != nil && live.CheckVersion() != nil {
			continue
		}
		next := *n
		next.Attributes = maps.Clone(n.Attributes)
		delete(next.Attributes, model.AttrSteppeVersion)
		r.tx.Put(&next)
	}
}

// keepAccess keeps the running cluster's access control data during a restore. Restoring an old token, policy, login method or
// signing key could give back access that was revoked.
func (r *rewinder) keepAccess() {
	if r.past {
		r.carryRows(seq.Select(state.Diff(r.saved, r.Live, state.TableConfig), func(c state.Change) bool {
			return strings.HasPrefix(c.Key, state.KeySigningKey)
		}))
	}
	switch {
	case r.Live.ACLSettings() == nil && r.saved.ACLSettings() != nil: // the restore turns access control on
	case r.past:
		r.carry(accessTables...)
	case r.descends():
		for _, c := range slices.Concat(state.Diff(r.saved, r.Live, state.TableACLTokens), state.Diff(r.saved, r.Live, state.TableACLOneTime)) {
			if c.After == nil {
				r.tx.Delete(c.Before)
			}
		}
	}
}

// keepRoles gives back no right of a Kubernetes role. A role or binding stays as it is now, and a deleted one returns without effect.
func (r *rewinder) keepRoles() {
	for _, c := range state.Diff(r.saved, r.Live, state.TableObjects) {
		switch saved, _ := c.Before.(*kube.Object); {
		case !r.past || saved == nil || saved.Ceiling == nil:
		case c.After != nil:
			r.tx.Put(c.After)
		default:
			next := *saved
			next.Ceiling = nil
			r.tx.Put(&next)
		}
	}
}

// keepAccounts gives back no token of a ServiceAccount that was deleted since. A token does not count for an account that is
// newer than itself, so such an account keeps the index of its successor, or counts as created now.
func (r *rewinder) keepAccounts() {
	if !r.past && !r.descends() {
		return
	}
	for saved := range r.saved.ObjectsOfKind("", "ServiceAccount", "") {
		next := *saved
		next.CreateIndex = r.tx.index
		if live := r.Live.Object(saved.Key); live != nil {
			next.CreateIndex = live.CreateIndex
		}
		if next.CreateIndex != saved.CreateIndex {
			r.tx.Put(&next)
		}
	}
}

// keepTrashedVolumes keeps the volumes in the trash, and returns those of namespaces to the namespaces that the restore brings back.
func (r *rewinder) keepTrashedVolumes() {
	r.carry(state.TableTrashedVolumes)
	for v := range r.Live.TrashedVolumes() { // likewise the claims that it brings back
		if r.past && v.Of.Namespace != "" && v.Of.Kind != trash.HostVolume && r.saved.Volume(v.Volume.ID) != nil && r.Live.Trashed(v.Of) != nil {
			r.tx.reviveVolumes(v.Of)
		}
	}
	for item := range r.Live.Trash("") {
		if ns := r.tx.Namespace(item.Name); r.past && ns.Same(item.Tenant) {
			r.tx.reviveVolumes(item.Ref)
		}
	}
}

// descends reports whether the running cluster was once restored from the snapshot's cluster, and so inherited its tokens.
func (r *rewinder) descends() bool {
	sharesKey := seq.Any(r.saved.SigningKeys(), func(k *model.SigningKey) bool { return r.Live.SigningKey(k.KeyID) != nil })
	sharesToken := seq.Any(r.saved.ACLRows(acl.Tokens, state.Range{}), func(row acl.Row) bool { return r.Live.ACLToken(row.Token.AccessorID) != nil })
	return (sharesKey || sharesToken) && r.saved.Index() <= r.Live.Index()
}

// keepImages keeps the records of loaded images. Without them, nodes would delete the only copies of those images.
func (r *rewinder) keepImages() {
	r.carry(state.TableImages)
	for image := range r.Live.Images() {
		if saved := r.saved.Image(image.Key()); r.past && image.OrphanedAt != 0 && saved != nil && saved.OrphanedAt == 0 {
			r.tx.reclaimImage(*image) // the restore brings its namespace back
		}
		for _, id := range image.Holders {
			r.keepNode(id)
		}
	}
}

// keepAddressBlocks keeps the nodes' leased address blocks, which running instances are using, unless the restore changes the network itself.
func (r *rewinder) keepAddressBlocks() {
	if !r.past || len(state.Diff(r.saved, r.Live, state.TableMeshConfig)) > 0 {
		return
	}
	r.carry(state.TableMeshPeers)
	for peer := range r.Live.MeshPeers() {
		if r.tx.Node(peer.NodeID) == nil {
			r.keepNode(peer.NodeID)
		}
	}
}

// keepVolumes keeps the running cluster's volume records, with the namespaces and nodes that they refer to.
func (r *rewinder) keepVolumes() error {
	r.carry(state.TableVolumes, state.TableVolumeCopies, state.TableCSIVolumes, state.TableAttachments, state.TablePairs)
	if r.past && (r.Live.BackupConfig() != nil || r.saved.BackupConfig() == nil) { // local copies need no configuration
		r.carry(state.TableBackupConfig, state.TableBackupRuns, state.TableBackupVolumes, state.TableBackupLogs)
	}
	for v := range r.Live.Volumes(state.Range{}) {
		saved := r.saved.Volume(v.ID)
		if saved != nil && saved.Epoch > v.Epoch { // the snapshot records a move that the running cluster has missed
			r.tx.Put(saved)
			r.tx.Put(new(r.saved.VolumeCopies(v.ID)))
		}
		for _, other := range r.tx.VolumesNamed(v.Namespace, v.Name) {
			if saved == nil && r.Live.Volume(other.ID) == nil {
				return twoVolumes(v.Namespace, v.Name)
			}
		}
		r.keepNamespace(v.Namespace)
		r.keepNode(v.NodeID)
	}
	for copies := range r.Live.AllVolumeCopies() {
		if copies.Standby != nil {
			r.keepNode(copies.Standby.NodeID)
		}
	}
	for v := range r.Live.CSIVolumes(state.Range{}) {
		if saved := r.saved.CSIVolume(v.Namespace, v.ID); !r.past && saved != nil && saved.ExternalID != "" && saved.ExternalID != v.ExternalID {
			return twoVolumes(v.Namespace, v.ID)
		}
		r.keepNamespace(v.Namespace)
		for a := range r.Live.CSIAttachments(v) {
			r.keepNode(a.NodeID)
		}
	}
	return nil
}

func twoVolumes(namespace, name string) error {
	return model.Errorf(model.CodeConflict,
		"this cluster and the snapshot have different volumes named %q in namespace %q, so a job could start on the wrong data. "+
			"Nothing was changed. Restore into a new cluster, or save this one's data with steppe volume export and delete the volume", name, namespace)
}

func (r *rewinder) keepNamespace(name string) {
	ns := r.Live.Namespace(name)
	if ns == nil || r.tx.Namespace(name) != nil {
		return
	}
	r.tx.Put(ns)
	r.keepPool(ns.Pool())
	if quota := r.Live.Quota(ns.Quota); quota != nil && r.tx.Quota(ns.Quota) == nil {
		r.tx.Put(quota)
	}
	_ = r.tx.deriveClosed(ns) // the namespace stays closed even if the snapshot turns the network off
	// A preview or fork stays confined, because its jobs can be taken out of the trash.
	if repos.OwnerOf(ns) != "" {
		for p := range r.Live.NetworkPolicies(state.Range{Namespace: name}) {
			if !p.Derived() {
				r.tx.Put(p)
			}
		}
	}
}

func (r *rewinder) keepPool(name string) {
	if pool := r.Live.NodePool(name); pool != nil && r.tx.NodePool(name) == nil {
		r.tx.Put(pool)
	}
}

// keepNode keeps a node's current row. If the restore made the node missing, down or draining, its volumes would be moved or
// their standbys promoted.
func (r *rewinder) keepNode(id string) {
	n := r.Live.Node(id)
	if n == nil || r.tx.Node(id) == n {
		return
	}
	r.tx.Put(n)
	r.keepPool(n.NodePool)
	if serves(n) {
		return
	}
	for a := range r.saved.AllocsByNode(id) { // no lease expiry will trigger evaluations for these allocations
		if !a.ClientTerminal() {
			r.evaluate(model.NamespacedID{Namespace: a.Namespace, ID: a.JobID})
		}
	}
}

func (r *rewinder) evaluate(id model.NamespacedID) {
	r.tx.putEval(r.Rewind.Eval(id, r.tx.Job(id.Namespace, id.ID)))
}

// jobsWithVolumes returns the jobs that claim one of the running cluster's volumes, either in the live state or in the snapshot
// being restored.
func (r *rewinder) jobsWithVolumes() (ids []model.NamespacedID) {
	seen := map[model.NamespacedID]bool{}
	for _, snap := range []*state.Snapshot{r.saved, r.Live} {
		for a := range snap.Allocs(state.Range{}) {
			id := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
			ours := func(c *model.VolumeClaim) bool { return r.past || hasVolume(r.Live, a, c) }
			if slices.ContainsFunc(a.Volumes, ours) && !seen[id] {
				seen[id] = true
				ids = append(ids, id)
			}
		}
	}
	return ids
}

func hasVolume(snap *state.Snapshot, a *model.Allocation, c *model.VolumeClaim) bool {
	if c.IsCSI() {
		return snap.CSIVolume(a.Namespace, c.Name) != nil
	}
	return snap.Volume(c.ID) != nil
}

// keepInstances keeps a job's current allocations. The snapshot's allocations refer to the old node and path of their volumes,
// and a node would start them without checking. The snapshot's job specification is applied as an ordinary update.
func (r *rewinder) keepInstances(id model.NamespacedID) {
	saved, live := r.saved.Job(id.Namespace, id.ID), r.Live.Job(id.Namespace, id.ID)
	lostData := false
	for a := range r.saved.AllocsByJob(id.Namespace, id.ID) {
		if live != nil || !a.ClientTerminal() {
			r.tx.Delete(a)
		}
		lostData = lostData || slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool {
			return hasVolume(r.saved, a, c) && !hasVolume(&r.tx.Snapshot, a, c) && len(r.tx.VolumesNamed(a.Namespace, c.Name)) == 0
		})
	}
	for a := range r.Live.AllocsByJob(id.Namespace, id.ID) {
		r.keepAlloc(a)
	}
	if saved != nil && live != nil {
		r.keepHistory(live)
	}
	finished := false
	if saved != nil {
		// Avoid starting a job with empty data after its volume was deleted, and avoid rerunning a finished batch job.
		next := r.tx.Job(id.Namespace, id.ID)
		if !sameSpec(saved, next) {
			next = (&trash.Item{Jobs: []trash.JobVersion{{Job: saved}}}).Revived()
		}
		if lostData && next != live {
			next = next.Copy()
			next.Stop = true
		}
		now := r.tx.Job(id.Namespace, id.ID)
		finished = sameSpec(now, next) && now.Status == model.JobStatusDead
		r.update(now, next, saved)
	}
	if !finished {
		r.evaluate(id)
	}
}

func (r *rewinder) keepAlloc(a *model.Allocation) {
	moved := slices.ContainsFunc(a.Volumes, func(c *model.VolumeClaim) bool {
		v := r.tx.Volume(c.ID)
		return v != nil && v.NodeID != a.NodeID
	})
	if moved && !a.Terminal() && a.Suspended == "" { // the volume was moved, and only the snapshot records that
		return
	}
	r.tx.Put(a)
	r.keepNode(a.NodeID)
	if e := r.Live.Eval(a.EvalID); e != nil { // garbage collection finds allocations through their evaluation
		r.tx.Put(e)
	}
}

// update makes next the newest version of a job, unless it already is. The source text comes from the job in the snapshot.
func (r *rewinder) update(now, next, saved *model.Job) {
	if sameSpec(now, next) {
		return
	}
	next.SubmitTime = r.tx.time
	r.tx.putJob(next, now)
	r.tx.carryImages(saved)
	if text := r.saved.Submission(saved.Namespace, saved.ID, saved.Version); text != nil {
		r.tx.Put(&state.Submission{Namespace: next.Namespace, JobID: next.ID, Version: next.Version, Index: r.tx.index, Text: text.Text})
	}
}

func sameSpec(a, b *model.Job) bool {
	same, err := message.SameSpec(a, b)
	return same && err == nil
}

// keepHistory replaces the rows that a job's allocations refer to with those of the running cluster.
func (r *rewinder) keepHistory(job *model.Job) {
	namespace, id := job.Namespace, job.ID
	for v := range r.saved.JobVersions(namespace, id) {
		r.tx.dropVersion(v)
	}
	deleteAll(r.tx.Txn, r.saved.DeploymentsByJob(namespace, id))
	deleteAll(r.tx.Txn, r.saved.EvalsByJob(namespace, id))
	r.tx.Put(job)
	for v := range r.Live.JobVersions(namespace, id) {
		r.tx.PutVersion(v)
	}
	putAll(r.tx.Txn, r.Live.Submissions(namespace, id))
	putAll(r.tx.Txn, r.Live.DeploymentsByJob(namespace, id))
	putAll(r.tx.Txn, r.Live.EvalsByJob(namespace, id))
	r.tx.updateRoutes(job)
}

// deleteAll reads the rows first, since they may come from the transaction itself.
func deleteAll[T any](x *state.Txn, rows iter.Seq[*T]) {
	for _, row := range slices.Collect(rows) {
		x.Delete(row)
	}
}

// keepTrash keeps the running cluster's trash, and adds the items that the restore removes or reverts, as far as there is room.
// live is the running cluster's state with the namespaces that the restore replaces.
func (r *rewinder) keepTrash(live *state.Snapshot) error {
	r.carry(state.TableTrash)
	mark := len(r.tx.Changes())
	used := map[string]int{}
	for _, t := range []state.Table{state.TableNamespaces, state.TableVariables, state.TableJobs, state.TableObjects} {
		for _, c := range state.Diff(live, &r.tx.Snapshot, t) {
			item := undone(live, &c)
			if item == nil || used[item.Namespace]+item.Weight() > trash.MaxBytes {
				continue
			}
			item.Index, item.NamespaceID = r.tx.index, live.NamespaceID(item.Namespace)
			if r.tx.Trashed(item.Ref) == nil {
				used[item.Namespace] += item.Weight()
				r.tx.discard(item)
			}
		}
	}
	r.trashLaterRecords(live)
	return r.tx.boundTrash(r.tx.Changes()[mark:])
}

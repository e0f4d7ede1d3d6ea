package backups

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
)

var (
	mayReplaceData = rpc.Can(acl.Namespace, acl.HostVolumeDelete)
	mayMount       = rpc.Can(acl.HostVolume, acl.MountReadOnly, acl.MountReadWrite)
)

// restoreRequest is a restore request together with the volume and backups that it resolves to.
type restoreRequest struct {
	backup.RestoreRequest
	who       *acl.Principal
	snap      *state.Snapshot
	namespace string
	// live is the existing volume, or nil if there is none. sources holds the backup records to choose from, starting with that
	// of the existing volume.
	live    *model.HostVolume
	sources []*backup.Volume
	// runID is set if the request resolves to a specific backup run.
	runID string
	// instant is the time up to which a database's log is to be applied, if any. newest is set if the request names no backup or time.
	instant int64
	newest  bool
	// withLocal admits the local copies of the existing volume.
	withLocal bool
}

// requestRestore records a restore, which the leader's restorer then carries out.
func (h *Handlers) requestRestore(ctx context.Context, r *msg.BackupRestoreRequest) (*msg.BackupRestoreResponse, error) {
	snap, err := h.stateFor(ctx, r.RequestNamespace(), r.Restore.At)
	if err != nil {
		return nil, err
	}
	q := &restoreRequest{RestoreRequest: r.Restore, who: rpc.PrincipalOf(ctx), snap: snap, namespace: r.RequestNamespace(), withLocal: true}
	if err := q.find(); err != nil {
		return nil, err
	}
	plan := h.planRestore
	if q.Cancel {
		plan = planCancel
	} else if q.Skip {
		plan = h.planSkip
	}
	out := &msg.BackupRestoreResponse{}
	body, err := plan(q, &out.Plan)
	if err != nil {
		return nil, err
	}
	_, begins := body.(*fsm.BeginRestore)
	if err := h.checkReadable(ctx, snap, out.Plan); err != nil {
		return nil, err
	}
	if begins && h.occupied(ctx, q, out.Plan.Volume) {
		out.Plan.Replaces, out.Plan.Occupied = true, true
	}
	if !q.Cancel && q.As == "" {
		q.noteOthers(&out.Plan)
	}
	if begins {
		change := changeOf(restores.VolumeRestore, out.Plan.Volume.Name, body, out.Plan)
		inherited, err := h.checkInherited(ctx, q, out.Plan)
		if err != nil {
			return nil, err
		}
		change.DryRun, out.Plan.Warnings = q.DryRun, append(inherited, missed(q.who, snap, change)...)
		out.Plan.Operation, err = h.cfg.Restores.Begin(ctx, change)
		out.Index = h.cfg.Store.Snapshot().Index()
		return out, err
	}
	if q.DryRun {
		return out, h.writer.CheckRoom(body)
	}
	written, err := h.writer.Propose(ctx, "", body)
	out.Index = written.Index
	if err == nil {
		h.discard(ctx, snap, together(snap, recordOf(snap, q.live)))
	}
	return out, err
}

// checkReadable refuses to take a volume from an absent node while its backup cannot be read. That node may yet return with the data.
func (h *Handlers) checkReadable(ctx context.Context, snap *state.Snapshot, plan backup.RestorePlan) error {
	if plan.LostNodeName == "" {
		return nil
	}
	if v, p := plan.Volume, plan.Restore.Point; p.Damaged {
		return conflict("the backup of volume %q of %s is damaged, so the volume stays on node %s. Choose an earlier one from %s, and run %s",
			v.Name, day(p.At), plan.LostNodeName, command("backup list", v.Namespace, v.Name),
			command("volume restore", v.Namespace, "-node", "NODE", "-at", "ID", v.Name))
	}
	ctx, cancel := context.WithTimeout(ctx, 2*lookTime)
	defer cancel()
	s, err := h.openReadOnly(ctx, snap.BackupConfig())
	if err == nil {
		_, err = s.Repository(engine.VolumeRepository(plan.Restore.Source)).Content(ctx, plan.Restore.Point.ID)
	}
	if err != nil {
		return conflict("the backup of volume %q cannot be read, so the volume stays on node %s: %s. See steppe backup status",
			plan.Volume.Name, plan.LostNodeName, err.Error())
	}
	return nil
}

// changeOf describes the restore of some volumes for the operation that follows it.
func changeOf(kind, subject string, command fsm.Body, plans ...backup.RestorePlan) restores.Change {
	c := restores.Change{Kind: kind, Subject: subject, ID: plans[0].Restore.ID, Command: command}
	for _, p := range plans {
		c.Volumes = append(c.Volumes, restores.Of(p.Volume, p.Restore.DataAt()))
		c.Abandons = c.Abandons || p.LostNodeName != ""
	}
	return c
}

// missed names the releases since a restore's backups, for a caller who may read them.
func missed(who *acl.Principal, snap *state.Snapshot, c restores.Change) []string {
	if !mayReadJob.Allows(who, c.Volumes[0].Namespace) {
		return nil
	}
	return restores.Missed(snap, c.Volumes...)
}

// discardTime bounds the wait for nodes to delete the data that they fetched. A node that does not answer deletes it in its own
// periodic cleanup.
const discardTime = 3 * time.Second

// discard tells nodes that restores will not be tried again.
func (h *Handlers) discard(ctx context.Context, snap *state.Snapshot, rows []*backup.Volume) {
	ctx, cancel := context.WithTimeout(ctx, discardTime)
	defer cancel()
	var calls sync.WaitGroup
	defer calls.Wait()
	for _, row := range rows {
		v := snap.Volume(row.ID)
		if v == nil {
			continue
		}
		calls.Go(func() { _, _ = h.orderNode(ctx, &msg.CopyStart{NodeID: v.NodeID, Op: msg.CopyDiscard, Volume: *v}) })
	}
}

// lookTime is the timeout for asking a node whether a path is free.
const lookTime = 10 * time.Second

// occupied reports whether restoring v could overwrite files on the node v.NodeID although the volume is not in service there.
// That can happen because a host path keeps its files when its volume is deleted, and jobs go on using them.
func (h *Handlers) occupied(ctx context.Context, q *restoreRequest, v *model.HostVolume) bool {
	if q.As != "" || q.live != nil && q.live.NodeID == v.NodeID && q.live.Closed != model.VolumeRestoring {
		return false
	}
	if v.External() {
		return true // assume so: only the volume's plugin knows its path
	}
	ctx, cancel := context.WithTimeout(ctx, lookTime)
	defer cancel()
	err := h.checkPath(ctx, withPresentPath(q.snap, *v))
	return err == nil || !errtext.NoSuchFile.Ends(err)
}

// find resolves the request's volume. A volume inherits the backups of deleted ones with its name, because a job makes
// a new, empty volume as soon as its old one is deleted.
func (q *restoreRequest) find() error {
	if q.Volume == "" || q.namespace == model.AllNamespaces {
		return invalid("a restore needs a volume in one namespace")
	}
	found := matching(q.who, q.snap, q.namespace, q.Volume)
	if len(found) == 0 {
		return model.Errorf(model.CodeNotFound, "no volume %.128q, and no backup of one: see steppe backup list -volumes", q.Volume)
	}
	exists := func(v *backup.Volume) bool { return q.snap.Volume(v.ID) != nil && !q.snap.IsSpare(q.snap.Volume(v.ID)) }
	named := found
	if _, _, isPath := nodeAndPath(q.Volume); !isPath { // do not look up a host path by name: that would match it on other nodes too
		named = matching(q.who, q.snap, q.namespace, found[0].Name)
	}
	live, deleted := seq.Select(found, exists), slices.DeleteFunc(slices.Clone(named), exists)
	if len(live) == 0 { // by its ID, the request may mean one of several deleted volumes
		live, deleted = seq.Select(named, exists), found
	} else {
		q.sources = live[:1]
	}
	if len(live) > 1 {
		choices := seq.Map(live, func(v *backup.Volume) string {
			return v.ID[:min(len(v.ID), shortID)] + " on " + q.snap.Volume(v.ID).NodeName
		})
		return conflict("%d volumes are called %q: give the ID of one (%s)", len(live), found[0].Name, strings.Join(choices, ", "))
	}
	if len(live) == 1 {
		q.live = q.snap.Volume(live[0].ID)
	}
	q.sources = append(slices.Clip(q.sources), deleted...)
	q.addLocal()
	q.noteTime()
	return nil
}

// addLocal lists the local copies of the existing volume among its backups, if the request may have them and their node runs.
func (q *restoreRequest) addLocal() {
	if !q.withLocal || q.live == nil || unavailable(q.snap, q.live) != nil {
		return
	}
	if i := slices.IndexFunc(q.sources, func(v *backup.Volume) bool { return v.ID == q.live.ID }); i >= 0 {
		own := *q.sources[i]
		own.Points = slices.Concat(own.Points, own.LocalOf(q.live).Points)
		slices.SortStableFunc(own.Points, func(a, b backup.Point) int { return cmp.Compare(b.At, a.At) })
		q.sources[i] = &own
	}
}

// admission returns a predicate for the backups that match the request. An ID or time from the list of runs selects that run's
// backups, although its volumes were saved slightly later.
func (q *restoreRequest) admission() func(backup.Point) bool {
	ofVolume := slices.ContainsFunc(q.sources, func(v *backup.Volume) bool {
		return slices.ContainsFunc(v.Points, func(p backup.Point) bool { return backup.IsListedAs(p.At, q.At) })
	})
	runID := q.runID
	for run := range q.snap.BackupRuns() {
		if run.ID == q.PointID || q.PointID == "" && !ofVolume && backup.IsListedAs(run.Started, q.At) {
			runID = run.ID
		}
	}
	if runID != "" {
		return func(p backup.Point) bool { return p.RunID <= runID }
	}
	return func(p backup.Point) bool { return cmp.Or(q.PointID, p.ID) == p.ID && (q.At == 0 || p.At <= q.At) }
}

// choose returns the backup that the request asks for.
func (q *restoreRequest) choose() (source *backup.Volume, point backup.Point, err error) {
	admits := q.admission()
	var oldest int64
	for _, v := range q.sources {
		if source != nil && q.snap.Volume(source.ID) != nil && !q.ofPair() {
			break
		}
		for _, p := range v.Points {
			oldest = min(cmp.Or(oldest, p.At), p.At)
			if admits(p) && (source == nil || p.At > point.At) {
				source, point = v, p
			}
		}
	}
	switch name := q.sources[0].Name; {
	case source != nil:
		return source, point, nil
	case oldest == 0 && q.live != nil && q.live.Closed == model.VolumeRestoring:
		return nil, point, model.Errorf(model.CodeNotFound, "volume %q has no backup: put its data in place or do without, then run %s",
			name, skipCommand(q.snap, q.live))
	case oldest == 0 && q.snap.BackupConfig() == nil:
		return nil, point, model.Errorf(model.CodeNotFound, "volume %q has no local copy that can be read now, and %v", name, errNotSetUp)
	case oldest == 0:
		return nil, point, model.Errorf(model.CodeNotFound, "volume %q has no backup: see steppe backup status. "+
			"If backups went to another address before, steppe backup init -replace -key-file goes back to it", name)
	case q.PointID != "":
		return nil, point, model.Errorf(model.CodeNotFound, "volume %q has no backup %.64q: see steppe backup list %[1]s", name, q.PointID)
	default:
		return nil, point, model.Errorf(model.CodeNotFound, "volume %q has no backup from %s or before: its oldest is of %s", name, day(q.At), day(oldest))
	}
}

func skipCommand(snap *state.Snapshot, v *model.HostVolume) string {
	return command("volume restore", v.Namespace, "-skip", nameOf(snap, v))
}

func (h *Handlers) planRestore(q *restoreRequest, plan *backup.RestorePlan) (fsm.Body, error) {
	source, point, err := q.choose()
	if err != nil {
		return nil, err
	}
	var v model.HostVolume
	var n *model.Node
	if q.live != nil && q.As == "" {
		v = *q.live
		n, err = h.nodeOfExisting(q, plan)
	} else if v, err = q.newVolume(source); err == nil {
		n, err = h.nodeForNew(q, &v)
	}
	if err != nil {
		return nil, err
	}
	plan.Volume = new(v.MovedTo(n))
	plan.Restore = backup.Restore{ID: proposal.RandomID(), Phase: backup.Waiting, Source: source.ID, Point: point}
	q.addLog(plan)
	if plan.Restore.Point.Local && n.ID != q.live.NodeID {
		return nil, conflict("the copy of volume %q of %s is only on node %s: restore it there with -node, and then use steppe volume move",
			source.Name, day(point.At), q.live.NodeName)
	}
	return &fsm.BeginRestore{Volume: v, NodeID: n.ID, Restore: plan.Restore}, nil
}

// newVolume returns the record of a volume that gets a backup under a new name, or comes back after its deletion.
func (q *restoreRequest) newVolume(source *backup.Volume) (v model.HostVolume, err error) {
	v = *cmp.Or(q.snap.Volume(source.ID), source.Record,
		&model.HostVolume{ID: source.ID, Namespace: source.Namespace, Name: source.Name, PluginID: model.VolumePlugin})
	v.Name, v.State, v.KeptBy, v.CreateIndex, v.ModifyIndex = source.Name, model.VolumeReady, nil, 0, 0
	v.Epoch++
	if v.Managed() && (q.snap.TrashedVolume(v.ID) != nil || q.snap.Volume(v.ID) != nil) { // the directory of that ID has other data
		v.ID = proposal.RandomID()
	}
	switch {
	case q.As == "" && v.PluginID == "":
		return v, mayRegister.Check(q.who, q.namespace)
	case q.As == "":
		return v, nil
	case !model.IsVolumeName(q.As):
		return v, invalid("a volume's name has %s", model.VolumeNameRule)
	case len(q.snap.VolumesNamed(q.namespace, q.As)) > 0 || len(q.snap.NodesOffering(q.As)) > 0:
		return v, conflict("there is a volume %q already: choose another name", q.As)
	}
	if !v.Managed() {
		v.Parameters = nil
	}
	v.Namespace = q.namespace
	v.ID, v.Name, v.PluginID, v.Static, v.Policy, v.Epoch = proposal.RandomID(), q.As, model.VolumePlugin, false, nil, 0
	// ACL policies grant access to volumes by name. Check the old name too, or restoring under a new name would expose data
	// that the caller may not read.
	return v, mayMount.Check(q.who, source.Name)
}

// nodeOfExisting returns the node on which an existing volume is to be restored.
func (h *Handlers) nodeOfExisting(q *restoreRequest, plan *backup.RestorePlan) (*model.Node, error) {
	v, own := q.live, q.snap.Node(q.live.NodeID)
	leaves := q.NodeID != "" && q.NodeID != v.NodeID
	err := mayReplaceData.Check(q.who, q.namespace)
	if v.PluginID == "" || leaves {
		err = cmp.Or(err, mayRegister.Check(q.who, q.namespace))
	}
	plan.Replaces = v.Closed != model.VolumeRestoring
	there := h.presence(q.snap)(own)
	switch {
	case err != nil:
		return nil, err
	case v.State != model.VolumeReady:
		return nil, conflict("volume %q is being deleted: finish that with steppe volume delete, then restore it", v.Name)
	case !leaves && !there && q.pending() != nil && q.pending().Unplaced:
		return nil, conflict("volume %q was on node %s of the original cluster, and has no node in this one yet. "+
			"Join a machine under that name, or name another one with -node", v.Name, v.NodeName)
	case !leaves && !there:
		return nil, conflict("volume %q is on node %s, which does not answer. If that is lost, name another one with -node", v.Name, v.NodeName)
	case !leaves:
		return own, nil
	case there && plan.Replaces:
		return nil, conflict("volume %q is on node %s, which runs: restore it there and use steppe volume move, or make a new volume with -as",
			v.Name, v.NodeName)
	}
	if plan.Replaces {
		plan.LostNodeName = v.NodeName
	}
	return h.namedNode(q, v)
}

func (h *Handlers) namedNode(q *restoreRequest, v *model.HostVolume) (*model.Node, error) {
	n := q.snap.Node(q.NodeID)
	if n == nil {
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	if !h.presence(q.snap)(n) {
		return nil, conflict("node %s does not answer", n.Name)
	}
	if why := obstacle(q.snap, v, n); why != "" {
		return nil, conflict("node %s cannot take volume %q: %s", n.Name, v.Name, why)
	}
	return n, nil
}

// nodeForNew chooses the node for a new volume, preferring the one that the backup came from. It picks another by itself only
// if Steppe chooses the volume's path.
func (h *Handlers) nodeForNew(q *restoreRequest, v *model.HostVolume) (*model.Node, error) {
	if q.NodeID != "" {
		return h.namedNode(q, v)
	}
	ns := q.snap.Namespace(v.Namespace)
	if ns == nil {
		return nil, invalid("namespace %q no longer exists: make it with steppe namespace apply", v.Namespace)
	}
	nodes := seq.Select(h.presentNodes(q.snap), func(n *model.Node) bool { return n.Ready() && obstacle(q.snap, v, n) == "" })
	if i := slices.IndexFunc(nodes, func(n *model.Node) bool { return n.ID == v.NodeID }); i >= 0 {
		return nodes[i], nil
	}
	nodes = seq.Select(nodes, func(n *model.Node) bool { return v.Managed() && n.NodePool == cmp.Or(v.NodePool, ns.Pool()) })
	if len(nodes) == 0 {
		return nil, conflict("no node is known to suit volume %q: name one with -node", v.Name)
	}
	return emptiest(q.snap, nodes), nil
}

// pending returns the unfinished restore of the request's volume, or nil.
func (q *restoreRequest) pending() *backup.Restore {
	if q.live == nil || !recordOf(q.snap, q.live).Restore.Pending() {
		return nil
	}
	return recordOf(q.snap, q.live).Restore
}

// planCancel cancels an in-place restore, so that the node is not allowed to swap in the restored data.
func planCancel(q *restoreRequest, plan *backup.RestorePlan) (fsm.Body, error) {
	namesPoint, namesTarget := q.At != 0 || q.PointID != "", q.As != "" || q.NodeID != ""
	switch {
	case q.Skip || namesPoint || namesTarget:
		return nil, invalid("-cancel takes only the volume")
	case q.pending() == nil:
		return nil, conflict("volume %.128q is not being restored", q.Volume)
	case q.live.Closed == model.VolumeRestoring:
		return nil, conflict("volume %q is closed until it has its data, so the restore goes on. To give it up and keep what the node has, run %s",
			q.live.Name, skipCommand(q.snap, q.live))
	}
	plan.Volume, plan.Restore = q.live, *q.pending()
	plan.Restore.Phase, plan.Restore.Problem = backup.Failed, restores.Cancelled
	end := &fsm.AdvanceRestore{Volume: fsm.EpochOf(q.live), RestoreID: plan.Restore.ID, Phase: backup.Failed, Problem: plan.Restore.Problem, BeforeSwap: true}
	return end, mayReplaceData.Check(q.who, q.namespace)
}

// planSkip plans to skip a pending restore, so that jobs can use the volume without its backed-up data.
func (h *Handlers) planSkip(q *restoreRequest, plan *backup.RestorePlan) (fsm.Body, error) {
	if q.As != "" || q.At != 0 || q.PointID != "" {
		return nil, invalid("-skip restores nothing, so it takes neither a time nor a new name")
	}
	v := q.live
	if q.pending() == nil || v.Closed != model.VolumeRestoring {
		return nil, conflict("volume %.128q does not wait for its data. To stop a restore in place, use -cancel", q.Volume)
	}
	n, err := h.nodeOfExisting(q, plan)
	if err != nil {
		return nil, err
	}
	plan.Volume, plan.Restore = new(v.MovedTo(n)), *q.pending()
	plan.Restore.Phase = backup.Skipped
	return &fsm.AdvanceRestore{Volume: fsm.EpochOf(v), RestoreID: plan.Restore.ID, Phase: backup.Skipped, NodeID: n.ID, Evals: h.systemEvals(q.snap, v)}, nil
}

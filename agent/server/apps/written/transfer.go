package written

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// taker returns the allocation that a request is for, if its node may have the files.
func taker(snap *state.Snapshot, r *msg.WrittenRequest) (*model.Allocation, error) {
	node, a := snap.Node(r.NodeID), snap.Alloc(r.AllocID)
	if node == nil || a == nil {
		return nil, model.Errorf(model.CodeUnavailable, "this server does not know allocation %.8s yet", r.AllocID)
	}
	if a.NodeID != node.ID || a.ClientTerminal() || !node.HasSecret(r.SecretID) {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: this node does not run allocation %.8s", r.AllocID)
	}
	return a, nil
}

func (h *Handlers) find(ctx context.Context, r *msg.WrittenRequest) (*apps.Written, error) {
	snap := h.Store.Snapshot()
	a, err := taker(snap, r)
	if err != nil {
		return nil, err
	}
	u, _ := apps.UnitOf(a.Job, a.TaskGroup, r.Task)
	if u.Task == nil {
		return nil, model.Errorf(model.CodeNotFound, "allocation %.8s has no task %.80q", a.ID, r.Task)
	}
	returns := returning(snap, a)
	if r.Path == "/" && returns == nil {
		if err := h.checkPredecessor(ctx, snap, a, u.Task, r); err != nil {
			return nil, err
		}
		if !hasLeftData(snap, a) {
			return &apps.Written{}, nil
		}
	}
	isGiver := func(other *model.Allocation) bool {
		if r.Path == "/" || u.Keeps(r.Path) {
			return other.Name == a.Name
		}
		return apps.LacksVolumeOf(other, a.Job)
	}
	if err := checkEnded(snap, slices.Collect(seq.Filter(snap.AllocsByJob(a.Namespace, a.JobID), isGiver))); err != nil {
		return nil, err
	}
	limit := countTime
	if r.Patient {
		limit = patientTime
	}
	found, err := h.askFor(ctx, snap, []*model.Job{a.Job}, r.Path, limit)
	if err != nil && r.Patient {
		return nil, err
	}
	found.Layers = seq.Select(found.Layers, func(l *apps.Layer) bool { return l.Task == r.Task && l.ID != "" })
	if r.Path == "/" && returns == nil {
		found.Layers = layerWithData(snap, a, u, found.Layers)
	} else if r.Path == "/" {
		found.Layers = ownLayer(a, seq.Select(found.Layers, returns))
	}
	found.Layers = seq.Select(found.Layers, func(l *apps.Layer) bool { return len(l.Folders) > 0 && !l.IsTaken(r.Path) && l.Erased == "" })
	order := byWorth
	if u.Keeps(r.Path) {
		order = lastEndedFirst // in a volume that nobody has asked for, the app must find the files that it has just had
	}
	slices.SortStableFunc(found.Layers, order)
	return found, nil
}

// checkEnded returns CodeConflict while one of some allocations is stopping, and its node can be expected to finish that.
func checkEnded(snap *state.Snapshot, allocs []*model.Allocation) error {
	for _, a := range allocs {
		n := snap.Node(a.NodeID)
		if isUp := n != nil && n.Status == model.NodeStatusReady; isUp && a.ServerTerminal() && !a.ClientTerminal() {
			return model.Errorf(model.CodeConflict, "allocation %.8s on node %s has not ended yet", a.ID, a.NodeName)
		}
	}
	return nil
}

// returning returns nil unless an allocation takes the place of one that should not have ended: its job has come out of the trash,
// or its release is being taken back. The result reports whether a layer has ended by that.
func returning(snap *state.Snapshot, a *model.Allocation) func(*apps.Layer) bool {
	for _, r := range snap.Releases(a.Namespace, apps.NameOf(a.Job)) {
		if r.Status == apps.TakingBack {
			return func(l *apps.Layer) bool { return l.StartTime < r.CreateTime && l.EndTime >= r.CreateTime }
		}
	}
	if apps.IsUndeleted(a.Job) {
		return func(l *apps.Layer) bool { return l.JobIndex != a.Job.CreateIndex }
	}
	return nil
}

// ownLayer returns the last of an instance's layers, unless it is of another image, whose files would hide those of the present one.
func ownLayer(a *model.Allocation, layers []*apps.Layer) []*apps.Layer {
	last := seq.Find(slices.Values(layers), func(l *apps.Layer) bool { return l.Instance == a.Name })
	if last == nil {
		return nil
	}
	if u, found := apps.UnitOf(a.Job, a.TaskGroup, last.Task); !found || u.Image() != last.Image {
		return nil
	}
	return []*apps.Layer{last}
}

// byWorth puts the layer first whose files should win where names clash. An app that has lost its data makes empty files of the same
// names at its start, so that is the one with more data, or else the one that was written to for longer.
func byWorth(a, b *apps.Layer) int {
	x, y := a.Folders[0], b.Folders[0]
	return cmp.Or(cmp.Compare(y.Bytes, x.Bytes), cmp.Compare(y.ChangeTime-b.StartTime, x.ChangeTime-a.StartTime))
}

func lastEndedFirst(a, b *apps.Layer) int { return cmp.Compare(b.EndTime, a.EndTime) }

func (h *Handlers) fetch(ctx context.Context, down *rpc.Stream[msg.DiskPart, msg.WrittenRequest]) error {
	r, err := down.Recv()
	if err != nil {
		return err
	}
	snap := h.Store.Snapshot()
	a, err := taker(snap, r)
	if err != nil {
		return err
	}
	q := requestFor(snap, r.Path, a.Job)
	q.NodeID, q.ID, q.ForTask, q.Choice = r.FromNode, r.ID, true, r.Choice
	return h.pass(ctx, &q, down.Send, func() (*msg.LayersRequest, error) {
		receipt, err := down.Recv()
		if err != nil {
			return nil, err
		}
		return &msg.LayersRequest{Left: receipt.Left}, nil
	})
}

func (h *Handlers) export(ctx context.Context, down *rpc.Stream[msg.DiskPart, msg.WrittenExportRequest]) error {
	r, err := down.Recv()
	if err != nil {
		return err
	}
	snap := h.Store.Snapshot()
	app, err := snap.FindTarget(r.RequestNamespace(), r.Name)
	if err != nil {
		return err
	}
	all, err := h.askFor(ctx, snap, app.Jobs, "", countTime)
	l := seq.Find(slices.Values(all.Layers), func(l *apps.Layer) bool { return l.ID == r.ID && l.ID != "" })
	if l == nil {
		return cmp.Or(err, error(model.Errorf(model.CodeNotFound, "%s has no files %.20q in the trash: see steppe app files %[1]s", app.App, r.ID)))
	}
	q := requestFor(snap, cmp.Or(r.Path, "/"), app.Jobs...)
	q.NodeID, q.ID = l.NodeID, l.ID
	return h.pass(ctx, &q, down.Send, nil)
}

// pass sends the archive of a layer on. If receipt is set, it then gives its result to the layer's node.
func (h *Handlers) pass(ctx context.Context, q *msg.LayersRequest, send func(*msg.DiskPart) error, receipt func() (*msg.LayersRequest, error)) error {
	up, err := msg.ClientWrittenRead.Open(ctx, h.Node(q.NodeID))
	if err != nil {
		return model.Errorf(model.CodeUnavailable, "node %.8s: %v", q.NodeID, err)
	}
	defer up.Close()
	_ = up.Send(q) // if this fails, Recv returns the reason
	for whole := false; !whole; {
		part, err := up.Recv()
		if errors.Is(err, io.EOF) {
			return model.Errorf(model.CodeUnavailable, "node %.8s has broken the transfer off", q.NodeID)
		}
		if err != nil {
			return err
		}
		whole = len(part.Data) == 0
		if err := send(part); err != nil {
			return err
		}
	}
	if receipt == nil {
		return nil
	}
	stored, err := receipt()
	if err != nil {
		return err
	}
	_ = up.Send(stored) // likewise
	if _, err := up.Recv(); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

package csi

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// endedFence is the fencing delay for a node that has already reported the end of all tasks that used a volume.
const endedFence = time.Second

// action is a kind of step.
type action string

const (
	doCreate action = "create"
	doExpand action = "expand"
	// doNeedAttach records that the volume's plugin attaches volumes.
	doNeedAttach action = "need attach"
	// doWrite only stores the step's attachment record in the state.
	doWrite  action = "write"
	doAttach action = "attach"
	// doRelease and doReleaseWriters ask the node to confirm that it has released the volume.
	doRelease        action = "release"
	doReleaseWriters action = "release writers"
	doDetach         action = "detach"
)

// step is the next thing to do for a volume, or for one of its attachments.
type step struct {
	action action
	volume *model.CSIVolume
	// attachment is nil in a step for the volume itself.
	attachment *model.CSIAttachment
	// nodeID is the node whose allocation needs the volume that doCreate makes.
	nodeID string
	// size is the capacity that doExpand asks for.
	size int64
}

// user is an allocation's claim on the volume.
type user struct {
	alloc *model.Allocation
	claim *model.VolumeClaim
}

// planner holds the working state of plan.
type planner struct {
	now    time.Time
	snap   *state.Snapshot
	volume *model.CSIVolume
	steps  []step
	wake   time.Time
}

// plan returns the steps that bring a volume's attachments closer to what its allocations need, at most one for
// each node, and when to look again although nothing changes. attaches says whether a controller of the volume's
// plugin attaches volumes. An attachment goes through these states:
//
//	claimed ─► attaching ─► attached ─► releasing ─► detaching ─► deleted
//	              ▲                        │
//	              └───── claimed again ────┘
func plan(now time.Time, snap *state.Snapshot, v *model.CSIVolume, attaches bool) (steps []step, wake time.Time) {
	users := map[string][]user{} // by node
	for a := range snap.CSIHolders(v) {
		for _, c := range a.CSIClaims(v.ID) {
			users[a.NodeID] = append(users[a.NodeID], user{a, c})
		}
	}
	nodes := seq.SortedKeys(users)
	switch first := slices.IndexFunc(nodes, func(id string) bool { return firstLive(users[id]) != nil }); {
	case v.State == model.VolumePending && first >= 0:
		return []step{{action: doCreate, volume: v, nodeID: nodes[first]}}, wake
	case v.State != model.VolumeReady:
		return nil, wake
	case attaches && !v.NeedsAttach:
		return []step{{action: doNeedAttach, volume: v}}, wake
	}
	p := &planner{now: now, snap: snap, volume: v}
	// A size that a job asks for is stored only once it has worked, so that a later version can correct it. That also clears the problem.
	if size := sizeWanted(users, v); v.Capacity > 0 && (v.Capacity < size || v.Problem != "") {
		p.steps = append(p.steps, step{action: doExpand, volume: v, size: size})
	}
	for a := range snap.CSIAttachments(v) {
		p.advance(a, users[a.NodeID])
	}
	for _, id := range nodes {
		if u := firstLive(users[id]); u != nil && snap.CSIAttachment(v.Namespace, v.ID, id) == nil {
			p.begin(u)
		}
	}
	return p.steps, p.wake
}

// sizeWanted returns the least capacity that a volume needs. Its users may ask for more since they were updated in place.
func sizeWanted(users map[string][]user, v *model.CSIVolume) int64 {
	size := v.RequestedCapacityMin
	for _, u := range slices.Concat(slices.Collect(maps.Values(users))...) {
		if g := u.alloc.Job.Group(u.alloc.TaskGroup); g != nil && g.Volumes[u.claim.Request] != nil && !u.alloc.Terminal() {
			size = max(size, int64(g.Volumes[u.claim.Request].SizeMB)<<20)
		}
	}
	return size
}

func (p *planner) add(do action, a *model.CSIAttachment) {
	p.steps = append(p.steps, step{action: do, volume: p.volume, attachment: a})
}

// firstLive returns the first user of the volume whose allocation was not told to stop, or nil.
func firstLive(users []user) *user {
	if i := slices.IndexFunc(users, func(u user) bool { return !u.alloc.Terminal() }); i >= 0 {
		return &users[i]
	}
	return nil
}

// newAttachment returns the attachment that a claim needs.
func newAttachment(v *model.CSIVolume, alloc *model.Allocation, c *model.VolumeClaim) *model.CSIAttachment {
	var options *model.CSIMountOptions
	if g := alloc.Job.Group(alloc.TaskGroup); g != nil && g.Volumes[c.Request] != nil {
		options = g.Volumes[c.Request].MountOptions
	}
	return &model.CSIAttachment{
		Namespace: v.Namespace, VolumeID: v.ID, NodeID: alloc.NodeID, NodeName: alloc.NodeName,
		AccessMode: c.AccessMode, AttachmentMode: c.AttachmentMode, MountOptions: options.Over(v.MountOptions),
		Writes: !c.ReadOnly, Controlled: v.NeedsAttach, State: model.Attaching,
	}
}

// inState returns a copy of an attachment that has entered a state.
func inState(a *model.CSIAttachment, next string) *model.CSIAttachment {
	changed := *a
	changed.State = next
	changed.Problem = ""
	return &changed
}

// begin records a new attachment, unless an attachment on another node conflicts, or the plugin has not reported its ID for this node yet.
func (p *planner) begin(u *user) {
	n := p.snap.Node(u.alloc.NodeID)
	if n == nil || n.Status != model.NodeStatusReady {
		return
	}
	plugin := n.NodePlugin(p.volume.PluginID)
	a := newAttachment(p.volume, u.alloc, u.claim)
	if plugin == nil || plugin.NodeInfo == nil || p.snap.ConflictingAttachment(p.volume, a) != nil {
		return
	}
	a.ExternalNodeID = plugin.NodeInfo.ID
	if !a.Controlled {
		a.State = model.Attached
	}
	p.add(doWrite, a)
}

// advance plans the next step for a volume's attachment to a node, given the allocations that use the volume there.
func (p *planner) advance(a *model.CSIAttachment, users []user) {
	users = slices.DeleteFunc(slices.Clone(users), func(u user) bool { return !a.Serves(u.claim) })
	switch {
	case a.State == model.Detaching:
		p.add(doDetach, a)
	case a.State == model.Releasing && firstLive(users) != nil:
		p.add(doWrite, inState(a, model.Attaching))
	case a.State == model.Releasing:
		p.release(a)
	case len(users) == 0:
		next := inState(a, model.Releasing)
		next.Fence = p.fence(a)
		p.add(doWrite, next)
	case a.State == model.Attaching:
		p.add(doAttach, a)
	default:
		p.adjust(a, users)
	}
}

// adjust updates an attachment that is in use when the allocations that use it, or its plugin, have changed.
func (p *planner) adjust(a *model.CSIAttachment, users []user) {
	writes := slices.ContainsFunc(users, func(u user) bool { return !u.claim.ReadOnly })
	next := *a
	next.Writes = writes
	switch {
	case p.volume.NeedsAttach && !a.Controlled: // the controller plugin was registered after the node plugin
		next = *inState(a, model.Attaching)
		next.Controlled = true
		p.add(doWrite, &next)
	case writes && !a.Writes && p.snap.ConflictingAttachment(p.volume, &next) == nil:
		p.add(doWrite, &next)
	case !writes && a.Writes && a.AccessMode == model.AccessMultiNodeSingleWriter:
		p.add(doReleaseWriters, a)
	}
}

// fence returns how long the tasks that used an attachment may outlive the moment when their node is marked down,
// or 0 if nothing stops them.
func (p *planner) fence(a *model.CSIAttachment) time.Duration {
	fence := time.Duration(0)
	for alloc := range p.snap.CSIClaimants(p.volume) {
		if alloc.NodeID != a.NodeID || alloc.Terminal() && alloc.ModifyIndex < a.CreateIndex {
			continue
		}
		after := alloc.Job.Group(alloc.TaskGroup).GoneAfter()
		if alloc.ClientStatus == model.ClientComplete || alloc.ClientStatus == model.ClientFailed {
			after = endedFence
		}
		if after == 0 {
			return 0
		}
		fence = max(fence, after)
	}
	return fence
}

// release asks a node to release the volume. If the node is unreachable, the attachment's fencing delay decides when it counts as released.
func (p *planner) release(a *model.CSIAttachment) {
	var at time.Time
	var problem string
	byHand := fmt.Sprintf("if the machine is off, run: steppe volume detach -namespace %s '%s' %s", a.Namespace, a.VolumeID, a.NodeName)
	if a.Namespace == model.DefaultNamespace {
		byHand = fmt.Sprintf("if the machine is off, run: steppe volume detach '%s' %s", a.VolumeID, a.NodeName)
	}
	switch n := p.snap.Node(a.NodeID); {
	case n == nil && a.Fence == 0 && a.Exclusive():
		problem = "the node is forgotten, but its tasks may still use the volume; " + byHand
	case n == nil:
		at = time.Unix(0, a.ModifyTime).Add(a.Fence)
		problem = "the node is forgotten, and gets time to stop its tasks"
	case n.Status == model.NodeStatusReady || n.Status == model.NodeStatusInit:
		p.add(doRelease, a)
		return
	case n.Status != model.NodeStatusDown:
		problem = "the node is " + n.Status + ", and cannot say that it has let go; " + byHand
	case a.Fence == 0:
		problem = "the node is down, but its tasks may still use the volume; " + byHand
	default:
		at = time.Unix(n.StatusUpdatedAt+1, 0).Add(a.Fence) // add a second, because StatusUpdatedAt is rounded down
		problem = "the node is down, and gets time to stop its tasks"
	}
	if !at.IsZero() && !p.now.Before(at) {
		p.add(doWrite, inState(a, model.Detaching))
		return
	}
	if !at.IsZero() && (p.wake.IsZero() || at.Before(p.wake)) {
		p.wake = at
	}
	if a.Problem != problem {
		next := *a
		next.Problem = problem
		p.add(doWrite, &next)
	}
}

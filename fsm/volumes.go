package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
)

// PutVolume creates or updates a volume. It fails with invalid for a missing namespace, and with conflict if the
// node already has a volume with that name or ModifyIndex is stale. No value.
type PutVolume struct{ Volume model.HostVolume }

func (c *PutVolume) apply(x *tx) (result, error) {
	v := c.Volume
	if v.ID == "" || x.Txn.Namespace(v.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "volume %q needs an id and a namespace that exists", v.Name)
	}
	if now := x.Volume(v.ID); now == nil && v.ModifyIndex != 0 || now != nil && now.ModifyIndex != v.ModifyIndex {
		return nil, model.Errorf(model.CodeConflict, "volume %q changed meanwhile; try again", v.Name)
	}
	for _, other := range x.VolumesNamed(v.Namespace, v.Name) {
		if other.NodeID == v.NodeID && other.ID != v.ID {
			return nil, model.Errorf(model.CodeConflict, "node %s has a volume %q already", v.NodeName, v.Name)
		}
	}
	x.putVolume(v)
	if x.follows(standbysAreAnnounced) {
		x.announceStandby(&v)
	}
	return nil, nil
}

func (x *tx) putVolume(v model.HostVolume) {
	v.ModifyIndex, v.ModifyTime = x.index, x.time
	if v.CreateIndex == 0 {
		v.CreateIndex, v.CreateTime = x.index, x.time
	}
	x.Put(&v)
}

// DeleteVolume forgets a volume, if it exists. With Begin it only closes the volume to new
// claims, so that its node can remove the data. Fails with conflict while it is claimed. No value.
type DeleteVolume struct {
	ID    string
	Begin bool
}

func (c *DeleteVolume) apply(x *tx) (result, error) {
	v := x.Volume(c.ID)
	if v == nil {
		return nil, nil
	}
	for a := range x.Claimants(v) {
		if x.awaitedForVolume(a) {
			continue // once the volume is gone, the allocation is marked lost and replaced
		}
		return nil, x.volumeInUse(v.Name, a)
	}
	closed := *v
	if c.Begin {
		closed.State = model.VolumeUnavailable
		x.putVolume(closed)
	} else {
		x.Delete(v)
		x.abandonCopies(v.ID)
	}
	return nil, nil
}

// volumeInUse refuses to delete a volume that an allocation uses.
func (x *tx) volumeInUse(name string, a *model.Allocation) error {
	advice := "stop job " + a.JobID + " first"
	if j := x.Job(a.Namespace, a.JobID); j == nil || j.Stop || a.ServerTerminal() {
		advice = "wait until it has ended, or counts as lost"
	}
	return model.Errorf(model.CodeConflict, "volume %q is in use by allocation %s %.8s on node %s: %s", name, a.Name, a.ID, a.NodeName, advice)
}

// awaitedForVolume reports whether an allocation on a down node is kept as unknown, rather than lost, only because
// its volume is on that node.
func (x *tx) awaitedForVolume(a *model.Allocation) bool {
	g, n := x.Job(a.Namespace, a.JobID).Group(a.TaskGroup), x.Node(a.NodeID)
	if !x.follows(lostInstancesHoldVolumes) || a.ClientStatus != model.ClientUnknown || g == nil {
		return false
	}
	return !g.DisconnectPolicy().Keeps() && (n == nil || n.Status == model.NodeStatusDown)
}

// claimant describes a placement for the claims ledger, or returns nil if it requests no volumes.
func (p *planApply) claimant(g *model.PlanGroup, pl *model.Placement) *claims.Instance {
	job := p.plan.JobVersionFor(p.job, g, pl, p.tx.Alloc)
	group := job.Group(g.TaskGroup)
	requests := group.VolumeRequests()
	if len(requests) == 0 || !p.tx.follows(placementsClaimVolumes) {
		return nil
	}
	if p.volumes == nil {
		p.volumes = claims.New(p.tx)
		for _, s := range p.plan.Stops {
			if s != nil && !s.KeepDesired {
				p.volumes.Free(s.ID, true)
			}
		}
	}
	return &claims.Instance{Job: job, Group: group, Index: pl.Index, Requests: requests}
}

// volumeRefusal checks a placement's volumes again during apply, because the plan verifier cannot see the claims of plans that
// are not yet committed.
func (p *planApply) volumeRefusal(g *model.PlanGroup, pl *model.Placement, n *model.Node) string {
	if in := p.claimant(g, pl); in != nil {
		return p.volumes.Refusal(in, n)
	}
	return ""
}

// claim claims a placement's volumes, and writes the volume rows that this creates or updates.
func (p *planApply) claim(g *model.PlanGroup, pl *model.Placement, n *model.Node) []*model.VolumeClaim {
	in := p.claimant(g, pl)
	if in == nil {
		return nil
	}
	booking := p.volumes.Book(in, n, pl.ID)
	for _, v := range booking.Volumes {
		next := *v
		if in.Group.ReplicatesItself() && p.tx.Volume(v.ID) == nil {
			next.Replacement = p.tx.joinsLate(in.Job, in.Group, pl.Index)
		}
		p.tx.putVolume(next)
	}
	for _, v := range booking.CSIVolumes {
		p.tx.putClaimedVolume(*v, in.Job.ID)
	}
	marked, _ := p.tx.withStandbys(booking.Claims)
	return marked
}

// growVolumes gives the host volumes of an allocation that is updated in place the sizes that its job now asks for. It returns the
// allocation's claims, from which its node learns those sizes.
func (p *planApply) growVolumes(a *model.Allocation) []*model.VolumeClaim {
	held, g := a.Volumes, a.Job.Group(a.TaskGroup)
	if g == nil || !p.tx.follows(volumesGrowInPlace) {
		return held
	}
	for i, c := range a.Volumes {
		r, v := g.Volumes[c.Request], p.tx.Volume(c.ID)
		if r == nil || v == nil || c.SizeMB == 0 {
			continue
		}
		if r.SizeMB > v.SizeMB {
			v = new(*v)
			v.SizeMB = r.SizeMB
			p.tx.putVolume(*v)
		}
		if r.SizeMB > c.SizeMB {
			held = slices.Clone(held)
			held[i] = new(*c)
			held[i].SizeMB = v.SizeMB
		}
	}
	return held
}

// maxDiskSources bounds Allocation.DiskFrom.
const maxDiskSources = 16

// diskSources returns the earlier allocations that may hold the sticky disk data for the given allocation, newest first. There
// can be several, because a predecessor that never started may not have taken the disk over.
func (p *planApply) diskSources(a *model.Allocation) []*model.DiskSource {
	g := a.Job.Group(a.TaskGroup)
	if !g.KeepsDisk() {
		return nil
	}
	prev := p.tx.Alloc(a.PreviousAllocation)
	if prev == nil && g.Stateful != nil {
		for o := range p.tx.AllocsByJob(a.Namespace, a.JobID) {
			if o.Name == a.Name && o.Terminal() && (prev == nil || o.CreateIndex > prev.CreateIndex) {
				prev = o
			}
		}
	}
	if prev == nil {
		return nil
	}
	out := []*model.DiskSource{{AllocID: prev.ID, NodeID: prev.NodeID, NodeName: prev.NodeName}}
	for _, t := range prev.TaskStates {
		if t != nil && !t.StartedAt.IsZero() {
			return out
		}
	}
	return append(out, prev.DiskFrom[max(0, len(prev.DiskFrom)-maxDiskSources+1):]...)
}

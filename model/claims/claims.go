// Package claims decides which volumes an instance gets on a node. The scheduler, the plan verifier and the state
// machine all use the same Ledger.
//
// Invariants:
//
//   - A claim is part of its allocation, and counts until the allocation is Terminal. The node starts the next
//     writer only after the previous one has ended.
//   - A volume is only created on first use if no volume of that name is known. Volume records outlive jobs and
//     nodes, so that no instance starts with an empty volume on another node.
//   - All live claims on a CSI volume have the same access mode and attachment mode.
//
// Example:
//
//	ledger, in := claims.New(snapshot), claims.Of(job, group)
//	if ledger.Refusal(&in, node) == "" {
//		booking := ledger.Book(&in, node, allocID)
//	}
package claims

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

// State is the cluster state that a Ledger reads.
type State interface {
	VolumesNamed(namespace, name string) []*model.HostVolume
	// NodesOffering lists the nodes that have a static volume of this name.
	NodesOffering(name string) []*model.Node
	Node(id string) *model.Node
	AllocsByNode(id string) iter.Seq[*model.Allocation]
	CSIVolume(namespace, id string) *model.CSIVolume
	// CSIClaimants yields the allocations with a claim on a volume, also those that have ended.
	CSIClaimants(v *model.CSIVolume) iter.Seq[*model.Allocation]
	CSIAttachment(namespace, volumeID, nodeID string) *model.CSIAttachment
}

// Instance is one replica of a task group, with the volumes that it requests.
type Instance struct {
	Job      *model.Job
	Group    *model.TaskGroup
	Index    int
	Requests []*model.VolumeRequest
}

// Of returns the Instance with index 0 of a group.
func Of(job *model.Job, g *model.TaskGroup) Instance {
	return Instance{Job: job, Group: g, Requests: g.VolumeRequests()}
}

// name returns the instance's name. All launches of a periodic or parameterized job use the parent's id, so that
// they share a volume.
func (in *Instance) name() string {
	return model.AllocName(cmp.Or(in.Job.ParentID, in.Job.ID), in.Group.Name, in.Index)
}

// isSticky reports whether the instance is pinned to the first volume it got for a request.
func (in *Instance) isSticky(r *model.VolumeRequest) bool {
	return !in.Job.OnEveryNode() && (r.Sticky || r.Create && r.PerAlloc || in.Group.Stateful != nil && !r.ReadOnly)
}

// Varies reports whether different instances of the group may be feasible on different nodes.
func (in *Instance) Varies() bool {
	return slices.ContainsFunc(in.Requests, func(r *model.VolumeRequest) bool { return r.IsCSI() || r.PerAlloc || r.Create || in.isSticky(r) })
}

// Ledger is a view of the cluster's volume claims that includes the uncommitted claims and releases of one scheduling decision for one job.
type Ledger struct {
	state  State
	known  map[string]*volumeSet
	freed  map[string]bool
	booked map[string][]*model.Allocation // by node
	csi    map[string]*csiVolume          // by id
	// perNode and shared are what Crowding has read of the state.
	perNode map[string]int
	shared  map[string]bool
}

// volumeSet holds all volumes with the same name. Static volumes without a record have no ID.
type volumeSet struct {
	byNode map[string]*model.HostVolume
	kept   map[string]string // for each instance that is pinned to one of the volumes, that volume's node
	first  string            // a node to mention when a placement is refused
}

func (s *volumeSet) put(v *model.HostVolume) {
	s.byNode[v.NodeID], s.first = v, cmp.Or(s.first, v.NodeID)
	for _, name := range v.KeptBy {
		s.kept[name] = v.NodeID
	}
}

// New returns a ledger that has no uncommitted volume claims yet.
func New(s State) *Ledger {
	return &Ledger{
		state: s, known: map[string]*volumeSet{}, freed: map[string]bool{}, booked: map[string][]*model.Allocation{}, csi: map[string]*csiVolume{},
	}
}

// Clone returns an independent copy of the ledger, or nil for a nil ledger.
func (l *Ledger) Clone() *Ledger {
	if l == nil {
		return nil
	}
	c := &Ledger{state: l.state, known: map[string]*volumeSet{}, freed: maps.Clone(l.freed), booked: maps.Clone(l.booked), csi: maps.Clone(l.csi)}
	for name, s := range l.known {
		c.known[name] = &volumeSet{maps.Clone(s.byNode), maps.Clone(s.kept), s.first}
	}
	return c
}

// Free records whether the decision stops an allocation, which releases its claims.
func (l *Ledger) Free(allocID string, freed bool) { l.freed[allocID] = freed }

func (l *Ledger) named(namespace, name string) *volumeSet {
	s := l.known[name]
	if s != nil {
		return s
	}
	s = &volumeSet{byNode: map[string]*model.HostVolume{}, kept: map[string]string{}}
	for _, n := range l.state.NodesOffering(name) {
		v := record(namespace, name, n)
		v.Static, v.HostPath = true, n.HostVolumes[name].Path
		s.put(v)
	}
	for _, v := range l.state.VolumesNamed(namespace, name) {
		s.put(v)
	}
	l.known[name] = s
	return s
}

func record(namespace, name string, n *model.Node) *model.HostVolume {
	return &model.HostVolume{Namespace: namespace, Name: name, NodeID: n.ID, NodeName: n.Name, NodePool: n.NodePool, State: model.VolumeReady}
}

const needs = " needs volume "

// IsRefusal reports whether a reason for rejecting a node is about volumes, that is, whether Ledger.Refusal produced it.
func IsRefusal(reason string) bool { return strings.Contains(reason, "]"+needs) }

const (
	takenBy       = "is taken by "
	beingMoved    = "is being moved"
	beingRestored = "is not restored yet"
)

// IsTaken reports whether a reason from Refusal says that another allocation uses the volume. Such a refusal
// ends when that allocation does.
func IsTaken(reason string) bool {
	return IsRefusal(reason) && strings.Contains(reason, ", which "+takenBy)
}

// IsTemporary reports whether a reason from Refusal is expected to end without anybody changing the job or the node.
func IsTemporary(reason string) bool {
	passing := func(why string) bool { return strings.Contains(reason, ", which "+why) }
	return IsRefusal(reason) && slices.ContainsFunc([]string{takenBy, awaitsPlugin, beingMoved, beingRestored}, passing)
}

func describeAlloc(a *model.Allocation) string {
	return strings.TrimSpace(fmt.Sprintf("allocation %s %.8s", a.Name, a.ID))
}

// Refusal returns why an instance cannot have its volumes on a node; "" when it can.
func (l *Ledger) Refusal(in *Instance, n *model.Node) string {
	for _, r := range in.Requests {
		if why := l.obstacle(in, r, n); why != "" {
			return in.name() + needs + r.SourceFor(in.Index) + ", which " + why
		}
	}
	return ""
}

// Tied reports whether an instance needs a volume that is only available to it on the given node.
func (l *Ledger) Tied(in *Instance, nodeID string) bool {
	return slices.ContainsFunc(in.Requests, func(r *model.VolumeRequest) bool {
		if r.IsCSI() {
			return false
		}
		all := l.named(in.Job.Namespace, r.SourceFor(in.Index))
		v := all.byNode[nodeID]
		return v != nil && (len(all.byNode) == 1 || all.own(in, r) == v)
	})
}

// lacksNamedVolumes reports whether r is a container's named volume and the node's agent is too old to support
// those. Such an agent used a directory of the task instead, and old log entries still have such placements.
func lacksNamedVolumes(n *model.Node, r *model.VolumeRequest) bool {
	return r.Name == "" && n.Attributes[model.AttrVolumesDir] == ""
}

func (l *Ledger) obstacle(in *Instance, r *model.VolumeRequest, n *model.Node) string {
	if r.IsCSI() {
		return l.csiObstacle(in, r, n)
	}
	all := l.named(in.Job.Namespace, r.SourceFor(in.Index))
	v := all.byNode[n.ID]
	if own := all.own(in, r); own != nil && own != v {
		return "it keeps on " + l.describeNode(own)
	}
	switch {
	case v != nil:
		return l.unusable(in, r, v, n)
	case r.Create && (len(all.byNode) == 0 || in.Job.OnEveryNode()):
		if r.SizeMB > 0 && n.Attributes[copies.AttrImages] != "true" {
			return "has a size, and so needs a node with btrfs and btrfs-progs"
		}
		return ""
	case len(all.byNode) == 0 && l.state.CSIVolume(in.Job.Namespace, r.SourceFor(in.Index)) != nil:
		return "is not a host volume"
	case len(all.byNode) == 0:
		return "does not exist"
	case len(all.byNode) > 1:
		return "is on other nodes, such as " + l.describeNode(all.byNode[all.first])
	}
	return "is on " + l.describeNode(all.byNode[all.first])
}

// own returns the volume that an instance is pinned to, or nil.
func (s *volumeSet) own(in *Instance, r *model.VolumeRequest) *model.HostVolume {
	if !in.isSticky(r) {
		return nil
	}
	return s.byNode[s.kept[in.name()]]
}

// describeNode names a volume's node for a message, with the reason if the node accepts no work.
func (l *Ledger) describeNode(v *model.HostVolume) string {
	switch n := l.state.Node(v.NodeID); {
	case n == nil:
		return "node " + v.NodeName + " (gone)"
	case n.Status != model.NodeStatusReady:
		return "node " + n.Name + " (" + n.Status + ")"
	case !n.Ready():
		return "node " + n.Name + " (draining or ineligible)"
	default:
		return "node " + n.Name
	}
}

// unusable returns why an instance cannot use a volume on the node that has it, or "".
func (l *Ledger) unusable(in *Instance, r *model.VolumeRequest, v *model.HostVolume, n *model.Node) string {
	c, static := claim(r, v, n), n.HostVolumes[v.Name]
	switch {
	case lacksNamedVolumes(n, r) && v.ID != "":
		return "needs a newer agent on node " + n.Name
	case v.State != model.VolumeReady:
		return "is being deleted on node " + n.Name
	case v.Closed == Released:
		return "belongs to a claim that is being deleted"
	case v.Closed == model.VolumeMoving:
		return beingMoved
	case v.Closed != "":
		return beingRestored
	case v.Static && static == nil:
		return "is no longer in the configuration of node " + n.Name
	case r.AccessMode != "" && !allows(v, r.AccessMode):
		return "has no capability " + r.AccessMode + " on node " + n.Name
	case c.ReadOnly:
		return ""
	case v.Static && static.ReadOnly, !allows(v, model.AccessWriter, model.AccessSingleWriter, model.AccessMultiWriter):
		return "is read-only on node " + n.Name
	}
	if a := l.conflicting(in, c, n.ID); a != nil {
		return takenBy + describeAlloc(a) + " on node " + n.Name
	}
	if c.Exclusive && in.isSticky(r) && !slices.Contains(v.KeptBy, in.name()) {
		group := in.name()[:strings.LastIndexByte(in.name(), '[')+1]
		if i := slices.IndexFunc(v.KeptBy, func(other string) bool { return strings.HasPrefix(other, group) }); i >= 0 {
			return "is kept for " + v.KeptBy[i] + " on node " + n.Name
		}
	}
	return ""
}

// conflicting returns an allocation on the node whose claim conflicts with c, or nil.
func (l *Ledger) conflicting(in *Instance, c *model.VolumeClaim, nodeID string) *model.Allocation {
	for _, a := range slices.AppendSeq(slices.Clone(l.booked[nodeID]), l.state.AllocsByNode(nodeID)) {
		if l.counts(in, a, nodeID) && slices.ContainsFunc(a.Volumes, c.Excludes) {
			return a
		}
	}
	return nil
}

// counts reports whether an allocation's claims can prevent an instance from being placed on a node.
func (l *Ledger) counts(in *Instance, a *model.Allocation, nodeID string) bool {
	// A system job's own instance on the node must not make that node infeasible for the job.
	itself := in.Job.OnEveryNode() && a.NodeID == nodeID && a.Namespace == in.Job.Namespace && a.JobID == in.Job.ID && a.TaskGroup == in.Group.Name
	return !itself && !a.Terminal() && !l.freed[a.ID]
}

// hasOtherWriter reports whether a different instance holds a conflicting claim. The allocation that an update
// replaces does not count.
func (l *Ledger) hasOtherWriter(in *Instance, c *model.VolumeClaim, nodeID string) bool {
	a := l.conflicting(in, c, nodeID)
	return a != nil && (a.Namespace != in.Job.Namespace || a.Name != in.name())
}

// allows reports whether a volume supports one of the access modes. A volume without capabilities supports all.
func allows(v *model.HostVolume, modes ...string) bool {
	return len(v.RequestedCapabilities) == 0 ||
		slices.ContainsFunc(v.RequestedCapabilities, func(c *model.HostVolumeCapability) bool { return slices.Contains(modes, c.AccessMode) })
}

func claim(r *model.VolumeRequest, v *model.HostVolume, n *model.Node) *model.VolumeClaim {
	c := &model.VolumeClaim{
		Request: r.Name, Name: v.Name, ID: v.ID, HostPath: v.HostPath, Make: v.OnFirstUse, Seed: r.Create && v.PluginID != "", SizeMB: v.SizeMB,
		ReadOnly:  r.ReadOnly || r.AccessMode == model.AccessReader,
		Exclusive: r.AccessMode == model.AccessSingleWriter || !allows(v, model.AccessWriter, model.AccessMultiWriter),
	}
	if static := n.HostVolumes[v.Name]; v.Static && static != nil {
		c.ID, c.HostPath = "", path.Clean(static.Path)
	}
	return c
}

// Booking holds an instance's claims, and the volume records that are new or changed.
type Booking struct {
	Claims     []*model.VolumeClaim
	Volumes    []*model.HostVolume
	CSIVolumes []*model.CSIVolume
}

// DerivedID returns an id in the form of a UUID that is the same on every server.
func DerivedID(seed, name string) string {
	sum := sha256.Sum256([]byte(seed + "/" + name))
	return fmt.Sprintf("%x-%x-%x-%x-%x", sum[:4], sum[4:6], sum[6:8], sum[8:10], sum[10:16])
}

// Book claims an instance's volumes on a node for which Refusal returned "". The ids of new records are derived
// from seed.
func (l *Ledger) Book(in *Instance, n *model.Node, seed string) Booking {
	var b Booking
	holder := &model.Allocation{
		Name: in.name(), Namespace: in.Job.Namespace, JobID: in.Job.ID, TaskGroup: in.Group.Name, NodeID: n.ID, NodeName: n.Name,
	}
	for _, r := range in.Requests {
		if r.IsCSI() {
			l.bookCSI(&b, in, r, holder, seed)
			continue
		}
		if lacksNamedVolumes(n, r) {
			continue
		}
		name := r.SourceFor(in.Index)
		all := l.named(in.Job.Namespace, name)
		v := *cmp.Or(all.byNode[n.ID], record(in.Job.Namespace, name, n))
		ties := in.isSticky(r) && all.own(in, r) == nil
		if ties {
			v.KeptBy = append(slices.Clip(v.KeptBy), in.name())
		}
		if configured := in.configure(&v, r); configured || ties || r.Create && v.ID == "" {
			v.ID = cmp.Or(v.ID, DerivedID(seed, name))
			if v.HostPath == "" {
				v.PluginID = model.VolumePlugin
				v.OnFirstUse = true
				v.HostPath = v.PathIn(n.Attributes[model.AttrVolumesDir])
			}
			all.put(&v)
			b.Volumes = append(b.Volumes, &v)
		}
		b.Claims = append(b.Claims, claim(r, &v, n))
	}
	holder.Volumes = b.Claims
	l.booked[n.ID] = append(slices.Clip(l.booked[n.ID]), holder)
	return b
}

// configure applies the size and policy that the job requests to a volume, and reports whether it changed. A job that requests
// no policy clears the volume's policy only if that job set it.
func (in *Instance) configure(v *model.HostVolume, r *model.VolumeRequest) (changed bool) {
	if isNew := v.HostPath == ""; r.SizeMB > v.SizeMB && (isNew || v.SizeMB > 0) {
		v.SizeMB = r.SizeMB
		changed = true
	}
	owner := cmp.Or(in.Job.ParentID, in.Job.ID)
	policy := r.Policy(owner)
	if policy == nil && (v.Policy == nil || v.Policy.SetBy != owner) {
		return changed
	}
	for _, g := range in.Job.TaskGroups { // another volume block for the same source may define the policy
		for _, other := range g.VolumeRequests() {
			if policy == nil && !other.IsCSI() && other.Source == r.Source {
				policy = other.Policy(owner)
			}
		}
	}
	changed = changed || !policy.Equal(v.Policy)
	v.Policy = policy
	return changed
}

// Remedies suggests what to do about the volumes of an instance that could not be placed. The result is empty if adding a node
// would solve the problem. nodes yields the nodes that accept new allocations.
func (l *Ledger) Remedies(in *Instance, nodes iter.Seq[*model.Node]) (out []string) {
	for _, r := range in.Requests {
		name := r.SourceFor(in.Index)
		if r.IsCSI() {
			out = append(out, l.csiRemedies(in, r, nodes)...)
			continue
		}
		all := l.named(in.Job.Namespace, name)
		v := cmp.Or(all.own(in, r), all.byNode[all.first])
		if r.Create && (v == nil || in.Job.OnEveryNode()) {
			continue
		}
		if v == nil && l.state.CSIVolume(in.Job.Namespace, name) != nil {
			out = append(out, fmt.Sprintf(`write type = "csi" in the block of volume %q`, name))
			continue
		}
		if v == nil {
			out = append(out, fmt.Sprintf("make the volume (steppe volume create '%s'), or write create = true in its block", name))
			continue
		}
		const elsewhere = "put the volume on another node: steppe volume promote %.8s if it has a standby, " +
			"steppe volume restore from a backup, or steppe volume adopt with a copy of your own"
		what := "it can run only where the volume is"
		switch n := l.state.Node(v.NodeID); {
		case n == nil && v.ID != "":
			what = fmt.Sprintf("run steppe join on that machine, or "+elsewhere, v.ID)
		case n != nil && n.Status == model.NodeStatusDown && v.ID != "":
			what = fmt.Sprintf("bring the node back, or "+elsewhere, v.ID)
		case n != nil && n.Status == model.NodeStatusReady && !n.Ready() && v.Managed():
			what = fmt.Sprintf("open the node again, or move the volume: steppe volume move %.8s NODE, or steppe node drain -enable -move-volumes %s",
				v.ID, n.Name)
		case n != nil && n.Status == model.NodeStatusReady && !n.Ready() && v.ID != "":
			what = fmt.Sprintf("a volume does not move by itself. Open the node again, or stop the job, "+
				"copy the volume's data to another node and run steppe volume adopt -node NODE %.8s", v.ID)
		case n != nil && n.DiskProblem() != "":
			what = n.DiskProblem()
		case n != nil && l.hasOtherWriter(in, claim(r, v, n), n.ID):
			what = "stop its present writer, mount it read-only, or give each instance its own with per_alloc"
		}
		out = append(out, in.name()+needs+name+" on "+l.describeNode(v)+": "+what)
	}
	return out
}

// Released is the HostVolume.Closed of a volume whose Kubernetes claim is being deleted.
const Released = "released"

// InTransit reports whether a volume is closed because its data is being moved or restored.
func InTransit(v *model.HostVolume) bool { return v.Closed != "" && v.Closed != Released }

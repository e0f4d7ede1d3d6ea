package backups

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"iter"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/model/verdict"
)

const kindPath = "path"

func overlap(a, b string) bool { return subpath.Within(a, b) || subpath.Within(b, a) }

// command returns a command line about something in a namespace, ready to be pasted.
func command(name, namespace string, args ...string) string {
	if namespace != model.DefaultNamespace {
		args = append([]string{"-namespace", namespace}, args...)
	}
	return "steppe " + name + " " + strings.Join(seq.Map(args, hint.Word), " ")
}

// nameOf returns the argument that identifies a volume in a CLI command.
func nameOf(snap *state.Snapshot, v *model.HostVolume) string {
	if len(snap.VolumesNamed(v.Namespace, v.Name)) > 1 {
		return v.ID[:min(len(v.ID), shortID)]
	}
	return v.Name
}

// running yields the allocations that have not ended on their node, with their groups.
func running(snap *state.Snapshot) iter.Seq2[*model.Allocation, *model.TaskGroup] {
	return func(yield func(*model.Allocation, *model.TaskGroup) bool) {
		for a := range snap.Allocs(state.Range{}) {
			if g := a.Job.Group(a.TaskGroup); g != nil && !a.ClientTerminal() && !yield(a, g) {
				return
			}
		}
	}
}

func dataPaths(g *model.TaskGroup) (out []string) {
	for _, t := range g.Tasks {
		out = append(out, footprint.DataPaths(g.FootprintOf(t))...)
	}
	return out
}

// mountsLoosely reports whether a group bind-mounts a volume's path, but claims no volume that would keep it on that node.
func mountsLoosely(a *model.Allocation, g *model.TaskGroup, v *model.HostVolume) bool {
	return len(a.Volumes) == 0 && !a.Job.OnEveryNode() && slices.ContainsFunc(dataPaths(g), func(p string) bool { return overlap(p, v.HostPath) })
}

// pins returns the constraints that allow a group only one node.
func pins(job *model.Job, g *model.TaskGroup) []*model.Constraint {
	all := slices.Concat(job.Constraints, g.Constraints)
	for _, t := range g.Tasks {
		all = append(all, t.Constraints...)
	}
	return seq.Select(all, func(c *model.Constraint) bool {
		return strings.Contains(c.LTarget, ".unique.") && slices.Contains([]string{"=", "==", "is"}, c.Operand)
	})
}

// untiedJobs returns the jobs that mount a volume's host path but are not pinned to its node, and so could start elsewhere
// without the data. It leaves out jobs that the caller may not read.
func untiedJobs(who *acl.Principal, snap *state.Snapshot, v *model.HostVolume) (out []string) {
	for a := range snap.AllocsByNode(v.NodeID) {
		g := a.Job.Group(a.TaskGroup)
		isUntied := g != nil && mountsLoosely(a, g, v) && len(pins(a.Job, g)) == 0
		if isUntied && !a.Terminal() && who.May(acl.Namespace, a.Namespace, acl.ReadJob) {
			out = append(out, a.JobID)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// staticInUse builds volume records for the static volumes (those in a node's configuration) that a running allocation writes
// to and that have no record in the state.
func staticInUse(snap *state.Snapshot) (out []model.HostVolume) {
	for a := range running(snap) {
		for _, c := range a.Volumes {
			n := snap.Node(a.NodeID)
			isStatic := c.ID == "" && n != nil && n.HostVolumes[c.Name] != nil
			if !isStatic || c.ReadOnly || footprint.IsSystemPath(c.HostPath) {
				continue
			}
			v := staticRecord(a.Namespace, c.Name, n)
			if volumeOn(snap, a.Namespace, c.Name, n.ID) == nil && !slices.ContainsFunc(out, func(o model.HostVolume) bool { return o.ID == v.ID }) {
				out = append(out, v)
			}
		}
	}
	return out
}

func staticRecord(namespace, name string, n *model.Node) model.HostVolume {
	v := newRecord(namespace, name, path.Clean(n.HostVolumes[name].Path), n)
	v.Static = true
	return v
}

func newRecord(namespace, name, hostPath string, n *model.Node) model.HostVolume {
	return model.HostVolume{
		ID: proposal.ID("backed up path", namespace, name, n.ID), Namespace: namespace, Name: name, HostPath: hostPath,
		NodeID: n.ID, NodeName: n.Name, NodePool: n.NodePool, State: model.VolumeReady,
	}
}

func volumeOn(snap *state.Snapshot, namespace, name, nodeID string) *model.HostVolume {
	return seq.Find(slices.Values(snap.VolumesNamed(namespace, name)), func(v *model.HostVolume) bool { return v.NodeID == nodeID })
}

// uncovered lists the data that backups do not include.
func uncovered(snap *state.Snapshot) []backup.Uncovered {
	var out []backup.Uncovered
	paths := map[string][]string{} // by node: paths that are backed up, or already listed as a volume
	for v := range snap.Volumes(state.Range{}) {
		node := v.NodeID
		if saved := snap.BackupVolume(v.ID); saved != nil && saved.Restore != nil && saved.Restore.LostNodeID != "" {
			paths[saved.Restore.LostNodeID] = append(paths[saved.Restore.LostNodeID], v.HostPath)
		}
		paths[node] = append(paths[node], v.HostPath)
		if !v.BackedUp() && v.State == model.VolumeReady && !footprint.IsSystemPath(v.HostPath) && !verdict.IsDisposable(snap.Namespace(v.Namespace)) {
			out = append(out, uncoveredVolume(snap, v))
		}
	}
	for _, v := range staticInUse(snap) {
		out = append(out, backup.Uncovered{
			Namespace: v.Namespace, Name: v.Name, Kind: "static volume", NodeName: v.NodeName,
			Remedy: command("backup include", v.Namespace, "-node", v.NodeName, v.Name),
		})
	}
	for v := range snap.CSIVolumes(state.Range{}) {
		out = append(out, backup.Uncovered{Namespace: v.Namespace, Name: v.ID, Kind: "CSI or NFS volume", Remedy: "back it up in its storage system"})
	}
	for a, g := range running(snap) {
		if g.KeepsDisk() {
			out = append(out, backup.Uncovered{Namespace: a.Namespace, Name: a.JobID + "." + g.Name, Kind: "sticky disk", Remedy: "keep its data in a volume"})
		}
		for _, p := range dataPaths(g) {
			u := backup.Uncovered{Namespace: a.Namespace, Name: p, Kind: kindPath, NodeName: a.NodeName,
				Remedy: command("backup include", a.Namespace, a.NodeName+":"+p)}
			if strings.Contains(p, "${") {
				u.Remedy = "steppe backup include NODE:PATH, with the path as it is on the node"
			}
			if !slices.ContainsFunc(paths[a.NodeID], func(dir string) bool { return subpath.Within(p, dir) }) {
				out = append(out, u)
			}
		}
	}
	slices.SortFunc(out, func(a, b backup.Uncovered) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name), cmp.Compare(a.NodeName, b.NodeName))
	})
	return slices.Compact(out)
}

func uncoveredVolume(snap *state.Snapshot, v *model.HostVolume) backup.Uncovered {
	u := backup.Uncovered{Namespace: v.Namespace, Name: v.Name, NodeName: v.NodeName, Remedy: command("backup include", v.Namespace, nameOf(snap, v))}
	switch {
	case v.Managed():
		u.Kind = "excluded volume"
	case v.Static:
		u.Kind = "static volume"
	case v.External():
		u.Kind = "plugin volume"
	default:
		u.Kind = "registered volume"
	}
	if job := snap.PolicyOwner(v); job != nil {
		u.Remedy = fmt.Sprintf("write backup = true in the volume block of job %q", job.ID)
	}
	return u
}

var mayRegister = rpc.Can(acl.Namespace, acl.HostVolumeRegister)

// include sets whether backups include a volume. For a plain host path, or a static volume that is not in the state yet, it
// also creates a volume record.
func (h *Handlers) include(ctx context.Context, r *msg.BackupIncludeRequest) (*msg.VolumesResponse, error) {
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	in, namespace := r.Inclusion, r.RequestNamespace()
	var volumes []model.HostVolume
	if in.Path == "" {
		volumes, err = volumesToInclude(snap, namespace, in)
	} else if err = mayRegister.Check(rpc.PrincipalOf(ctx), namespace); err == nil {
		volumes, err = h.pathToInclude(ctx, snap, namespace, in)
	}
	for i := range volumes {
		failed := setPolicy(rpc.PrincipalOf(ctx), snap, &volumes[i], !in.Exclude)
		err = cmp.Or(err, failed)
	}
	if err != nil {
		return nil, err
	}
	out := &msg.VolumesResponse{}
	for _, v := range volumes {
		written, err := h.writer.Propose(ctx, "", &fsm.PutVolume{Volume: v})
		if err != nil {
			return nil, err
		}
		out.Index, out.Volumes = written.Index, append(out.Volumes, &v)
	}
	return out, nil
}

func setPolicy(who *acl.Principal, snap *state.Snapshot, v *model.HostVolume, include bool) error {
	if v.PluginID == "" {
		if err := mayRegister.Check(who, v.Namespace); err != nil {
			return err
		}
	}
	if job := snap.PolicyOwner(v); job != nil {
		return conflict("the volume block of job %q has the settings of volume %q: write backup = %t there", job.ID, v.Name, include)
	}
	if c := snap.BackupConfig(); include && c != nil && c.Destination.MachineID == v.NodeID && overlap(c.Destination.Address, v.HostPath) {
		return invalid("%s overlaps the directory of the backups, which would then contain themselves", v.HostPath)
	}
	policy := *cmp.Or(v.Policy, &model.VolumePolicy{})
	policy.Backup, policy.SetBy = &include, ""
	v.Policy = &policy
	return nil
}

// volumesToInclude finds volumes by name, on one node or on all nodes, or finds a single volume by its ID.
func volumesToInclude(snap *state.Snapshot, namespace string, in backup.Inclusion) (out []model.HostVolume, err error) {
	for _, v := range snap.VolumesNamed(namespace, in.Volume) {
		out = append(out, *v)
	}
	ns := snap.Namespace(namespace)
	for _, n := range snap.NodesOffering(in.Volume) {
		if ns != nil && ns.AllowsPool(n.NodePool) && volumeOn(snap, namespace, in.Volume, n.ID) == nil {
			out = append(out, staticRecord(namespace, in.Volume, n))
		}
	}
	if len(out) == 0 && len(in.Volume) >= shortID {
		for v := range snap.Volumes(state.Range{Namespace: namespace, Prefix: in.Volume}) {
			out = append(out, *v)
		}
	}
	out = slices.DeleteFunc(out, func(v model.HostVolume) bool {
		return v.Namespace != namespace || in.NodeID != "" && v.NodeID != in.NodeID
	})
	switch {
	case len(out) > 0:
		return out, nil
	case snap.CSIVolume(namespace, in.Volume) != nil:
		return nil, invalid("backups cannot include the CSI or NFS volume %q: back it up in its storage system", in.Volume)
	}
	return nil, model.Errorf(model.CodeNotFound, "no volume %.128q: see steppe volume list. For a path, write NODE:/PATH", in.Volume)
}

// pathToInclude returns the existing volume at a path of a node, or else a new one.
func (h *Handlers) pathToInclude(ctx context.Context, snap *state.Snapshot, namespace string, in backup.Inclusion) ([]model.HostVolume, error) {
	dir, n, ns := path.Clean(in.Path), snap.Node(in.NodeID), snap.Namespace(namespace)
	switch {
	case !path.IsAbs(dir) || len(dir) > maxAddress || in.Volume != "":
		return nil, invalid("give either a volume, or a node and an absolute path of at most %d bytes", maxAddress)
	case n == nil:
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	case ns == nil || !ns.AllowsPool(n.NodePool):
		return nil, invalid("namespace %.128q does not exist, or does not allow the node pool of node %s", namespace, n.Name)
	case footprint.IsSystemPath(dir):
		return nil, invalid("%s belongs to the system, and a restore would replace it as a whole: include the directories in it that have data", dir)
	}
	for v := range snap.Volumes(state.Range{}) {
		switch {
		case v.NodeID != n.ID:
		case v.HostPath == dir && v.Namespace == namespace:
			return []model.HostVolume{*v}, nil
		case v.BackedUp() && overlap(v.HostPath, dir) && !in.Exclude:
			return nil, conflict("%s overlaps %s, which backups include already", dir, v.HostPath)
		}
	}
	if in.Exclude {
		return nil, model.Errorf(model.CodeNotFound, "%s:%s is not included", n.Name, dir)
	}
	v := newRecord(namespace, pathName(dir), dir, n)
	if snap.Volume(v.ID) != nil { // a restore has moved the volume with this ID to another node
		v.ID = proposal.RandomID()
	}
	if err := h.checkPath(ctx, v); err != nil {
		return nil, err
	}
	return []model.HostVolume{v}, nil
}

var notInNames = lazy.Regexp(`[^a-zA-Z0-9_/-]`)

// pathName returns the name of the volume for a path, such as path.srv.data. Different paths get different names.
func pathName(dir string) string {
	const most = 110
	plain := notInNames().ReplaceAllString(dir, "_")
	name := "path" + strings.ReplaceAll(plain, "/", ".")
	if plain == dir && len(name) <= most {
		return name
	}
	return fmt.Sprintf("%.*s-%08x", most, name, crc32.ChecksumIEEE([]byte(dir)))
}

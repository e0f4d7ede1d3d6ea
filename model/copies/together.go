package copies

import (
	"cmp"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/tenancy"
)

// MarkerPrefix starts the name of a marker: an empty volume that records which node has the data of a Compose
// service's absolute path.
const MarkerPrefix = "node.path"

// State is the cluster state that this package reads.
type State interface {
	JobsWithVolumes(namespace string) iter.Seq[*model.Job]
	AllocsByNode(id string) iter.Seq[*model.Allocation]
	VolumesNamed(namespace, name string) []*model.HostVolume
	Namespace(name string) *tenancy.Namespace
}

// User is a group that uses a volume.
type User struct {
	Job   *model.Job
	Group *model.TaskGroup
}

// Set is the volumes of one node that must stay together, because an instance needs all of its volumes on one node.
type Set struct {
	Volumes []*model.HostVolume // by name
	Users   []User
	// Obstacle says why the volumes cannot leave their node; "" if they can.
	Obstacle string
}

// use holds the names of the volumes that one instance uses.
type use struct {
	User
	names []string
}

// uses maps each volume name to the instances that use it. That includes both the instances that the jobs specify and those
// still running on v's node.
func uses(s State, v *model.HostVolume) map[string][]*use {
	out := map[string][]*use{}
	add := func(job *model.Job, g *model.TaskGroup, requests []*model.VolumeRequest, index int) {
		u := &use{User: User{job, g}}
		for _, r := range requests {
			if !r.IsCSI() {
				name := r.SourceFor(index)
				u.names = append(u.names, name)
				out[name] = append(out[name], u)
			}
		}
	}
	for job := range s.JobsWithVolumes(v.Namespace) {
		if job.ParentID != "" {
			continue // a child job requests the same volumes as its parent
		}
		for _, g := range job.TaskGroups {
			requests, instances := g.VolumeRequests(), 1
			if slices.ContainsFunc(requests, func(r *model.VolumeRequest) bool { return r.PerAlloc }) {
				instances = max(g.Count, model.AllocIndex(v.Name)+1, 1)
			}
			for i := range instances {
				add(job, g, requests, i)
			}
		}
	}
	for a := range s.AllocsByNode(v.NodeID) {
		if g := a.Job.Group(a.TaskGroup); g != nil && a.Namespace == v.Namespace && !a.ClientTerminal() {
			add(a.Job, g, g.VolumeRequests(), a.Index())
		}
	}
	return out
}

// Together returns the volumes that must stay on the same node as the given one. Volumes that Steppe did not create are
// excluded: they never move, and another node may have its own with the same name.
func Together(s State, v *model.HostVolume) *Set {
	set := &Set{Volumes: []*model.HostVolume{v}}
	if !v.Managed() {
		set.Obstacle = fmt.Sprintf("Steppe did not make volume %q, and cannot move it: copy its data, and run steppe volume adopt", v.Name)
		return set
	}
	byName := uses(s, v)
	seen := map[string]bool{v.Name: true}
	for i := 0; i < len(set.Volumes); i++ {
		member := set.Volumes[i]
		for _, u := range byName[member.Name] {
			set.addUser(u.User, member)
			for _, name := range u.names {
				if other := on(s, v.Namespace, name, v.NodeID); !seen[name] && other != nil && other.Managed() {
					set.Volumes = append(set.Volumes, other)
				}
				seen[name] = true
			}
		}
		if strings.HasPrefix(member.Name, MarkerPrefix) {
			set.Obstacle = fmt.Sprintf(
				"volume %q stands for an absolute path of node %s that a Compose service writes to, and Steppe does not move such paths: "+
					"put the data into a named volume with steppe volume import", member.Name, v.NodeName)
		}
	}
	slices.SortFunc(set.Volumes, func(a, b *model.HostVolume) int { return strings.Compare(a.Name, b.Name) })
	return set
}

func (set *Set) addUser(u User, v *model.HostVolume) {
	if u.Job.OnEveryNode() {
		set.Obstacle = fmt.Sprintf("volume %q belongs to the %s job %q, which has one on each node", v.Name, u.Job.Type, u.Job.ID)
	}
	if slices.ContainsFunc(u.Group.Tasks, func(t *model.Task) bool { return t.Env[replica.Env] != "" }) {
		set.Obstacle = fmt.Sprintf("volume %q belongs to the database %s, which has a replica: use steppe db switch, or drain the node", v.Name, u.Job.ID)
	}
	seq.AddOnce(&set.Users, u)
}

// on returns a node's volume with the given name, or nil.
func on(s State, namespace, name, nodeID string) *model.HostVolume {
	return seq.Find(slices.Values(s.VolumesNamed(namespace, name)), func(v *model.HostVolume) bool { return v.NodeID == nodeID })
}

// Names returns the names of the volumes.
func (set *Set) Names() []string {
	return seq.Map(set.Volumes, func(v *model.HostVolume) string { return v.Name })
}

// Jobs returns the IDs of the jobs that use the volumes, in order.
func (set *Set) Jobs() []string {
	ids := map[string]bool{}
	for _, u := range set.Users {
		ids[u.Job.ID] = true
	}
	return seq.SortedKeys(ids)
}

// StandbyEvery returns the shortest interval at which any of these volumes wants its standby copy on another node refreshed, or
// 0 if none wants one. It applies to all of them, since a job cannot start with only some of its volumes.
func (set *Set) StandbyEvery() (every time.Duration) {
	for _, v := range set.Volumes {
		if own := v.Policy.StandbyEvery(); own > 0 {
			every = min(cmp.Or(every, own), own)
		}
	}
	return every
}

// Unfenced returns a group that uses the volumes and keeps running when its node is disconnected, or nil.
func (set *Set) Unfenced() *User {
	for i, u := range set.Users {
		if !u.Job.Stop && u.Group.StopAfter() == 0 {
			return &set.Users[i]
		}
	}
	return nil
}

// Refusal returns why the volumes cannot be placed on a node, or "" if they can. It does not check whether their jobs could run there.
func (set *Set) Refusal(s State, n *model.Node) string {
	first := set.Volumes[0]
	ns := s.Namespace(first.Namespace)
	switch {
	case n.ID == first.NodeID:
		return "it has the volume already"
	case n.Status != model.NodeStatusReady:
		return "it is " + n.Status
	case !n.Ready():
		return "it is draining or ineligible"
	case n.DiskProblem() != "":
		return n.DiskProblem()
	case ns == nil || !ns.AllowsPool(n.NodePool):
		return fmt.Sprintf("namespace %q does not allow its node pool %q", first.Namespace, n.NodePool)
	}
	for _, v := range set.Volumes {
		switch {
		case n.HostVolumes[v.Name] != nil || on(s, v.Namespace, v.Name, n.ID) != nil:
			return fmt.Sprintf("it has another volume named %q", v.Name)
		case v.SizeMB > 0 && n.Attributes[AttrImages] != "true":
			return fmt.Sprintf("volume %q has a size, and that needs btrfs and btrfs-progs there", v.Name)
		}
	}
	return ""
}

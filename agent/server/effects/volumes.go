package effects

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/verdict"
)

// CheckVolumes refuses a write after which a task goes on without the data that it has in a volume: it no longer mounts the volume,
// or a new name or namespace gives it an empty one. A task that ends for good is no such case, and its volumes stay.
// registered are the jobs whose authors have not said that they mean it, and givenUp those that the write deletes, or that
// its files no longer have.
func CheckVolumes(before, after *state.Snapshot, registered, givenUp []model.NamespacedID) error {
	var arrived []apps.Unit
	for _, u := range tasksOf(after, registered) {
		if _, existed := sameTask(before, u); !existed {
			arrived = append(arrived, u)
		}
	}
	if err := checkAnonymous(before, tasksOf(before, givenUp), arrived); err != nil {
		return err
	}
	var left []leftVolume
	for _, was := range tasksOf(before, slices.Concat(registered, givenUp)) {
		if !KeepsData(before, was.Job) || followsKubernetes(before, after.Job(was.Job.Namespace, was.Job.ID)) {
			continue
		}
		isRegistered := slices.Contains(registered, model.NamespacedID{Namespace: was.Job.Namespace, ID: was.Job.ID})
		if now, stays := successorOf(after, was); stays && isRegistered {
			left = append(left, leftBehind(before, was, now)...)
		} else {
			left = append(left, leftByRenaming(before, was, arrived)...)
		}
	}
	if len(left) == 0 {
		return nil
	}
	return model.Errorf(model.CodeConflict, "%s", describeLeft(before, left))
}

// checkAnonymous refuses to rename the job of a task that has anonymous volumes, because those pass on only within a job.
func checkAnonymous(before *state.Snapshot, leaving, arrived []apps.Unit) error {
	for _, was := range leaving {
		i := slices.IndexFunc(arrived, func(now apps.Unit) bool { return programOf(now.Task) == programOf(was.Task) })
		if i < 0 || verdict.IsDisposable(before.Namespace(was.Job.Namespace)) {
			continue
		}
		for a := range before.AllocsByJob(was.Job.Namespace, was.Job.ID) {
			t := a.TaskStates[was.Task.Name]
			if a.Terminal() || t == nil || len(t.AnonymousVolumes) == 0 {
				continue
			}
			return model.Errorf(model.CodeConflict, "job %s would start without the data that job %s has in no named volume: see steppe app files. "+
				"First mount one there under the old name, and the data moves in. If it is meant, give -force",
				hint.Qualified(arrived[i].Job.Namespace, arrived[i].Job.ID), hint.Qualified(was.Job.Namespace, was.Job.ID))
		}
	}
	return nil
}

// KeepsData reports whether a job, which may be nil, has volumes whose data its next version needs.
func KeepsData(snap *state.Snapshot, job *model.Job) bool {
	if job == nil || job.ActsFor != nil || verdict.IsDisposable(snap.Namespace(job.Namespace)) {
		return false
	}
	return !apps.RunsOnce(job) && slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool { return len(g.VolumeRequests()) > 0 })
}

// followsKubernetes reports whether a job, which may be nil, is that of a workload, or has just become one. In Kubernetes a pod may
// drop a claim, which stays, and kubectl and Helm could not say that they mean it.
func followsKubernetes(before *state.Snapshot, job *model.Job) bool {
	return job != nil && (before.ObjectOfJob(job.Namespace, job.ID) != nil || job.Group(job.ID).BindsLate())
}

// tasksOf differs from apps.Units in that it has the sidecars too.
func tasksOf(snap *state.Snapshot, ids []model.NamespacedID) (tasks []apps.Unit) {
	for _, id := range ids {
		job := snap.Job(id.Namespace, id.ID)
		if job == nil {
			continue
		}
		for _, g := range job.TaskGroups {
			for _, t := range g.Tasks {
				tasks = append(tasks, apps.Unit{Job: job, Group: g, Task: t})
			}
		}
	}
	return tasks
}

// sameTask finds a task of one state in another.
func sameTask(snap *state.Snapshot, u apps.Unit) (apps.Unit, bool) {
	job := snap.Job(u.Job.Namespace, u.Job.ID)
	if g := job.Group(u.Group.Name); g != nil {
		if t := seq.Find(slices.Values(g.Tasks), func(t *model.Task) bool { return t.Name == u.Task.Name }); t != nil {
			return apps.Unit{Job: job, Group: g, Task: t}, true
		}
	}
	return apps.Unit{}, false
}

// successorOf is like sameTask, but the only task of a job may also get another name.
func successorOf(snap *state.Snapshot, u apps.Unit) (apps.Unit, bool) {
	now := tasksOf(snap, []model.NamespacedID{{Namespace: u.Job.Namespace, ID: u.Job.ID}})
	wasAlone := len(u.Job.TaskGroups) == 1 && len(u.Group.Tasks) == 1
	if wasAlone && len(now) == 1 {
		return now[0], true
	}
	return sameTask(snap, u)
}

// leftByRenaming looks among the new tasks for one that was under another name. Nothing says that a write renames, so that is a task
// of the same name in another namespace, or one with the same program and a volume at the same path.
func leftByRenaming(before *state.Snapshot, was apps.Unit, arrived []apps.Unit) (left []leftVolume) {
	for _, now := range arrived {
		sameName := now.Job.ID == was.Job.ID && now.Task.Name == was.Task.Name
		if !sameName && programOf(now.Task) != programOf(was.Task) {
			continue
		}
		found := leftBehind(before, was, now)
		if len(found) == 0 && mountsAnyOf(now, was) {
			return nil // it has the data, whatever other tasks run the same program
		}
		if left == nil {
			left = seq.Select(found, func(l leftVolume) bool { return sameName || l.instead != nil })
		}
	}
	return left
}

func programOf(t *model.Task) string {
	if image, ok := t.Config["image"].(string); ok {
		return images.Repository(image)
	}
	return fmt.Sprint(t.Config["command"])
}

// mountsAnyOf reports whether a task has a volume at a path at which another has one.
func mountsAnyOf(u, other apps.Unit) bool {
	others := other.Group.Mounts(other.Task)
	return slices.ContainsFunc(u.Group.Mounts(u.Task), func(m model.Mount) bool {
		return slices.ContainsFunc(others, func(o model.Mount) bool { return o.Path == m.Path })
	})
}

// leftVolume is a volume with data that a task's successor lacks.
type leftVolume struct {
	was, now apps.Unit
	mount    model.Mount
	// instead is the volume that the successor would make at the same path, or nil.
	instead *model.VolumeRequest
}

func leftBehind(before *state.Snapshot, was, now apps.Unit) (left []leftVolume) {
	mounts := now.Group.Mounts(now.Task)
	for _, m := range was.Group.Mounts(was.Task) {
		isSame := func(other model.Mount) bool {
			return now.Job.Namespace == was.Job.Namespace && other.Volume.SourceFor(0) == m.Volume.SourceFor(0)
		}
		if m.Volume.ReadOnly || slices.ContainsFunc(mounts, isSame) || !exists(before, was.Job.Namespace, m.Volume) {
			continue
		}
		l := leftVolume{was: was, now: now, mount: m}
		switch cover, covered := coverOf(mounts, m.Path); {
		case covered && exists(before, now.Job.Namespace, cover.Volume): // the user has prepared it
			continue
		case covered && cover.Path == m.Path:
			l.instead = cover.Volume
		case !covered && isMounted(now.Task, m.Path): // a path of the node, or memory
			continue
		}
		left = append(left, l)
	}
	return left
}

// exists reports whether a volume has been made, and so may have data.
func exists(snap *state.Snapshot, namespace string, r *model.VolumeRequest) bool {
	name := r.SourceFor(0)
	if r.IsCSI() {
		return snap.CSIVolume(namespace, name) != nil
	}
	return len(snap.VolumesNamed(namespace, name)) > 0 || len(snap.NodesOffering(name)) > 0
}

// coverOf returns the innermost mount at or above a directory.
func coverOf(mounts []model.Mount, dir string) (cover model.Mount, found bool) {
	for _, m := range mounts {
		if subpath.Within(dir, m.Path) && len(m.Path) > len(cover.Path) {
			cover, found = m, true
		}
	}
	return cover, found
}

// isMounted reports whether a task mounts anything at a directory, or above it.
func isMounted(t *model.Task, dir string) bool {
	for ; dir != "/"; dir = path.Dir(dir) {
		if !slices.Contains(images.AnonymousPaths(t, []string{dir}), dir) {
			return true
		}
	}
	return false
}

func describeLeft(before *state.Snapshot, left []leftVolume) string {
	var losses, commands []string
	for _, l := range left {
		job, volume := hint.Qualified(l.now.Job.Namespace, l.now.Job.ID), hint.Qualified(l.was.Job.Namespace, l.mount.Volume.SourceFor(0))
		if l.instead == nil {
			seq.AddOnce(&losses, fmt.Sprintf("job %s would no longer mount the volume %s at %s, and go on without its data", job, volume, l.mount.Path))
			continue
		}
		seq.AddOnce(&losses, fmt.Sprintf("job %s would leave the volume %s behind, and start with an empty one at %s", job, volume, l.mount.Path))
		for _, command := range l.copyCommands(before) {
			seq.AddOnce(&commands, command)
		}
	}
	text := strings.Join(seq.Abridge(losses, maxNamed), "; ") + ". Put that back, or if it is meant, give -force " +
		"(to Nomad's clients, -policy-override): the old data then stays in its volume"
	if len(commands) > 0 {
		text += ". To take the data along, run this first:\n  " + strings.Join(commands, "\n  ")
	}
	return text
}

// copyCommands returns the commands that fill the successor's volumes. Each copy stays on its node, so those of one group stay together.
func (l leftVolume) copyCommands(snap *state.Snapshot) (commands []string) {
	if l.mount.Volume.IsCSI() || l.instead.IsCSI() {
		return nil
	}
	from, to := l.was.Job.Namespace, l.now.Job.Namespace
	count := 1
	if l.mount.Volume.PerAlloc && l.instead.PerAlloc {
		count = max(1, l.was.Group.Count)
	}
	for i := range count {
		for _, v := range snap.VolumesNamed(from, l.mount.Volume.SourceFor(i)) {
			node := "-node " + hint.Word(v.NodeName) + " "
			commands = append(commands, fmt.Sprintf("steppe volume export %s | steppe volume import %s",
				hint.InNamespace(from, node+hint.Word(v.Name)), hint.InNamespace(to, node+hint.Word(l.instead.SourceFor(i)))))
		}
	}
	if len(commands) == 0 {
		return nil
	}
	first := []string{"steppe job stop " + hint.InNamespace(from, hint.Word(l.was.Job.ID))}
	if snap.Namespace(to) == nil {
		first = append(first, "steppe namespace apply "+to)
	}
	return append(first, commands...)
}

package view

import (
	"iter"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// entry is a Raft log entry, with the snapshots before and after it.
type entry struct {
	before, after *Reader
	changes       []state.Change
}

// Touched returns the objects that one log entry may have created, changed or deleted, sorted and without duplicates. A watch
// saves work by passing the Reader after of one call as the Reader before of the next.
func Touched(res *kinds.Resource, before, after *Reader, changes []state.Change) []Name {
	e := &entry{before, after, changes}
	var names nameSet
	for row := range e.rows(res.Group, res.Kind) {
		names.add(row.Key.Namespace, row.Key.Name)
	}
	if s := sourceOf(res); s.touched != nil {
		s.touched(e, &names)
	}
	return names.sorted(res)
}

func (e *entry) readers() []*Reader { return []*Reader{e.before, e.after} }

// pairs yields the old and the new version of each changed row of a table. The old one is nil for a created row, and the new
// one for a deleted row.
func pairs[T any](e *entry, table state.Table) iter.Seq2[*T, *T] {
	return func(yield func(*T, *T) bool) {
		for i := range e.changes {
			if c := &e.changes[i]; c.Table == table && !yield(state.Rows[T](c)) {
				return
			}
		}
	}
}

// changed yields the old and the new form of each changed row of a table.
func changed[T any](e *entry, table state.Table) iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for was, is := range pairs[T](e, table) {
			if was != nil && !yield(was) || is != nil && !yield(is) {
				return
			}
		}
	}
}

// rows yields the old and the new form of the changed objects of a kind.
func (e *entry) rows(group, kind string) iter.Seq[*kube.Object] {
	return func(yield func(*kube.Object) bool) {
		for row := range changed[kube.Object](e, state.TableObjects) {
			if row.Key.Group == group && row.Key.Kind == kind && !yield(row) {
				return
			}
		}
	}
}

// jobs returns the jobs for which this Raft log entry has changed any related row.
func (e *entry) jobs() map[Name]bool {
	out := map[Name]bool{}
	for _, c := range e.changes {
		for _, row := range [...]any{c.Before, c.After} {
			if id := jobOfRow(row); id.Name != "" {
				out[id] = true
			}
		}
	}
	return out
}

func jobOfRow(row any) Name {
	switch v := row.(type) {
	case *kube.Object:
		return Name{v.Key.Namespace, v.Job}
	case *model.Job:
		return Name{v.Namespace, v.ID}
	case *model.Allocation:
		return Name{v.Namespace, v.JobID}
	case *model.Evaluation:
		return Name{v.Namespace, v.JobID}
	case *model.Deployment:
		return Name{v.Namespace, v.JobID}
	case *state.ScalingEvents:
		return Name{v.Namespace, v.JobID}
	}
	return Name{}
}

// workloads returns the old and new versions of the workloads that may have changed. A change to a CronJob affects its Jobs, and vice versa.
func (e *entry) workloads() []*workload {
	var out []*workload
	jobs := e.jobs()
	for _, r := range e.readers() {
		for id := range jobs {
			if w := r.workloadOfJob(id); w != nil && w.isLaunch() {
				out = append(out, w, r.workloadOf(w.row))
			} else if w != nil {
				out = append(out, w)
			}
		}
		for row := range changed[kube.Object](e, state.TableObjects) {
			if w := r.workload(row.Key.Kind, Name{row.Key.Namespace, row.Key.Name}); w != nil {
				out = append(append(out, w), r.launches(w)...)
			}
		}
	}
	return out
}

// allocs calls visit for each allocation whose pod this log entry may have changed. It does so for both the state before the
// entry and the state after it.
func (e *entry) allocs(visit func(*Reader, *model.Allocation)) {
	ids := map[string]bool{}
	for a := range changed[model.Allocation](e, state.TableAllocs) {
		ids[a.ID] = true
	}
	for job, all := range e.jobsOfPods() {
		for a := range e.after.snap.AllocsByJob(job.Namespace, job.Name) {
			if all || a.ClientTerminal() {
				ids[a.ID] = true
			}
		}
	}
	for _, node := range e.movedNodes() {
		for a := range e.after.snap.AllocsByNode(node) {
			ids[a.ID] = true
		}
	}
	for _, r := range e.readers() {
		for id := range ids {
			if a := r.snap.Alloc(id); a != nil {
				visit(r, a)
			}
		}
	}
}

// jobsOfPods returns the changed jobs whose pods may be affected. A value of true means that all of the job's pods may have
// changed, and false only the visibility of the ended ones.
func (e *entry) jobsOfPods() map[Name]bool {
	out := map[Name]bool{}
	for was, is := range pairs[model.Job](e, state.TableJobs) {
		switch {
		case is == nil:
			out[Name{was.Namespace, was.ID}] = true
		case was == nil || was.JobModifyIndex != is.JobModifyIndex:
			out[Name{is.Namespace, is.ID}] = true
		case !maps.Equal(was.Counts(), is.Counts()) && !out[Name{is.Namespace, is.ID}]:
			out[Name{is.Namespace, is.ID}] = false
		}
	}
	for row := range changed[kube.Object](e, state.TableObjects) {
		if row.Job == "" {
			continue
		}
		out[Name{row.Key.Namespace, row.Job}] = true
		for launch := range e.after.snap.JobsByParent(row.Key.Namespace, row.Job) {
			out[Name{launch.Namespace, launch.ID}] = true
		}
	}
	return out
}

// movedNodes returns the IDs of the nodes that were added or removed, or whose name or address has changed.
func (e *entry) movedNodes() []string {
	var out []string
	renamed := false
	for was, is := range pairs[model.Node](e, state.TableNodes) {
		if was == nil || is == nil || was.Name != is.Name {
			renamed = true
		} else if addressOf(was) != addressOf(is) {
			out = append(out, is.ID)
		}
	}
	if !renamed {
		if e.after.nodeNames == nil {
			e.after.nodeNames = e.before.names() // reuse the names, so that a watch need not read all nodes for every entry
		}
		return out
	}
	was, is := e.before.names().byID, e.after.names().byID
	for _, names := range []map[string]string{was, is} {
		for id := range names {
			if was[id] != is[id] {
				out = append(out, id)
			}
		}
	}
	return out
}

// addressesChanged reports whether the cluster is reached at other addresses than before.
func (e *entry) addressesChanged() bool {
	for was, is := range pairs[model.Node](e, state.TableNodes) {
		if servingAddress(was) != servingAddress(is) {
			return !slices.Equal(e.before.nodeAddresses(), e.after.nodeAddresses())
		}
	}
	return false
}

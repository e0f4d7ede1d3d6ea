package fsm

import (
	"bytes"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// separateNamespaces handles the snapshot's namespaces whose name another one has now. The restore treats that other one as
// deleted, so nothing of it is carried over.
func (r *rewinder) separateNamespaces() error {
	var others []string
	for saved := range r.saved.Namespaces(state.Range{}) {
		live := r.Live.Namespace(saved.Name)
		next := *saved
		switch preview := repos.OwnerOf(saved); {
		case live == nil:
			next.Since = r.returnIndex(saved)
		case r.sameNamespace(saved, live), r.MergeNamespaces, preview != "" && preview == repos.OwnerOf(live):
			next.ID, next.Merged = live.ID, live.Merged
			next.Absorb(saved)
			if r.past {
				next.Since = max(saved.Since, live.Since)
			}
		default:
			if err := r.checkSeparable(live); err != nil {
				return err
			}
			next.Since, others = r.tx.index, append(others, saved.Name)
		}
		if next.Since != saved.Since || !slices.Equal(next.IDs(), saved.IDs()) {
			r.tx.Put(&next)
		}
	}
	return r.dropFromLive(others)
}

func (r *rewinder) sameNamespace(saved, live *tenancy.Namespace) bool {
	if r.past || saved.ID != "" && live.ID != "" && !r.descends() {
		return saved.Same(live)
	}
	// An earlier version has restored this cluster from the other, and both have given their namespaces IDs since.
	return saved.Same(live) || saved.ID == "" || live.ID == "" || saved.CreateIndex == live.CreateIndex
}

// returnIndex returns the Since of a namespace that the restore brings back.
func (r *rewinder) returnIndex(ns *tenancy.Namespace) uint64 {
	deleted := slices.Collect(seq.Filter(r.Live.Trash(""), func(item *trash.Item) bool { return item.Tenant != nil && item.Name == ns.Name }))
	alone := slices.ContainsFunc(deleted, func(item *trash.Item) bool {
		return item.Tenant.Same(ns) && !item.NameReused && item.Tenant.Since == ns.Since
	})
	if alone || !r.past && len(deleted) == 0 {
		return ns.Since
	}
	return r.tx.index
}

// checkSeparable refuses to remove a namespace that has what a restore keeps.
func (r *rewinder) checkSeparable(ns *tenancy.Namespace) error {
	in := state.Range{Namespace: ns.Name}
	kept := exists(r.Live.Volumes(in)) || exists(r.Live.CSIVolumes(in)) || r.past && exists(r.Live.Sources(in))
	if !kept {
		return nil
	}
	return model.Errorf(model.CodeConflict, "the namespace %q of the snapshot is not the one that has this name now, and would get its data. "+
		"Nothing was changed. If both are the same team's, add -merge-namespaces (?merge_namespaces=true). Otherwise delete the volumes and "+
		"repositories of the present one first, or get single things back with steppe undo -from", ns.Name)
}

// dropFromLive replaces r.Live by a copy that lacks some namespaces.
func (r *rewinder) dropFromLive(namespaces []string) error {
	if len(namespaces) == 0 {
		return nil
	}
	var encoded bytes.Buffer
	store := state.New()
	if _, err := r.Live.WriteTo(&encoded); err != nil {
		return err
	}
	if err := store.Restore(&encoded); err != nil {
		return err
	}
	x := &tx{Txn: store.Begin(r.Live.Index()), index: r.tx.index, time: r.tx.time}
	err := x.Do(func() error {
		for _, name := range namespaces {
			for _, job := range slices.Collect(x.JobsIn(name)) {
				x.purgeJob(job)
			}
			deleteAll(x.Txn, x.AllocsIn(name))
			deleteAll(x.Txn, x.ObjectsIn(name))
			deleteAll(x.Txn, x.Variables(state.Range{Namespace: name}))
			x.revokeGrants(x.NamespaceItem(x.Txn.Namespace(name)))
			x.dropLeftovers(name)
			x.Delete(x.Txn.Namespace(name))
		}
		return nil
	})
	x.Publish()
	r.Live = store.Snapshot()
	return err
}

// settleNames ends a restore as the creation of each of its namespaces would.
func (r *rewinder) settleNames() {
	for _, ns := range slices.Collect(r.tx.Namespaces(state.Range{})) {
		if !ns.Same(r.Live.Namespace(ns.Name)) {
			r.tx.takeName(ns)
		}
	}
	r.tx.identifyAll()
}

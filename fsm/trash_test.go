package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

func (d draw) trashing() fsm.Body {
	job := d.spec(d.namespace())
	ref := trash.Ref{Namespace: job.Namespace, Kind: trash.Job, Name: job.ID}
	switch d.of("register", "purge", "undelete", "erase") {
	case "register":
		return &fsm.RegisterJob{Job: job}
	case "purge":
		return &fsm.DeregisterJob{Namespace: job.Namespace, ID: job.ID, Purge: true, Forever: d.count(3) == 3}
	case "undelete":
		return &fsm.Undelete{Item: trash.Item{Entry: trash.Entry{Ref: ref}, Jobs: []trash.JobVersion{{Job: job}}}, Register: &fsm.RegisterJob{Job: job}}
	}
	ref.Index = uint64(d.count(20))
	return &fsm.EraseTrash{Items: []trash.Ref{ref}}
}

// terminating starts the deletion of the namespace "other" as the Kubernetes API does.
func terminating() fsm.Body {
	return &fsm.WriteObjects{Put: []kube.Object{{Key: kube.Key{Kind: "Namespace", Name: "other"}, DeleteTime: 1}}}
}

func otherVolume() fsm.Body {
	return &fsm.PutVolume{Volume: model.HostVolume{ID: "v2", Namespace: "other", Name: "data", NodeID: "node1"}}
}

func (d draw) trashingVolumes() fsm.Body {
	return []fsm.Body{otherVolume(), terminating(), &fsm.DeleteNamespace{Name: "other"}, &fsm.EraseTrash{Volumes: []string{"v2"}}}[d.count(3)]
}

func TestVolumesFollowTheirNamespace(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.FeatureLevel{Level: levelOperators}, &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}}, otherVolume())
	saved := m.restored()
	expect := func(when string, snap *state.Snapshot, live, trashed int) {
		if got := [2]int{snap.Count(state.TableVolumes), snap.Count(state.TableTrashedVolumes)}; got != [2]int{live, trashed} {
			t.Errorf("%s: got %v live and trashed volumes, want %d and %d", when, got, live, trashed)
		}
	}
	m.fails(model.CodeConflict, &fsm.DeleteNamespace{Name: "other"})
	m.must(terminating(), &fsm.DeleteNamespace{Name: "other"})
	expect("after the deletion", m.snap(), 0, 1)
	restored, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	expect("after a restore", restored, 1, 0)
	deleted := m.restored()
	m.must(&fsm.Undelete{Item: *slices.Collect(m.snap().Trash(""))[0]})
	expect("after an undo", m.snap(), 1, 0)
	if restored, err = m.rewound(deleted); err != nil {
		t.Fatal(err)
	}
	expect("after a restore to before the undo", restored, 1, 0)
}

func TestFullTrashDisplacesOnlyTheLargestShare(t *testing.T) {
	m := newMachine(t)
	discard := func(namespace, path string, bytes int) {
		m.must(&fsm.PutVariable{Namespace: namespace, Path: path, Data: make([]byte, bytes)})
		m.must(&fsm.DeleteVariable{Namespace: namespace, Path: path})
	}
	m.must(&fsm.FeatureLevel{Level: levelKeeping - 1})
	discard("default", "before-the-upgrade", 1)
	m.must(&fsm.FeatureLevel{Level: levelKeeping}, &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "other"}})
	discard("other", "busy/other", 6<<20)
	discard("default", "quiet/a", 1)
	for i := range 4 {
		discard("default", fmt.Sprint("busy/", i), 6<<20)
	}
	got := seq.Map(slices.Collect(m.snap().Trash(model.AllNamespaces)), func(i *trash.Item) string { return i.Name })
	if want := []string{"quiet/a", "busy/2", "busy/3", "busy/other"}; !slices.Equal(got, want) {
		t.Errorf("trash = %q, want %q", got, want)
	}
}

func TestTooLargeForTheTrashIsRefused(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelKeeping})
	m.must(&fsm.RegisterJob{Job: testJob("big", 1), Submission: &model.JobSubmission{Source: strings.Repeat("x", trash.MaxBytes)}})
	m.fails(model.CodeConflict, &fsm.DeregisterJob{Namespace: "default", ID: "big", Purge: true})
	m.must(&fsm.DeregisterJob{Namespace: "default", ID: "big", Purge: true, Forever: true})
	if got := m.snap().Count(state.TableTrash); got != 0 {
		t.Errorf("%d items in the trash, want 0", got)
	}
}

func volumeOn(id, node string) fsm.Body {
	return &fsm.PutVolume{Volume: model.HostVolume{ID: id, Namespace: "default", Name: "data", NodeID: node, SizeMB: 100, State: model.VolumeReady}}
}

func undoVolume(m *machine, id string) fsm.Body {
	return &fsm.Undelete{Item: *m.snap().Trashed(m.snap().TrashedVolume(id).Of)}
}

func TestDeletedVolumeReturnsUnlessItHasASuccessor(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelOperations}, volumeOn("a", "node1"), volumeOn("b", "node2"))
	m.must(&fsm.TrashVolume{ID: "a"})
	m.must(&fsm.TrashVolume{ID: "b"})
	m.must(volumeOn("new", "node3"))
	m.fails(model.CodeConflict, undoVolume(m, "a"))
	m.must(&fsm.TrashVolume{ID: "new"})
	m.must(undoVolume(m, "a"))
	m.must(undoVolume(m, "b"))
	m.fails(model.CodeConflict, undoVolume(m, "new"))
	if got := seq.Map(m.snap().VolumesNamed("default", "data"), func(v *model.HostVolume) string { return v.ID }); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("volumes = %q, want a and b", got)
	}
}

func TestTrashedVolumeCountsForTheQuotaAndOutlastsARestore(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.FeatureLevel{Level: levelOperations}, volumeOn("a", "node1"))
	saved := m.restored()
	m.must(&fsm.TrashVolume{ID: "a"})
	if got := fsm.StoredUnder(m.snap(), ""); got.VolumeMB != 100 || got.Volumes != 0 {
		t.Errorf("stored = %+v, want 100 MB and no volume", got)
	}
	restored, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	item := m.snap().TrashedVolume("a").Of
	if restored.Volume("a") != nil || fsm.CheckUndelete(restored, restored.Trashed(item)) != nil {
		t.Error("after a restore, the volume is not in the trash")
	}
	m.must(&fsm.EraseTrash{Items: []trash.Ref{item}})
	if got := fsm.StoredUnder(m.snap(), "").VolumeMB; got != 0 {
		t.Errorf("%d MB count after the erasure, want 0", got)
	}
}

func TestFullTrashKeepsVolumesAndRaisesAnAlert(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelOperations}, volumeOn("a", "node1"), &fsm.TrashVolume{ID: "a"})
	for i := range 4 {
		path := fmt.Sprint("big", i)
		m.must(&fsm.PutVariable{Namespace: "default", Path: path, Data: make([]byte, 6<<20)})
		m.must(&fsm.DeleteVariable{Namespace: "default", Path: path})
		if got, want := m.snap().Count(state.TableAlerts), i/2; got != want {
			t.Errorf("%d alerts after %d deletions, want %d", got, i+1, want)
		}
	}
	if a := slices.Collect(m.snap().Alerts())[0]; a.Namespace != "default" || !strings.Contains(a.Cause, `variable "big0"`) {
		t.Errorf("the alert does not name what was erased: %+v", a)
	}
	m.must(undoVolume(m, "a"))
}

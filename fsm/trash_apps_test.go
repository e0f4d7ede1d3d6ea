package fsm_test

import (
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// putRecord stores a record of the app shop with one secret, and returns the secret's path.
func (m *machine) putRecord(namespace string, waiting bool) string {
	record := apps.Definition{Namespace: namespace, Name: "shop", Previews: testJob("shop", 1)}
	if waiting {
		record.Waiting, record.Previews = record.Previews, nil
	}
	if m.snap().FeatureLevel() < levelAppRecords {
		m.must(&fsm.FeatureLevel{Level: levelAppRecords})
	}
	m.must(&fsm.PutApp{App: record}, &fsm.PutVariable{Namespace: namespace, Path: record.SecretPaths()[0], Data: []byte("x")})
	return record.SecretPaths()[0]
}

func (m *machine) expectRecord(when, secret string, want bool) {
	m.t.Helper()
	if record, v := m.snap().App("default", "shop") != nil, m.snap().Variable("default", secret) != nil; record != want || v != want {
		m.t.Errorf("%s: the record exists: %t, its secret: %t; want %t", when, record, v, want)
	}
}

func trashed(snap *state.Snapshot, kind, name string) *trash.Item {
	return seq.Find(snap.Trash(model.AllNamespaces), func(item *trash.Item) bool { return item.Kind == kind && item.Name == name })
}

func (m *machine) undoJob(id string) fsm.Body {
	item := trashed(m.snap(), trash.Job, id)
	return &fsm.Undelete{Item: *item, Register: &fsm.RegisterJob{Job: item.Revived()}}
}

func TestRecordFollowsTheLastJob(t *testing.T) {
	m := newShop(t)
	secret := m.putRecord("default", false)
	m.must(deleteJob("shop", false))
	m.expectRecord("with one job left", secret, true)
	m.must(deleteJob("shop-mail", false))
	m.expectRecord("without jobs", secret, false)
	m.must(m.undoJob("shop"))
	m.expectRecord("after the undo of the first job", secret, true)
	m.must(m.undoJob("shop-mail"))

	m.must(deleteJob("shop", true), deleteJob("shop-mail", true))
	m.expectRecord("after erasing the jobs", secret, false)
	if n := m.snap().Count(state.TableTrash); n != 0 {
		t.Errorf("%d items in the trash, want 0", n)
	}
}

func TestRecordOfALaterAppIsKeptApart(t *testing.T) {
	m := newShop(t)
	m.must(deleteJob("shop-mail", false))
	secret := m.putRecord("default", false)
	m.must(deleteJob("shop", false))
	m.must(m.undoJob("shop-mail"))
	m.expectRecord("after the undo of a job from before the record", secret, false)
	m.putRecord("default", true)
	m.fails(model.CodeConflict, m.undoJob("shop"))
}

func TestWaitingRecordOutlastsAFailedFirstRelease(t *testing.T) {
	m := newShop(t)
	secret := m.putRecord("default", true)
	m.must(deleteJob("shop", true), deleteJob("shop-mail", true))
	m.expectRecord("without jobs", secret, true)
}

func TestRecordGoesWithItsNamespaceOrARestore(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team"}})
	saved := m.restored()
	secret := m.putRecord("team", true)
	rewound, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	m.must(&fsm.DeleteNamespace{Name: "team"})
	for after, snap := range map[string]*state.Snapshot{"a restore": rewound, "deleting the namespace": m.snap()} {
		item := trashed(snap, trash.App, "shop")
		if snap.App("team", "shop") != nil || item == nil || len(item.Parts) != 1 || item.Parts[0].Name != secret {
			t.Fatalf("after %s, the trash has %+v; want the record only there, with its secret", after, item)
		}
	}
	m.must(&fsm.Undelete{Item: *trashed(m.snap(), trash.Namespace, "team")})
	m.must(&fsm.Undelete{Item: *trashed(m.snap(), trash.App, "shop")})
	if m.snap().App("team", "shop") == nil {
		t.Error("the record is not back")
	}
}

func TestDeleteAppTakesItsRepositoryAlong(t *testing.T) {
	m := newShop(t)
	secret := m.putRecord("default", false)
	m.must(&fsm.PutSource{Source: repos.Source{
		Namespace: "default", App: "shop", Sealed: "key:AAAA", Main: repos.Branch{Status: repos.Deploying, Job: "git"}, Previews: []repos.Branch{{Name: "b"}},
	}})
	steps, err := fsm.Steps([]fsm.Body{deleteJob("shop", false), deleteJob("shop-mail", false)})
	if err != nil {
		t.Fatal(err)
	}
	m.fails(model.CodeConflict, &fsm.DeleteApp{Namespace: "default", Name: "shop", Steps: steps[:1]})
	m.must(&fsm.DeleteApp{Namespace: "default", Name: "shop", Steps: steps})
	m.expectRecord("after the deletion", secret, false)
	item := trashed(m.snap(), trash.App, "shop")
	if m.snap().Source("default", "shop") != nil || len(item.Parts) != 3 || len(fsm.SecretsOf(item)) != 1 {
		t.Fatalf("got %+v; want two jobs, a variable, and the repository with credentials that a new key reaches", item)
	}
	m.must(&fsm.Undelete{Item: *item})
	if s := m.snap().Source("default", "shop"); s == nil || s.Main.Status != repos.Waiting || len(s.Previews) > 0 {
		t.Errorf("repository = %+v, want it to deploy its commit again, and to have no previews", s)
	}
}

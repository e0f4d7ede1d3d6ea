package fsm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
)

const teamImage = "localhost/app:built"

var (
	teamDigest  = "sha256:" + strings.Repeat("a", 64)
	teamBinding = kube.Key{Group: kube.RBAC, Kind: "ClusterRoleBinding", Name: "pods"}
)

func createTeam() fsm.Body { return &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "team"}} }

// departedTeam returns a machine with a namespace that has only what does not block its deletion.
func departedTeam(t *testing.T, level feature.Level) *machine {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.FeatureLevel{Level: level}, createTeam())
	m.index++
	x := m.Store().Begin(m.index)
	job := testJob("app", 1)
	job.Namespace = "team"
	x.Put(&model.Allocation{ID: "a1", Namespace: "team", JobID: "app", TaskGroup: "web", Job: job, ClientStatus: model.ClientComplete})
	x.Put(&model.Evaluation{ID: "e1", Namespace: "team", JobID: "app", Status: model.EvalComplete})
	x.Put(&alert.Silence{ID: "s", Namespace: "team"})
	x.Put(&routing.Certificate{Host: "example.com", Source: routing.SourceVariable, Namespace: "team"})
	x.Put(&images.Image{Digest: teamDigest, Namespace: "team", Names: []images.Name{{Ref: teamImage, Since: m.index}}})
	x.Put(&acl.Policy{Name: "reads", JobACL: &acl.Workload{Namespace: "team", JobID: "app"}})
	x.Put(&kube.Object{Key: teamBinding, Manifest: []byte(`{"subjects":[{"kind":"ServiceAccount","name":"a","namespace":"team"},` +
		`{"kind":"Group","name":"system:serviceaccounts:team"},{"kind":"User","name":"system:serviceaccount:team:b"},` +
		`{"kind":"ServiceAccount","name":"a","namespace":"stays"}]}`)})
	x.Publish()
	return m
}

// inheritance lists what a namespace named team can see or use.
func inheritance(snap *state.Snapshot) string {
	found := map[string]bool{
		"alloc": snap.Alloc("a1") != nil, "eval": snap.Eval("e1") != nil, "silence": snap.Count(state.TableSilences) > 0,
		"certificate": snap.Certificate("example.com") != nil,
		"digest":      images.Resolve(snap.Images(), teamDigest, images.NextJob("team"), "") != nil,
		"name":        images.Resolve(snap.Images(), teamImage, images.NextJob("team"), "") != nil,
		"policy":      snap.ACLPolicy("reads").JobACL != nil,
		"binding":     strings.Contains(string(snap.Object(teamBinding).Manifest), "team"),
	}
	var list []string
	for what, is := range found {
		if is {
			list = append(list, what)
		}
	}
	slices.Sort(list)
	return strings.Join(list, " ")
}

func TestLaterNamespaceOfTheNameInheritsNothing(t *testing.T) {
	for _, forever := range []bool{false, true} {
		m := departedTeam(t, levelRegions)
		old := &model.Job{Namespace: "team", JobModifyIndex: m.index}
		m.must(&fsm.DeleteNamespace{Name: "team", Forever: forever})
		m.must(createTeam())
		if got := inheritance(m.snap()); got != "" {
			t.Errorf("forever %v: it inherits %s", forever, got)
		}
		if !strings.Contains(string(m.snap().Object(teamBinding).Manifest), "stays") {
			t.Error("the binding has lost another namespace's account")
		}
		if images.Resolve(m.snap().Images(), teamDigest, old, "") == nil {
			t.Error("a job in the trash has lost its image")
		}
	}
}

func TestUndoGivesNamespaceItsImagesAndRights(t *testing.T) {
	m := departedTeam(t, levelRegions)
	saved := m.restored()
	m.must(&fsm.DeleteNamespace{Name: "team"})
	restored, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	if got := inheritance(restored); !strings.Contains(got, "digest eval name") {
		t.Errorf("after a restore it has %s", got)
	}
	m.must(&fsm.Undelete{Item: *slices.Collect(m.snap().Trash(""))[0]})
	if got, want := inheritance(m.snap()), "binding digest name policy"; got != want {
		t.Errorf("after an undo it has %s, want %s", got, want)
	}
}

func TestLeftoversWaitForTheFeatureLevel(t *testing.T) {
	m := departedTeam(t, levelRegions-1)
	m.must(&fsm.DeleteNamespace{Name: "team"})
	if got, want := inheritance(m.snap()), "alloc binding certificate eval policy silence"; got != want {
		t.Errorf("left %s, want %s", got, want)
	}
	m.must(&fsm.FeatureLevel{Level: levelRegions}, createTeam())
	if got, want := inheritance(m.snap()), "binding policy"; got != want {
		t.Errorf("the next namespace has %s, want %s", got, want)
	}
}

func TestRecordsOfApplyGoWithTheirNamespace(t *testing.T) {
	m := departedTeam(t, levelRegions)
	m.must(&fsm.UseVariableKey{ID: "k"})
	for _, path := range []string{sets.Projects + "app", sets.Lists + "app", "own"} {
		m.must(&fsm.PutVariable{Namespace: "team", Path: path, KeyID: "k"})
	}
	m.fails(model.CodeConflict, &fsm.DeleteNamespace{Name: "team"})
	m.must(&fsm.DeleteVariable{Namespace: "team", Path: "own", Forever: true}, &fsm.DeleteNamespace{Name: "team"})
	if got := len(slices.Collect(m.snap().Trash("team"))); got != 2 {
		t.Errorf("%d records are in the trash, want 2", got)
	}
}

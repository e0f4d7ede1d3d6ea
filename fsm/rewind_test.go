package fsm_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
)

// rewound returns the state that restoring saved into m gives.
func (m *machine) rewound(saved *machine) (*state.Snapshot, error) {
	scratch, evals := saved.restored(), 0
	if level := m.snap().FeatureLevel(); scratch.snap().FeatureLevel() < level { // as migrate.Load does
		scratch.must(&fsm.FeatureLevel{Level: level})
	}
	err := fsm.Rewind{Live: m.snap(), Eval: func(id model.NamespacedID, _ *model.Job) *model.Evaluation {
		evals++
		return testEval(fmt.Sprint("rewind-", evals), id.ID)
	}}.Merge(scratch.Store())
	return scratch.restored().snap(), err
}

func (m *machine) found(id string) {
	m.must(&fsm.FeatureLevel{Level: levelKeeping}, &fsm.ClusterMetadata{Metadata: &model.ClusterMetadata{ClusterID: id}})
}

func TestRewindKeepsVolumes(t *testing.T) {
	m, v := movingCluster(t)
	m.found("ours")
	saved := m.restored()
	m.must(m.stopForMove(v))
	m.must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: "first", ClientStatus: model.ClientComplete}}})
	m.tryPlace("second", "a", 0, 1, "first")
	changed := m.snap().Job("default", "a").Copy()
	changed.Meta = map[string]string{"release": "bad"}
	m.must(&fsm.RegisterJob{Job: changed}, &fsm.UpsertNamespace{Namespace: &tenancy.Namespace{Name: "new"}})
	m.must(&fsm.PutVolume{Volume: model.HostVolume{ID: "newer", Namespace: "new", Name: "newer", NodeID: v.NodeID}})
	m.must(&fsm.PutCSIVolume{Volume: model.CSIVolume{ID: "disk", Namespace: "new", PluginID: "p", ExternalID: "1"}})

	got, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	for _, table := range []state.Table{state.TableVolumes, state.TableVolumeCopies, state.TableCSIVolumes, state.TableNamespaces, state.TableAllocs} {
		if changes := state.Diff(m.snap(), got, table); len(changes) > 0 {
			t.Errorf("changes of %s = %+v, want none", table, changes)
		}
	}
	if job := got.Job("default", "a"); len(job.Meta) > 0 || job.Version != 2 || job.Stop {
		t.Errorf("job has meta %v at version %d, stopped %t; want the saved one running as version 2", job.Meta, job.Version, job.Stop)
	}

	// Once the volume is deleted, its job must start neither on the old copy nor empty.
	m.must(&fsm.DeregisterJob{Namespace: "default", ID: "a", Purge: true})
	m.must(&fsm.UpdateAllocs{Updates: []*model.AllocUpdate{{ID: "second", ClientStatus: model.ClientComplete}}}, &fsm.DeleteVolume{ID: v.ID})
	if got, err = m.rewound(saved); err != nil {
		t.Fatal(err)
	}
	plan := fmt.Sprint(fsm.PlanRewind(m.snap(), saved.snap(), got).Changes)
	for _, want := range []string{"bring back job default/a as in version 0; stopped, because", "keep volume default/v stays deleted"} {
		if !strings.Contains(plan, want) {
			t.Errorf("plan = %s, want it to have %q", plan, want)
		}
	}

	other := newMachine(t)
	other.found("other")
	other.must(&fsm.PutVolume{Volume: model.HostVolume{ID: "namesake", Namespace: "default", Name: v.Name}})
	if _, err := other.rewound(saved); model.CodeOf(err) != model.CodeConflict {
		t.Errorf("with another cluster's volume of that name: got %v, want a conflict", err)
	}
}

func TestRewindListsLostTags(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.RegisterJob{Job: testJob("web", 1)})
	saved := m.restored()
	m.must(&fsm.TagVersion{Namespace: "default", ID: "web", Name: "good"})
	got, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	const want = "remove version tag default/web good"
	if plan := fmt.Sprint(fsm.PlanRewind(m.snap(), saved.snap(), got).Changes); !strings.Contains(plan, want) {
		t.Errorf("plan = %s, want it to have %q", plan, want)
	}
}

func TestRewindOfRandomHistories(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		d := draw{rt}
		m, _ := movingCluster(t)
		m.found("ours")
		names := slices.Sorted(maps.Keys(areas))
		var saved *machine
		for range 2 {
			saved = m.restored()
			for range d.count(20) {
				m.apply(areas[d.of(names...)](d))
			}
		}
		got, err := m.rewound(saved)
		if err != nil {
			rt.Fatal(err)
		}
		checkState(rt, got)
		checkMesh(rt, got)
		for _, c := range fsm.PlanRewind(m.snap(), saved.snap(), got).Changes {
			if c.Effect != "keep" && slices.Contains([]string{"volume", "token", "image"}, c.Kind) {
				rt.Fatalf("got %+v, want every volume, token and image kept", c)
			}
		}
	})
}

func TestRewindGivesBackNoRole(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	role := func(name, manifest string, index uint64) kube.Object {
		key := kube.Key{Group: kube.RBAC, Kind: "ClusterRole", Name: name}
		return kube.Object{Key: key, Manifest: []byte(manifest), Ceiling: &acl.Ceiling{}, ModifyIndex: index}
	}
	kept, changed, deleted := role("kept", "wide", 0), role("changed", "wide", 0), role("deleted", "wide", 0)
	m.must(&fsm.FeatureLevel{Level: levelOperators}, &fsm.WriteObjects{Put: []kube.Object{kept, changed, deleted}})
	saved, index := m.restored(), m.snap().Index()
	m.must(&fsm.WriteObjects{Put: []kube.Object{role("changed", "narrow", index)}, Delete: []kube.Ref{{Key: deleted.Key, ModifyIndex: index}}})
	snap, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[kube.Key]string{kept.Key: "wide true", changed.Key: "narrow true", deleted.Key: "wide false"} {
		if got := fmt.Sprintf("%s %t", snap.Object(key).Manifest, snap.Object(key).Ceiling != nil); got != want {
			t.Errorf("%s: rules and effect = %s, want %s", key.Name, got, want)
		}
	}
}

func TestANewClusterInheritsATheft(t *testing.T) {
	old, next := newMachine(t), newMachine(t)
	old.found("old")
	next.found("new")
	old.must(&fsm.FeatureLevel{Level: levelUpkeep}, &fsm.PutRotation{DeleteTokens: true})
	snap, err := next.rewound(old)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := snap.Rotation(), old.snap().Rotation().TheftIndex; got.TheftIndex != want || want == 0 || got.OwesToken {
		t.Errorf("got %+v, want only the theft at index %d, which suspends login methods", got, want)
	}
}

func TestRewindKeepsDatabaseLogins(t *testing.T) {
	m := newMachine(t)
	m.found("ours")
	m.must(&fsm.FeatureLevel{Level: feature.Newest}, &fsm.UseVariableKey{ID: "k"}, &fsm.RegisterNode{Node: testNode(1)})
	write := func(value string, paths ...string) {
		for _, path := range paths {
			m.must(&fsm.PutVariable{Namespace: "default", Path: path, KeyID: "k", Data: []byte(value)})
		}
	}
	database := func(name string) string {
		job := testJob(name, 1)
		job.Meta = map[string]string{apps.MetaDatabase: "postgres"}
		job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Source: name + "-data"}}
		m.must(&fsm.RegisterJob{Job: job})
		m.must(&fsm.PutVolume{Volume: model.HostVolume{ID: name, Namespace: "default", Name: name + "-data", NodeID: testNode(1).ID}})
		return acl.JobVariables + "/" + name
	}
	app := func(name, database string) string {
		u := apps.Units(testJob(name, 1))[0]
		u.SetSecret("DATABASE_URL", database)
		m.must(&fsm.RegisterJob{Job: u.Job})
		return u.SecretsPath(true)
	}
	password, url, switched := database("db"), app("shop", "db"), app("admin", "db")
	write("then", password, url, switched, "other")
	saved := m.restored()
	later := database("later")
	app("admin", "later")
	write("now", password, url, switched, "other", later)

	got, err := m.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{password: "now", url: "now", later: "now", switched: "then", "other": "then"} {
		if v := got.Variable("default", path); v == nil || string(v.Data) != want {
			t.Errorf("%s = %+v, want the value of %s", path, v, want)
		}
	}
}

func TestRewindWaitsOnlyForOldAgentsThatAreThere(t *testing.T) {
	old := func(i int) *fsm.RegisterNode {
		n := testNode(i)
		n.Attributes[model.AttrSteppeVersion] = "0.1.0"
		return &fsm.RegisterNode{Node: n}
	}
	saved, live := newMachine(t), newMachine(t)
	saved.must(old(1), old(2))
	live.must(&fsm.FeatureLevel{Level: feature.Newest}, old(2))
	snap, err := live.rewound(saved)
	if err != nil {
		t.Fatal(err)
	}
	if gone, there := snap.Node(testNode(1).ID).CheckVersion(), snap.Node(testNode(2).ID).CheckVersion(); gone != nil || there == nil {
		t.Errorf("the node that is gone gives %v, and the other %v", gone, there)
	}
}

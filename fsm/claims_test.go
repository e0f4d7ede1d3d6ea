package fsm_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// statefulSet is a machine whose StatefulSet db runs the allocations p0 and p1, each on a volume of its own.
type statefulSet struct{ *machine }

func withStatefulSet(t *testing.T, policy string, permitted bool) statefulSet {
	s, n := statefulSet{newMachine(t)}, testNode(0)
	n.Attributes = map[string]string{model.AttrVolumesDir: "/volumes"}
	s.must(&fsm.FeatureLevel{Level: levelPostgres}, &fsm.RegisterNode{Node: n})
	s.create(policy, permitted)
	for i := range 2 {
		if refusal := s.tryPlace(fmt.Sprint("p", i), "db", i, 0, ""); refusal != "" {
			t.Fatal(refusal)
		}
	}
	return s
}

func setJob(count int) *fsm.RegisterJob {
	job := testJob("db", count)
	job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"data": {Name: "data", Source: "data-db", Create: true, PerAlloc: true}}
	return &fsm.RegisterJob{Job: job}
}

func (s statefulSet) create(policy string, permitted bool) {
	w := s.write("default/StatefulSet/db",
		`{"spec":{"volumeClaimTemplates":[{"metadata":{"name":"data"}}],"persistentVolumeClaimRetentionPolicy":{"`+policy+`":"Delete"}}}`)
	w.Put[0].Job, w.Put[0].DeletesVolumes, w.Steps = "db", permitted, stepsOf(setJob(2))
	s.must(w)
}

func (s statefulSet) purge() { s.must(&fsm.DeregisterJob{Namespace: "default", ID: "db", Purge: true}) }

// end stops an allocation, and reports its end.
func (s statefulSet) end(id string) {
	s.must(&fsm.UpsertEvals{Evals: []*model.Evaluation{testEval("stop"+id, "db")}})
	plan := &model.Plan{EvalID: "stop" + id, Namespace: "default", JobID: "db", Stops: []*model.PlanStop{{ID: id}}}
	if job := s.snap().Job("default", "db"); job != nil {
		plan.JobVersion = job.Version
	}
	s.must(&fsm.ApplyPlan{Plan: plan})
	s.must(reportOf(id, model.ClientComplete))
}

func (s statefulSet) deleteClaim(index int, finalizers ...string) {
	row := kube.NewInstanceClaim(s.snap().VolumesNamed("default", fmt.Sprintf("data-db[%d]", index))[0], nil)
	row.DeleteTime, row.DeletesVolumes, row.Finalizers = entryTime(s.index), true, append(finalizers, kube.ClaimProtection)
	s.must(&fsm.WriteObjects{Put: []kube.Object{*row}})
}

// expect compares the number of stored claims, and the volumes in the trash.
func (s statefulSet) expect(claims int, trashed ...string) {
	s.t.Helper()
	var got []string
	for v := range s.snap().TrashedVolumes() {
		if s.snap().Trashed(v.Of) == nil {
			s.t.Errorf("no item of the trash holds %s, so its data would be erased", v.Volume.Name)
		}
		got = append(got, v.Volume.Name)
	}
	slices.Sort(got)
	if rows := slices.Collect(s.snap().ObjectsOfKind("", kube.ClaimKind, "default")); len(rows) != claims || !slices.Equal(got, trashed) {
		s.t.Fatalf("got %d claims and %q in the trash, want %d and %q", len(rows), got, claims, trashed)
	}
}

func TestDeletedClaimWaitsForItsPodAndItsFinalizers(t *testing.T) {
	s := withStatefulSet(t, "none", false)
	s.deleteClaim(0)
	s.deleteClaim(1, "example.test/backup")
	s.expect(2)
	s.end("p0")
	s.end("p1")
	s.expect(1, "data-db[0]")
	row := *s.snap().Object(kube.Key{Namespace: "default", Kind: kube.ClaimKind, Name: "data-db-1"})
	row.Finalizers = []string{kube.ClaimProtection}
	s.must(&fsm.WriteObjects{Put: []kube.Object{row}})
	s.expect(0, "data-db[0]", "data-db[1]")
}

func TestNewPodTakesTheDeletionOfItsClaimBack(t *testing.T) {
	s := withStatefulSet(t, "none", false)
	s.deleteClaim(0)
	s.tryPlace("next", "db", 0, 0, "p0")
	s.end("p0")
	s.end("next")
	s.expect(0)
}

func TestRetentionPolicy(t *testing.T) {
	for name, c := range map[string]struct {
		policy    string
		permitted bool
		event     func(statefulSet)
		want      []string
	}{
		"scaled":              {"whenScaled", true, func(s statefulSet) { s.must(setJob(1)) }, []string{"data-db[1]"}},
		"scaled and retained": {"whenDeleted", true, func(s statefulSet) { s.must(setJob(1)) }, nil},
		"scaled and back":     {"whenScaled", true, func(s statefulSet) { s.must(setJob(1), setJob(2)) }, nil},
		"scaled, no right":    {"whenScaled", false, func(s statefulSet) { s.must(setJob(0)) }, nil},
		"stopped":             {"whenScaled", true, func(s statefulSet) { s.must(&fsm.DeregisterJob{Namespace: "default", ID: "db"}) }, nil},
		"deleted":             {"whenDeleted", true, statefulSet.purge, []string{"data-db[0]", "data-db[1]"}},
		"deleted, retained":   {"whenScaled", true, statefulSet.purge, nil},
		"deleted, no right":   {"whenDeleted", false, statefulSet.purge, nil},
		"deleted and back":    {"whenDeleted", true, func(s statefulSet) { s.purge(); s.create("whenDeleted", true) }, nil},
		"orphaned": {"whenDeleted", true, func(s statefulSet) {
			row := s.snap().ObjectOfJob("default", "db")
			s.must(&fsm.WriteObjects{Delete: []kube.Ref{{Key: row.Key, ModifyIndex: row.ModifyIndex}}})
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := withStatefulSet(t, c.policy, c.permitted)
			c.event(s)
			s.end("p0")
			s.end("p1")
			s.expect(0, c.want...)
		})
	}
}

func TestControllerOpensAReadinessGate(t *testing.T) {
	m := withPod(t, levelPostgres, "Deployment", &model.Service{Name: model.PodChecks})
	status := `{"conditions":[{"type":"a","status":"True"},{"type":"b","status":"False"}]}`
	m.must(&fsm.WriteObjects{Pods: []kube.PodEdit{{Namespace: "default", AllocID: "a", Status: &status}}})
	m.must(m.write("default/Deployment/db", `{"spec":{"template":`+dbPod+`}}`))
	gated := &model.TaskGroup{Meta: map[string]string{model.MetaReadinessGates: "a b c"}}
	if pod := m.restored().snap().Alloc("a").Pod; !slices.Equal(pod.ClosedGates(gated), []string{"b", "c"}) || pod.Labels["app"] != "db" {
		t.Errorf("got %+v, want its labels and the gate a open", pod)
	}
}

package fsm_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/copies"
)

// volumeCluster has two nodes, each with the static volume "static", and the jobs a and b.
func volumeCluster(t *testing.T, change func(*model.Job, *model.TaskGroup)) *machine {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelVolumes})
	for i, id := range []string{"a", "b"} {
		n, j := testNode(i), testJob(id, 2)
		n.Name, n.Attributes = fmt.Sprint("n", i), map[string]string{model.AttrVolumesDir: "/volumes"}
		n.HostVolumes = map[string]*model.HostVolumeInfo{"static": {Path: "/srv"}, "certs": {Path: "/certs", ReadOnly: true}}
		change(j, j.TaskGroups[0])
		m.must(&fsm.RegisterNode{Node: n}, &fsm.RegisterJob{Job: j})
	}
	return m
}

// tryPlace places an allocation that replaces previous, and returns the refusal.
func (m *machine) tryPlace(id, job string, index, node int, previous string) string {
	m.must(&fsm.UpsertEvals{Evals: []*model.Evaluation{testEval("e"+id, job)}})
	plan := &model.Plan{EvalID: "e" + id, Namespace: model.DefaultNamespace, JobID: job, JobVersion: m.snap().Job(model.DefaultNamespace, job).Version,
		Stops: []*model.PlanStop{{ID: previous}}, Groups: []*model.PlanGroup{{
			TaskGroup:  testJob(job, 1).TaskGroups[0].Name,
			Placements: []*model.Placement{{ID: id, Index: index, NodeID: testNode(node).ID, PreviousAllocation: previous}},
		}}}
	return m.must(&fsm.ApplyPlan{Plan: plan}).(*model.PlanResult).RefusedNodes[testNode(node).ID]
}

// Plans that were verified concurrently can conflict when they are applied. The first has placed a[0] on n0.
func TestSecondClaim(t *testing.T) {
	type request = model.VolumeRequest
	made, single := request{Source: "v", Create: true}, request{Source: "static", Sticky: true, AccessMode: model.AccessSingleWriter}
	for name, c := range map[string]struct {
		request
		job, previous, want string
		index, node         int
		system, gone        bool
	}{
		"shared":           {request: made, job: "b"},
		"made once":        {request: made, job: "b", node: 1, want: "is on node n0"},
		"node gone":        {request: made, job: "a", node: 1, gone: true, want: "n0 (gone)"},
		"system":           {request: made, job: "a", node: 1, system: true},
		"per alloc":        {request: request{Source: "v", Create: true, PerAlloc: true}, job: "a", index: 1, node: 1},
		"missing":          {request: request{Source: "v"}, job: "b", want: "does not exist"},
		"read-only":        {request: request{Source: "certs"}, job: "b", want: "is read-only"},
		"taken":            {request: single, job: "b", want: "is taken by allocation a."},
		"replaced":         {request: single, job: "a", previous: "first"},
		"sticky":           {request: single, job: "a", previous: "first", node: 1, want: "it keeps on node n0"},
		"kept for a peer":  {request: single, job: "a", previous: "first", index: 1, want: "is kept for a."},
		"peer has its own": {request: single, job: "a", index: 1, node: 1},
	} {
		m := volumeCluster(t, func(j *model.Job, g *model.TaskGroup) {
			g.Volumes = map[string]*request{"x": &c.request}
			if c.system {
				j.Type = model.JobTypeSystem
			}
		})
		m.tryPlace("first", "a", 0, 0, "")
		if c.gone {
			m.must(&fsm.DeregisterNodes{NodeIDs: []string{testNode(0).ID}})
		}
		if got := m.restored().tryPlace("second", c.job, c.index, c.node, c.previous); (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: refusal %q, want %q", name, got, c.want)
		}
	}
}

func TestNamedVolumesOfContainers(t *testing.T) {
	m := volumeCluster(t, func(_ *model.Job, g *model.TaskGroup) {
		task := g.Tasks[0]
		task.Driver, task.Templates = "docker", []*model.Template{{DestPath: "conf/app.ini"}}
		task.Config = map[string]any{
			"volumes": []string{"data:/a", "data:/b:ro", "local:/c", "local/x:/d", "./x:/e", "/srv:/f", "conf:/g", "/h"},
			"mount":   []map[string]any{{"type": "volume", "source": "more", "readonly": true}, {"type": "bind", "source": "x"}},
		}
	})
	m.tryPlace("first", "a", 0, 0, "")
	if v := m.snap().Alloc("first").Volumes; len(v) != 2 || v[0].Name != "data" || v[0].ReadOnly || v[1].Name != "more" || !v[1].ReadOnly {
		t.Errorf("claims: %+v", v)
	}
}

func TestDiskPassesAnAllocationThatNeverStarted(t *testing.T) {
	m := volumeCluster(t, func(_ *model.Job, g *model.TaskGroup) { g.EphemeralDisk = &model.EphemeralDisk{Sticky: true} })
	m.tryPlace("first", "a", 0, 0, "")
	m.tryPlace("second", "a", 0, 0, "first")
	m.tryPlace("third", "a", 0, 0, "second")
	if from := m.restored().snap().Alloc("third").DiskFrom; len(from) != 2 || from[1].AllocID != "first" {
		t.Errorf("sources: %+v", from)
	}
}

func TestAVolumeGrowsWithAnUpdateInPlace(t *testing.T) {
	m := newMachine(t)
	m.must(&fsm.FeatureLevel{Level: levelStacks})
	n := testNode(0)
	n.Attributes = map[string]string{model.AttrVolumesDir: "/volumes", copies.AttrImages: "true"}
	sized := func(mb int) *fsm.RegisterJob {
		j := testJob("a", 1)
		j.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"v": {Name: "v", Type: model.VolumeTypeHost, Source: "v", Create: true, SizeMB: mb}}
		return &fsm.RegisterJob{Job: j}
	}
	m.must(&fsm.RegisterNode{Node: n}, sized(100))
	m.tryPlace("first", "a", 0, 0, "")
	before := m.snap().Alloc("first")
	m.must(sized(200), &fsm.UpsertEvals{Evals: []*model.Evaluation{testEval("grow", "a")}})
	m.must(&fsm.ApplyPlan{Plan: &model.Plan{EvalID: "grow", Namespace: model.DefaultNamespace, JobID: "a", JobVersion: before.JobVersion + 1,
		Groups: []*model.PlanGroup{{TaskGroup: before.TaskGroup, InPlace: []*model.InPlaceUpdate{{ID: "first"}}}}}})
	claim := m.snap().Alloc("first").Volumes[0]
	if v := m.snap().Volume(claim.ID); v.SizeMB != 200 || claim.SizeMB != 200 || before.Volumes[0].SizeMB != 100 {
		t.Errorf("the volume has %d MB, its claim %d, and the earlier claim %d", v.SizeMB, claim.SizeMB, before.Volumes[0].SizeMB)
	}
}

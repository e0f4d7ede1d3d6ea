package sched_test

import (
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/steppe-project/steppe/model"
)

// staticVolumes is the claims.State of a world in which every node offers the same static volumes.
type staticVolumes struct{ *world }

func (staticVolumes) VolumesNamed(_, _ string) []*model.HostVolume              { return nil }
func (staticVolumes) CSIVolume(_, _ string) *model.CSIVolume                    { return nil }
func (staticVolumes) CSIClaimants(*model.CSIVolume) iter.Seq[*model.Allocation] { return nil }
func (staticVolumes) CSIAttachment(_, _, _ string) *model.CSIAttachment         { return nil }
func (v staticVolumes) NodesOffering(string) []*model.Node                      { return v.AllNodes() }
func (v staticVolumes) AllocsByNode(id string) iter.Seq[*model.Allocation] {
	return slices.Values(v.world.AllocsByNode(id))
}

// A system job whose volume has another writer on one node reports that, and is placed there once the writer ends.
func TestSystemJobWaitsForTakenVolume(t *testing.T) {
	w := newWorld()
	w.fleet.SetVolumes(staticVolumes{w})
	for i, name := range []string{"a", "b"} {
		n := buildNode(name, nil, i)
		n.HostVolumes = map[string]*model.HostVolumeInfo{"data": {Path: "/data"}}
		w.setNode(n)
	}
	w.setJob(buildJob("backup", nil, ""))
	w.run(w.newEval("backup", model.TriggerJobRegister))
	writer := w.AllocsByJob("default", "backup")[0]
	w.changeAlloc(writer.ID, func(a *model.Allocation) { a.Volumes = []*model.VolumeClaim{{Name: "data", HostPath: "/data"}} })

	job := buildJob("logs", map[string]string{"type": model.JobTypeSystem}, "")
	job.TaskGroups[0].Volumes = map[string]*model.VolumeRequest{"v": {Source: "data", AccessMode: model.AccessSingleWriter}}
	w.setJob(job)
	plan, _ := w.run(w.newEval("logs", model.TriggerJobRegister))
	if placed := w.AllocsByJob("default", "logs"); len(placed) != 1 || placed[0].NodeID == writer.NodeID {
		t.Fatalf("want one instance, on the node without a writer; got %v", placed)
	}
	if len(plan.NewEvals) != 1 || plan.NewEvals[0].Status != model.EvalBlocked {
		t.Fatalf("want a blocked evaluation, got %v", plan.NewEvals)
	}
	blocked := plan.NewEvals[0]
	if remedies := blocked.FailedTGAllocs["g"].Remedies; len(remedies) != 1 || !strings.Contains(remedies[0], "present writer") {
		t.Errorf("the remedies are %q", remedies)
	}

	w.report(writer.ID, model.ClientComplete)
	w.run(w.newEval("logs", model.TriggerQueuedAllocs))
	if placed := w.AllocsByJob("default", "logs"); len(placed) != 2 {
		t.Errorf("%d instances are placed after the writer has ended, want 2", len(placed))
	}
}
